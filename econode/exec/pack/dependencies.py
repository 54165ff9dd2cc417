"""Takes along the installed packages of other languages than Python: `econode.project.languages`.

A folder such as node_modules is part of the project's scan. A cache's files go like included ones,
and so do the wheels for tox and nox, and the stand-ins for tools' settings.
"""

import hashlib
import mmap
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from typing import NamedTuple

from msgspec.structs import replace

from econode.exec.describe.proposals import is_ignored
from econode.exec.folders.project import Project
from econode.exec.folders.scope import Extra, ExtraKind, Scope, is_within
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.manifest import list_parents
from econode.exec.link import explain
from econode.exec.pack.environment import Environment, combine, make_files_part
from econode.exec.system.own_packages import ToolLibrary
from econode.machine.cache_folder import find_cache
from econode.machine.platforms import GLIBC_SYMBOL_VERSION, MACHINE, PROGRAM_MAGIC, read_glibc
from econode.machine.syncing import write_atomic
from econode.problem import Problem
from econode.project import languages
from econode.project.target import TargetPlatform

_FOLDER = b".dependencies"
"""The folder of the caches' files in the manifest of included files."""
_WHEELS = "/run/dependencies/wheels"
_WHEEL_VARIABLES = {
    "PIP_FIND_LINKS": _WHEELS,
    "PIP_NO_INDEX": "1",
    "UV_FIND_LINKS": _WHEELS,
    "UV_OFFLINE": "1",
}
_LIBRARY = re.compile(rb"\.(node|so|dylib)(\.\d+)*$")
_Places = tuple[tuple[str, str], ...]


def list_locks(working_folder: bytes, root: bytes) -> Iterator[Extra]:
    """The nearest lock file of each language, if this machine's cache has any of its packages."""
    folders = [x for x in (working_folder, *list_parents(working_folder)) if is_within(x, root)]
    for language in languages.LANGUAGES:
        name = os.fsencode(language.cache.lock) if language.cache else b""
        found = (os.path.join(folder, name) for folder in folders if name)
        if (lock := next(filter(os.path.isfile, found), None)) and languages.list_cached(lock):
            yield Extra(ExtraKind.DEPENDENCIES, lock)


class Destination(NamedTuple):
    """Says whether an empty folder `can_stand` at a path of a seller's container, and whether a
    program there `may_differ` from this machine's."""

    can_stand: Callable[[bytes], bool]
    may_differ: Callable[[str], bool]


def pack_caches(scope: Scope, destination: Destination) -> Environment:
    """The files that the agreed lock files need, and the wheels. Raises OSError or Problem."""
    parts = []
    for extra in list_locks(scope.working_folder, scope.root):
        language = languages.find_by_lock(extra.path)
        if not (language and language.cache and scope.allows_dependencies(extra.path)):
            continue
        top = _FOLDER + b"/" + language.name.encode()
        files = languages.list_cached(extra.path)
        part = _pack_files(top, files)
        part = replace(part, variables=language.cache.variables)
        places = language.cache.mounts or tuple(_list_own_places(files, scope))
        if home := language.cache.home:
            part, places = _place_in_home(part, places, home, destination)
        mounts = ((top + b"/" + os.fsencode(x), os.fsencode(target)) for x, target in places)
        used = tuple(mount for mount in mounts if mount[0] in part.entries)
        parts.append(replace(part, mounts=used))
    return combine([_pack_wheels(scope), *parts])


def _place_in_home(
    part: Environment, places: _Places, home: languages.ToolHome, destination: Destination
) -> tuple[Environment, _Places]:
    """A tool's folder keeps its path if it can, since what the tool has built names that."""
    folder = home.find()
    is_older_here = any(os.path.isdir(f"{folder}/{path}") for _, path in home.older_mounts)
    if is_older_here or (home.older_mounts and destination.may_differ(home.program)):
        places += home.older_mounts
    if destination.can_stand(os.fsencode(folder)):
        part = replace(part, scratch_folders=(os.fsencode(folder),))
    else:
        folder = home.elsewhere
    part = replace(part, variables={**part.variables, home.variable: folder})
    return part, tuple((name, os.path.join(folder, path)) for name, path in places)


def _list_own_places(files: Mapping[str, str], scope: Scope) -> Iterator[tuple[str, str]]:
    """The mounts that show cached files at this machine's paths. Raises Problem."""
    for folder in sorted(set(map(os.path.dirname, files.values()))):
        if is_within(os.fsencode(folder), *scope.list_outside_includes()):
            continue
        if obstacle := find_mount_obstacle(folder):
            detail = f"Yarn's cache cannot be shown at a partner: {obstacle.partition(';')[0]}"
            remedy = "run `yarn config set enableGlobalCache false`, and `yarn install`"
            raise Problem("invalid-request", detail, remedy=remedy)
        yield folder[1:], folder


def list_runner_folders(scope: Scope) -> list[bytes]:
    """The folders of tox and nox whose packages go."""
    named = {*scope.list_paths(ExtraKind.DEPENDENCIES), *scope.list_paths(ExtraKind.INCLUDE)}
    return sorted(x for x in filter(languages.is_test_runners, named) if not is_ignored(x))


def _pack_wheels(scope: Scope) -> Environment:
    if not (folders := list_runner_folders(scope)):
        return Environment()
    from econode.project.wheelhouse import make_wheels  # slow to import

    with explain():
        files = {name: str(x) for folder in folders for name, x in make_wheels(folder).items()}
    if not files:
        return Environment()
    top = _FOLDER + b"/wheels"
    mounts = ((top, _WHEELS.encode()),)
    return replace(_pack_files(top, files), mounts=mounts, variables=_WHEEL_VARIABLES)


def pack_stand_ins(scope: Scope, libraries: Iterable[ToolLibrary]) -> Iterator[Environment]:
    """What these tools get in place of their settings, unless those go. Raises OSError."""
    for library in libraries:
        for target, content in library.tool.make_stand_ins().items():
            if is_within(os.fsencode(os.path.expanduser(target)), *scope.list_outside_includes()):
                continue
            name = hashlib.sha256(content).hexdigest()[:24]
            if not (file := find_cache() / "stand-ins" / name).exists():
                file.parent.mkdir(parents=True, exist_ok=True)
                write_atomic(file, content)
            top = _FOLDER + b"/stand-ins"
            mount = top + b"/" + name.encode(), os.fsencode(target)
            yield replace(_pack_files(top, {name: str(file.absolute())}), mounts=(mount,))


def _pack_files(top: bytes, files: Mapping[str, str]) -> Environment:
    read = []
    # The index of hashes is kept for the cache's folder, so all projects share it.
    with closing(Project(os.path.commonpath(map(os.path.dirname, files.values())))) as cache:
        for name, typed in files.items():
            path = top + b"/" + os.fsencode(name)
            location = os.path.realpath(os.fsencode(typed))
            entry, _ = cache.read_file(path, location, os.stat(location), lambda _: None)
            read.append((entry, location))
        part = make_files_part(read)
        cache.save_index(part.locations)
    return part


def find_unrunnable(shipment: Shipment, target: TargetPlatform, has_image: bool = False) -> str:
    """Why the compiled parts of the folders of packages would not run at a seller; empty if so.

    With an image, the seller's own C library does not matter.
    """
    is_same_system = (sys.platform, MACHINE) == ("linux", target.machine)
    has_library = has_image or (is_same_system and read_glibc() <= target.glibc)
    if not shipment.scan.dependencies or (is_same_system and has_library):
        return ""
    for path, entry in shipment.scan.entries.items():
        may_be_compiled = entry.recipe and (entry.mode & 0o100 or _LIBRARY.search(path))
        if not (may_be_compiled and is_within(path, *shipment.scan.dependencies)):
            continue
        with open(shipment.project.prefix + path, "rb") as file:
            if file.read(4) not in PROGRAM_MAGIC:
                continue
            if not is_same_system:
                return f"{os.fsdecode(path)} is not compiled for its Linux on {target.machine}"
            with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                needed = max(map(int, GLIBC_SYMBOL_VERSION.findall(content)), default=0)
        if (2, needed) > target.glibc:
            return f"{os.fsdecode(path)} needs glibc 2.{needed}, and it has 2.{target.glibc[1]}"
    return ""
