"""Finds the seller's Python for a buyer's environment, and makes it visible in a container."""

import os
from math import inf
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.exec.formats.container_paths import is_system_path
from econode.machine.package_index import PYTHONS
from node.sandbox.containers.spec import Mount
from node.sandbox.folders import Unmeasurable
from node.sandbox.packages import interpreters, python_downloads
from node.sandbox.packages.interpreters import OWN, Interpreter

_RETRY_SECONDS = 60.0


class Pythons:
    """The seller's interpreters. Missing ones are downloaded into `folder`, within `quota`."""

    def __init__(self, folder: Path, quota: int) -> None:
        self._folder = folder
        self._quota = quota
        self._by_version: dict[str, list[Interpreter]] = {}
        self._retry_at_s: dict[str, float] = {}
        self._searching = trio.Lock()

    async def find(self, version: str, patch: int) -> Interpreter:
        """An interpreter of this minor version, with that patch if possible. Raises RunFailed."""
        if not self._list_known(version):
            async with self._searching:
                await self._search(version)
        if candidates := self._list_known(version):
            return max(
                candidates, key=lambda interpreter: (interpreter.patch == patch, interpreter.patch)
            )
        raise RunFailed(
            "unreachable",
            f"the seller has no Python {version} and cannot download it; use Python {OWN.python},"
            f" or ask its owner to run `uv python install {version}`",
        )

    def _list_known(self, version: str) -> list[Interpreter]:
        return [
            interpreter
            for interpreter in self._by_version.get(version, ())
            if os.path.exists(interpreter.executable)
        ]

    async def _search(self, version: str) -> None:
        if self._list_known(version) or trio.current_time() < self._retry_at_s.get(version, -inf):
            return
        candidates = await trio.to_thread.run_sync(_find_installed, version)
        if not candidates and version in PYTHONS:
            candidates = await self._download(version)
        self._by_version[version] = candidates
        self._retry_at_s[version] = trio.current_time() + _RETRY_SECONDS

    async def _download(self, version: str) -> list[Interpreter]:
        try:
            await python_downloads.download(self._folder, version, self._quota)
        except RunFailed, Error, OSError, Unmeasurable:
            return []  # `find` reports it
        return await trio.to_thread.run_sync(
            python_downloads.find_downloaded, self._folder, version
        )


def _find_installed(version: str) -> list[Interpreter]:
    return [*interpreters.inspect([OWN.executable], version), *interpreters.find_installed(version)]


def get_container_path(interpreter: Interpreter) -> Path:
    """The interpreter's path in a container. It leaves `bin` free, which may be the buyer's too."""
    path = Path(interpreter.executable)
    if is_system_path(str(path)):
        return path
    return path.parent.parent / "libexec" / path.name


def list_mounts(interpreter: Interpreter, empty: Path) -> list[Mount]:
    """Mount an interpreter and its libraries. The folder `empty` covers the owner's packages."""
    if is_system_path(interpreter.executable):
        return []
    path = Path(interpreter.executable)
    prefix = path.parent.parent
    parts = [prefix / name for name in ("lib", "lib64", "include")]
    mounts = [Mount(path, str(get_container_path(interpreter)))]
    mounts += [Mount(folder, str(folder)) for folder in parts if folder.is_dir()]
    sites = [site for folder in parts for site in folder.glob("python*/site-packages")]
    return mounts + [Mount(empty, str(folder)) for folder in sites if folder.resolve() == folder]
