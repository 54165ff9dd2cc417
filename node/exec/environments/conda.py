"""Rebuilds a conda environment. Archives are downloaded here, and opened only in a container."""

import os
import sys
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.exec.environments.conda.conda_solving import find_channel
from econode.exec.environments.description import (
    DESCRIPTION_BYTES_MAX,
    CondaPackage,
    Description,
    decode_variables,
)
from econode.machine import package_index
from node.agents.work.limits import CallLimits
from node.exec.environments import compile_tool, conda_tool, download_tool, pythons
from node.sandbox import folders
from node.sandbox.containers.container import open_container
from node.sandbox.containers.spec import Mount, Spec
from node.sandbox.packages import anonymous_index, wheels
from node.sandbox.packages.environments import Environments, Fill
from node.sandbox.packages.interpreters import Interpreter
from node.sandbox.packages.uv_process import BUILD_SECONDS_MAX

_INPUTS = "/run/packages"
"""The container's path of the archives, and of the packages that came from pip."""
_BYTECODE = "/run/bytecode"
_MEMORY_BYTES = 2 << 30
_TAIL_BYTES = 400


def find_installer() -> Path:
    """The folder of py-rattler. Raises RunFailed without it."""
    module_spec = find_spec("rattler")
    if module_spec is None or module_spec.origin is None:
        detail = (
            "the seller cannot build conda environments; its owner can `pip install py-rattler`"
        )
        raise RunFailed("unreachable", detail)
    return Path(module_spec.origin).parent


def name_archive(package: CondaPackage, with_credentials: bool) -> str:
    """The name in the cache of a package's archive."""
    return wheels.name_in_cache(f"conda {package.path} {package.sha256}".encode(), with_credentials)


def plan_downloads(
    cache: Environments, description: Description, with_credentials: bool
) -> dict[str, Fill]:
    download = partial(_download, cache, with_credentials)
    return {
        name_archive(package, with_credentials): partial(download, package)
        for package in description.conda
    }


async def _download(
    cache: Environments, with_credentials: bool, package: CondaPackage, target: Path
) -> None:
    channel = await trio.to_thread.run_sync(find_channel, package.channel)
    if anonymous_index.has_credentials(channel) and not with_credentials:
        raise wheels.PrivateMirror
    path = target / package.archive
    command = [sys.executable, "-IS", download_tool.__file__, str(path), package.sha256]
    variables = package_index.make_environment()
    variables[download_tool.URL_VARIABLE] = f"{channel}/{package.subdir}/{package.archive}"
    await cache.run_tool(command, variables, target)


async def install(cache: Environments, root: Path, prefix: str, python: Interpreter) -> None:
    """Install `root`/inputs into `root`/prefix, for use at the path `prefix`. Raises RunFailed."""
    tool = f"{conda_tool.LIBRARY}/tool.py"
    argv = [str(pythons.get_container_path(python)), "-IS", tool, _INPUTS]
    mounts = [
        Mount(root / "inputs", _INPUTS),
        Mount(Path(conda_tool.__file__), tool),
        Mount(find_installer(), f"{conda_tool.LIBRARY}/rattler"),
        *pythons.list_mounts(python, root / "empty"),
    ]
    await _run_contained(cache, argv, Mount(root / "prefix", prefix), mounts, "installed")
    read_variables(root)


async def compile_modules(cache: Environments, root: Path, prefix: str, target: Path) -> None:
    """Compile an installed environment into `target`/lib, by its own Python. Raises RunFailed.

    That Python is not trusted, and commands are using the environment, so it stays read-only.
    """
    tool = f"{conda_tool.LIBRARY}/tool.py"
    argv = [f"{prefix}/bin/python", "-IS", "-Wignore", tool, f"{prefix}/lib", _BYTECODE]
    mounts = [Mount(root / "prefix", prefix), Mount(Path(compile_tool.__file__), tool)]
    await _run_contained(cache, argv, Mount(target / "lib", _BYTECODE), mounts, "compiled")


def link_bytecode(root: Path, compiled: Path) -> None:
    """Link the result of `compile_modules` into its environment. Blocks.

    Packages' own code has written both folders, so no symbolic link in either is followed.
    """
    prefix = root.resolve() / "prefix"
    pending = [compiled / "lib"]
    while pending:
        folder = pending.pop()
        target = prefix / folder.relative_to(compiled)
        if folder.is_symlink() or target.is_symlink():
            continue
        subfolders = [path for path in folder.iterdir() if path.is_dir()]
        if folder.name == "__pycache__" and not subfolders:
            wheels.link_tree(folder, target)
        elif target.is_dir():
            pending += subfolders


async def _run_contained(
    cache: Environments, argv: list[str], output: Mount, mounts: list[Mount], outcome: str
) -> None:
    """Run a tool in the new folder `output`. `outcome` completes the message of a failure."""
    root = output.source.parent
    seconds = int(BUILD_SECONDS_MAX)
    spec = Spec(
        argv=argv,
        variables={},
        folder=output.source,
        path=output.target,
        scratch=root / "scratch",
        mounts=mounts,
        cores=1,
        memory_bytes=_MEMORY_BYTES,
        disk_bytes=2 * cache.bytes_max,  # packages are unpacked first, and then copied
        limits=CallLimits(seconds, seconds, files_max=4_096, file_bytes_max=cache.bytes_max),
        priority=cache.priority,
        reserves=False,
    )
    spec.folder.mkdir()
    with Path(os.devnull).open("rb") as devnull, (root / "log").open("w+b") as log:
        async with open_container(spec, devnull.fileno(), log.fileno(), log.fileno()) as container:
            code = await container.wait(trio.current_time)
        if code:
            log.seek(max(0, log.seek(0, os.SEEK_END) - _TAIL_BYTES))
            tail = " ".join(log.read().decode(errors="replace").split())
            raise RunFailed("unreachable", f"conda's packages were not {outcome}: {tail}")


def read_variables(root: Path) -> dict[str, str]:
    """The variables that activating the installed environment sets. Raises RunFailed."""
    try:
        with open(folders.open_regular(root / "prefix", [conda_tool.VARIABLES_NAME]), "rb") as file:
            return decode_variables(file.read(DESCRIPTION_BYTES_MAX))
    except (OSError, Error) as error:
        detail = f"the conda environment cannot be activated: {error}"
        raise RunFailed("unreachable", detail) from None
