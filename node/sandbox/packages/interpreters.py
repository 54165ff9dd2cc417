"""Finds the installations of CPython on this machine that can run buyers' functions."""

import json
import os
import platform
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.machine import package_index

_RUN_SECONDS_MAX = 30
_DESCRIBE_SCRIPT = """
import json, os, sys
kind = [sys.implementation.name, sys.version_info[3], sys.abiflags, sys.maxsize, os.uname().machine]
print(json.dumps([kind, sys.version_info[:3], os.path.realpath(sys._base_executable)]))
"""


class Interpreter(NamedTuple):
    """A CPython: its minor version such as 3.12, the number of its patch, and its program."""

    python: str
    patch: int
    executable: str


OWN = Interpreter(package_index.PYTHON, sys.version_info.micro, sys.executable)


def find_installed(python: str) -> list[Interpreter]:
    """Find the interpreters of the minor version `python`, the latest patch first. Blocks.

    The PATH and the installations of pyenv and uv are searched. uv's own search is not used: it
    would start each shim of pyenv, and still miss the versions that are not active.
    """
    pyenv = Path(os.environ.get("PYENV_ROOT") or os.path.expanduser("~/.pyenv"))
    folders = [
        folder
        for folder in os.get_exec_path()
        if os.path.isabs(folder) and Path(folder) != pyenv / "shims"
    ]
    programs = [shutil.which(f"python{python}", path=folder) for folder in folders]
    with suppress(OSError):  # it may be another user's
        programs += map(str, pyenv.glob(f"versions/*/bin/python{python}"))
    with suppress(Error, OSError, subprocess.SubprocessError):
        managed = _run_for_output([package_index.find_uv(), "python", "dir", "--color=never"])
        programs += list_managed(Path(os.fsdecode(managed.strip())), python)
    return inspect(filter(None, programs), python)


def list_managed(folder: Path, python: str) -> Iterator[str]:
    """The programs of a minor version among uv's installations in `folder`."""
    return map(str, folder.glob(f"cpython-{python}.*/bin/python{python}"))


def inspect(programs: Iterable[str], python: str) -> list[Interpreter]:
    """Run each program, and return the base interpreters behind them, the latest first. Blocks.

    A program is left out if it does not start, or if it cannot use the wheels and pickles of the
    minor version `python`, as with free-threaded builds and pre-releases.
    """
    # Implementation, release level, ABI flags, word size and architecture.
    required_kind = ["cpython", "final", "", sys.maxsize, platform.machine()]
    interpreters = set()
    by_real_path = {os.path.realpath(path): path for path in programs}
    for program in by_real_path.values():
        with suppress(OSError, subprocess.SubprocessError, ValueError, TypeError):
            described = _run_for_output([program, "-I", "-S", "-c", _DESCRIBE_SCRIPT])
            kind, (major, minor, patch), executable = json.loads(described)
            if kind == required_kind and f"{major}.{minor}" == python:
                interpreters.add(Interpreter(python, patch, executable))
    return sorted(interpreters, reverse=True)


def _run_for_output(command: list[str]) -> bytes:
    return subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        cwd=package_index.UV_WORKING_FOLDER,
        timeout=_RUN_SECONDS_MAX,
        check=True,
    ).stdout
