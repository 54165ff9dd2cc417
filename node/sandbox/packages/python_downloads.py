"""Downloads a minor version of CPython into the node's home directory, with uv.

Each version has a folder. Its file `size` is written last, and so marks a complete download.
"""

from contextlib import suppress
from pathlib import Path

import trio

from econode.agents.calling import RunFailed, append_limit
from econode.machine import package_index
from node.sandbox import folders
from node.sandbox.packages import interpreters
from node.sandbox.packages.interpreters import Interpreter
from node.sandbox.packages.uv_process import run_uv

FOLDER = "pythons"
"""The folder of the downloads. It is next to the folder of buyers' package environments, and shares
its disk quota.
"""
ENTRIES_MAX = 50_000
_downloading: set[Path] = set()
"""The folders of running downloads. Both functions and commands can ask for one."""


def count_bytes(folder: Path) -> int:
    """The size of all complete downloads in `folder`."""
    return sum(_read_size(folder / python) for python in package_index.PYTHONS)


def _read_size(target: Path) -> int:
    with suppress(OSError, ValueError):
        return int((target / "size").read_text())
    return 0


def find_downloaded(folder: Path, python: str) -> list[Interpreter]:
    """The interpreter of an earlier download, if there is one. Blocks.

    The remains of an interrupted download are removed.
    """
    if folder / python in _downloading:
        return []
    if not _read_size(folder / python):
        folders.remove(folder / python)
    return interpreters.inspect(interpreters.list_managed(folder / python, python), python)


async def download(folder: Path, python: str, quota: int) -> None:
    """Download the minor version `python`, unless `folder` has it already.

    All versions together may take at most half of `quota`, the disk quota of buyers' environments.
    Raises RunFailed, Error, OSError or Unmeasurable.
    """
    target = folder / python
    if _read_size(target):
        return
    if target in _downloading:
        raise RunFailed("unreachable", "another download of it is under way", is_passing=True)

    async def measure() -> int:
        size = await trio.to_thread.run_sync(folders.measure, [target], ENTRIES_MAX)
        if (total := size + count_bytes(folder)) > quota // 2:
            cause = f"downloaded Pythons would take {total} bytes, more than half of the quota"
            raise RunFailed("unreachable", append_limit(cause, "environment_bytes_max", quota))
        return size

    # `uv venv` downloads Python as a side effect. Unlike `uv python install`, it obeys the owner's
    # uv setting `python-downloads = "manual"`.
    command = [package_index.find_uv(), "venv", "--quiet", "--color=never", "--no-project"]
    command += [
        f"--python=cpython@{python}",
        f"--cache-dir={target}/work/cache",
        f"{target}/work/v",
    ]
    environment = package_index.make_environment() | {"UV_PYTHON_INSTALL_DIR": str(target)}
    environment.pop("UV_VENV_SEED", None)
    _downloading.add(target)
    try:
        (target / "work").mkdir(parents=True, exist_ok=True)
        await run_uv(command, environment, target / "work", measure)
        await trio.to_thread.run_sync(folders.remove, target / "work")
        if not any(interpreters.list_managed(target, python)):
            raise RunFailed("unreachable", "uv prefers an installed one, which is of no use here")
        (target / "size").write_text(str(await measure()))
    except BaseException:  # a failure or a cancellation: half a download is of no use
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(folders.remove, target)
        raise
    finally:
        _downloading.remove(target)
