"""Finds out where this program's modules come from: the standard library, a package from an index,
or the user's own files, which must be sent along with a function.
"""

import os
import re
import site
import sys
import sysconfig
from collections.abc import Iterable
from contextlib import suppress
from functools import cache, cached_property, lru_cache
from importlib.machinery import PathFinder
from pathlib import Path

from econode.machine.environments import normalize
from econode.project.distributions import METADATA_SUFFIXES, Distribution

_CACHE_SIZE = 1 << 14


class _Folder:
    """A folder of `sys.path`, with the packages that are installed in it."""

    def __init__(self, path: str, entries: Iterable[tuple[str, int]]) -> None:
        self.path = path
        self.packages = [Distribution(Path(path, name)) for name, _ in entries]

    @cached_property
    def by_top_level_name(self) -> dict[str, list[Distribution]]:
        packages_by_top: dict[str, list[Distribution]] = {}
        for package in self.packages:
            for top in package.list_top_level_names():
                packages_by_top.setdefault(top, []).append(package)
        return packages_by_top

    def is_installed(self, relative: str) -> bool:
        """Whether a path in this folder belongs to an installed package that may come from a
        package index, as opposed to the user's own code."""
        first = relative.partition("/")[0]
        packages = self.by_top_level_name.get(first.partition(".")[0], [])
        # No package owns the path: it is the user's, unless it is an installer's file.
        if not packages:
            is_installer_file = first[:1] in "_." or first.endswith(METADATA_SUFFIXES)
            return _is_site_packages(self.path) and is_installer_file
        if all(package.is_own for package in packages):
            return first.startswith("__editable__")
        return not any(package.is_own and package.has(relative) for package in packages)


_open_folder = lru_cache(256)(_Folder)


def _is_site_packages(path: str) -> bool:
    return path.endswith(("/site-packages", "/dist-packages")) or path in site.getsitepackages()


@lru_cache(256)
def _scan(path: str, *stamp: int) -> _Folder:
    """Read the packages in a folder. `stamp` changes with the folder, and only serves to invalidate
    the cache.

    An egg-info outside site-packages is ignored: it is left over from building a project.
    """
    suffixes = METADATA_SUFFIXES if _is_site_packages(path) else METADATA_SUFFIXES[:1]
    names = sorted(name for name in os.listdir(path) if name.endswith(suffixes))
    return _open_folder(
        path, tuple((name, os.lstat(f"{path}/{name}").st_mtime_ns) for name in names)
    )


def _list_folders() -> tuple[_Folder, ...]:
    """Return the folders of `sys.path` with their packages. The same objects are returned until
    `sys.path` or its packages change, so the result can be a cache key."""
    folders = []
    for entry in sys.path:
        with suppress(OSError):  # absent, or an archive
            status = os.stat(path := os.path.abspath(entry))
            folders.append(_scan(path, status.st_mtime_ns, status.st_nlink))
    return tuple(folders)


@cache
def _list_standard_folders() -> tuple[str, ...]:
    folders = {sysconfig.get_path("stdlib"), os.path.dirname(os.__file__)}
    folders.update(folder for folder in map(str, sys.path) if folder.endswith("/lib-dynload"))
    return tuple(f"{folder}/" for folder in {*folders, *map(os.path.realpath, folders)})


def is_own(path: str) -> bool:
    """Whether a file or folder is the user's own, and not part of the standard library or of an
    installed package that an index may have."""
    return _is_own_path(path if path.startswith("/") else os.path.abspath(path))


_resolve = lru_cache(256)(os.path.realpath)


@lru_cache(_CACHE_SIZE)
def _is_own_path(path: str) -> bool:
    path = f"{os.path.normpath(path)}/"
    is_in_site = False
    for folder in _list_folders():
        for start in {f"{folder.path}/", f"{_resolve(folder.path)}/"}:
            if path.startswith(start):
                if folder.is_installed(path[len(start) : -1]):
                    return False
                is_in_site |= _is_site_packages(folder.path)
    return is_in_site or not path.startswith(_list_standard_folders())


def find_providing_packages(modules: Iterable[str]) -> set[str]:
    """Name the installed packages that have these modules. Unknown names are passed over."""
    top_names = {name.partition(".")[0] for name in modules} - sys.stdlib_module_names
    top_names -= {"econode", "__main__"}
    folders = _list_folders() if top_names else ()
    return {name for top in top_names for name in _find_providers(top, folders)}


@lru_cache(_CACHE_SIZE)
def _find_providers(top: str, folders: tuple[_Folder, ...]) -> frozenset[str]:
    packages = [package for folder in folders for package in folder.by_top_level_name.get(top, ())]
    spec = PathFinder.find_spec(top) if packages else None
    if spec and spec.origin and is_own(spec.origin):  # the user's module hides the package's
        return frozenset()
    return frozenset(package.name for package in packages).intersection(_map_versions(folders))


def list_versions() -> dict[str, str]:
    """Return the versions of the installed packages by name, except the user's own."""
    return _map_versions(_list_folders())


@lru_cache(1)
def _map_versions(folders: tuple[_Folder, ...]) -> dict[str, str]:
    return {name: package.version for name, package in _map_packages(folders).items()}


def _map_packages(folders: tuple[_Folder, ...]) -> dict[str, Distribution]:
    first = {package.name: package for folder in reversed(folders) for package in folder.packages}
    return {name: package for name, package in first.items() if not package.is_own}


def list_packages() -> dict[str, Distribution]:
    """Return the installed packages by name, except the user's own."""
    return _map_packages(_list_folders())


def list_own_packages() -> list[Distribution]:
    """List the packages that the user installed from a folder or repository."""
    return [package for folder in _list_folders() for package in folder.packages if package.is_own]


def parse_requirement_name(requirement: str) -> str:
    """Return the name of the package that a requirement such as `pandas>=3` asks for."""
    return normalize(re.split(r"[^\w.-]", requirement.strip(), maxsplit=1)[0])
