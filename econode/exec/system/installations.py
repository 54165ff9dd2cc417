"""Finds the programs and libraries that no package manager has installed, and their own folders."""

import glob
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

from econode.exec.folders.scope import holds_home, is_within
from econode.exec.formats.container_paths import (
    BASE_PARTS,
    HOME,
    find_part_obstacle,
    is_system_path,
)
from econode.exec.system.own_packages import ToolLibrary
from econode.exec.system.parts import LOCAL, PartKind, SystemFolder
from econode.project.filtering import is_environment

_PATH_VARIABLES = (
    *("LD_LIBRARY_PATH", "LIBRARY_PATH", "CPATH", "PKG_CONFIG_PATH", "CMAKE_PREFIX_PATH"),
    *("JAVA_HOME", "CUDA_HOME", "GOROOT", "RUSTUP_HOME"),
)
_PREFIX_VARIABLES = ("JAVA_HOME", "CUDA_HOME", "GOROOT")
_LINKING_FOLDERS = (b"/usr/bin", b"/usr/sbin", b"/usr/lib/jvm", b"/etc/alternatives")
"""Vendors' packages put links there, which lead out of the system."""
_LOADERS_SETTINGS = (b"/etc/ld.so.conf", b"/etc/ld.so.conf.d/*.conf")
_LIBRARY = re.compile(rb"\.so(\.[\d.]+)?$")
_LIBRARY_FOLDER = re.compile(rb"(.+?)/lib(64)?(/[^/]+)?")
_LOCALE = re.compile(r"(LANG|LANGUAGE|LC_(?!TERMINAL)[A-Z]+)=[\w.@:-]{1,100}")
_UNUSABLE = re.compile(rb"^/(snap|nix|gnu|run|mnt/[a-z]|var/lib/(flatpak|snapd))/|/shims/")
"""Programs there need a service, a store, Windows or a version manager's private state."""
_NODE_PACKAGE = re.compile(rb".*?/node_modules/(@[^/]+/)?[^/]+")
_SHARED_IN_HOME = b"""
    .local/share .local/lib .local/opt .local/state Desktop Documents Downloads bin opt src
""".split()
"""Each hidden folder there counts, too."""
_APPLICATION_IN_HOME = re.compile(rb"\.local/(share|lib|opt)/[^/]+")
_SIGNS_OF_PREFIX = (b"lib", b"lib64", b"libexec", b"share")


def is_program(location: bytes) -> bool:
    """Whether a file is an executable binary of Linux, a script, or a shared library."""
    access = os.R_OK if _LIBRARY.search(location) else os.R_OK | os.X_OK
    if not (os.path.isfile(location) and os.access(location, access)):
        return False
    with open(location, "rb") as file:
        return file.read(4).startswith((b"\x7fELF", b"#!"))


def _is_system(path: bytes) -> bool:
    return is_system_path(os.fsdecode(path))


def _list_paths(value: str) -> list[bytes]:
    return [os.path.normpath(x) for x in os.fsencode(value).split(b":") if x.startswith(b"/")]


class Installations:
    """The installations that a command with these `variables` finds. `project` is never one."""

    def __init__(
        self, variables: Mapping[str, str], project: bytes, libraries: Sequence[ToolLibrary] = ()
    ) -> None:
        self.libraries = libraries
        self._variables = dict(variables)
        self._project = project
        self._home = os.path.realpath(os.path.expanduser(b"~"))
        self._found: dict[bytes, SystemFolder] = {}
        if any(files for _, _, files in os.walk(LOCAL)):
            self._add(LOCAL, PartKind.INSTALLATION)
        for folder in dict.fromkeys(_list_paths(variables.get("PATH", ""))):
            with suppress(OSError):  # a shell passes over such a folder, too
                self._add_search_folder(folder)
        self._add_linked_and_loaded()
        for library in libraries:
            kind = PartKind.OWN_CODE if library.tool.is_handwritten else PartKind.PACKAGES
            for own in library.own:
                self._add(os.fsencode(own), kind, tuple(map(os.fsencode, library.list_going(own))))

    def list_parts(self) -> list[SystemFolder]:
        """The outermost ones. A shared folder of programs gets mount points for those within it."""
        found = self._found
        whole = [top for top in found if found[top].kind is PartKind.INSTALLATION]
        tops = [x for x in sorted(found) if not is_within(os.path.dirname(x), *whole)]
        return [found[top]._replace(mount_points=_list_inner(top, tops)) for top in tops]

    def add_program(self, path: bytes) -> None:
        """Add the own folder of a program, which may be a link into it."""
        real = os.path.realpath(path)
        if _is_system(real):
            return
        # A link may lead through another name of the folder, such as /opt/node for /opt/node-20.
        linked = os.readlink(path) if os.path.islink(path) else path
        for name in (real, os.path.normpath(os.path.join(os.path.dirname(path), linked))):
            if os.path.islink(name) or _is_system(name):
                continue
            if package := _NODE_PACKAGE.match(name):
                self._add(package[0], PartKind.INSTALLATION)
            else:
                self._add(*self._find_own_folder(os.path.dirname(name)))

    def _add_linked_and_loaded(self) -> None:
        variables = self._variables
        folders = [*_list_paths(variables.get("LD_LIBRARY_PATH", "")), *_list_loaders_folders()]
        prefixes = [x for name in _PREFIX_VARIABLES for x in _list_paths(variables.get(name, ""))]
        for link, target in _list_outward_links():
            if os.path.isdir(target):
                prefixes.append(target)
            elif _LIBRARY.search(target):
                folders.append(os.path.dirname(target))
            elif is_program(target) and not _is_of_environment(link):
                self.add_program(link)
        for prefix in prefixes:
            if os.path.isdir(prefix + b"/bin") and not _is_system(os.path.realpath(prefix)):
                self._add(*self._find_own_folder(prefix + b"/bin"))
        for folder in dict.fromkeys(folders):
            if not _is_system(os.path.realpath(folder)) and glob.glob(b"*.so*", root_dir=folder):
                self._add(*self._find_librarys_folder(folder))

    def _find_librarys_folder(self, folder: bytes) -> tuple[bytes, PartKind]:
        """The folder that the shared libraries in `folder` need. In doubt, only they go."""
        prefix = inside[1] if (inside := _LIBRARY_FOLDER.fullmatch(folder)) else folder
        has_sign = inside and any(os.path.isdir(prefix + x) for x in (b"/bin", b"/include"))
        if (has_sign or self._is_application(prefix)) and not self._is_shared(prefix):
            return prefix, PartKind.INSTALLATION
        return folder, PartKind.PROGRAMS

    def _add_search_folder(self, folder: bytes) -> None:
        if _is_system(folder) and not is_within(folder, LOCAL):
            return
        parent = os.path.dirname(folder)
        is_version_manager = os.path.isdir(parent + b"/shims") and parent != self._home
        if not self._may_go(folder) or is_environment(parent) or is_version_manager:
            return
        paths = (folder + b"/" + name for name in os.listdir(folder))
        programs = [x for x in paths if is_program(x) and not _is_of_environment(x)]
        if programs and not _is_system(os.path.realpath(folder)):
            self._add(*self._find_own_folder(folder))
        for link in filter(os.path.islink, programs):
            self.add_program(link)
        if folder + b"/rustup" in programs:  # its cargo and rustc only start those of a toolchain
            home = self._variables.setdefault("RUSTUP_HOME", os.path.expanduser("~/.rustup"))
            if os.path.isdir(f"{home}/toolchains"):
                self._add(os.path.abspath(os.fsencode(home)), PartKind.INSTALLATION)

    def _find_own_folder(self, folder: bytes) -> tuple[bytes, PartKind]:
        """The folder that the programs in `folder` need. In doubt, only they themselves go."""
        parent, name = os.path.split(folder)
        if name in (b"bin", b"sbin", b"libexec"):
            has_sign = any(os.path.isdir(parent + b"/" + sign) for sign in _SIGNS_OF_PREFIX)
            if (has_sign or self._is_application(parent)) and not self._is_shared(parent):
                return parent, PartKind.INSTALLATION
        elif self._is_application(folder) and not self._is_shared(folder):
            return folder, PartKind.INSTALLATION
        return folder, PartKind.PROGRAMS

    def _is_application(self, folder: bytes) -> bool:
        """Whether a folder lies where, by convention, each program has one of its own."""
        in_home = os.path.relpath(os.path.realpath(folder), self._home)
        return folder.startswith(b"/opt/") or bool(_APPLICATION_IN_HOME.fullmatch(in_home))

    def _is_shared(self, folder: bytes) -> bool:
        """Whether a folder may hold more than one program's files."""
        real = os.path.realpath(folder)
        if real.count(b"/") == 1 or holds_home(real) or os.path.exists(real + b"/.git"):
            return True
        return any(is_within(path, real) for path in (self._project, *self._shared_folders))

    @cached_property
    def _shared_folders(self) -> list[bytes]:
        """Their real paths, since ~/.local may be a link to another disk."""
        names = [*_SHARED_IN_HOME, *glob.glob(b".*", root_dir=self._home)]
        return [os.path.realpath(self._home + b"/" + name) for name in names]

    def _may_go(self, folder: bytes) -> bool:
        return not (_UNUSABLE.search(folder + b"/") or is_within(folder, self._project))

    def _add(self, folder: bytes, kind: PartKind, only: tuple[bytes, ...] = ()) -> None:
        real = os.path.realpath(folder)
        if not (self._may_go(folder) and self._may_go(real) and _can_mount(real)):
            return
        if holds_home(real) or is_environment(real) or is_environment(os.path.dirname(real)):
            return
        if is_within(self._project, real) and real != LOCAL:
            return
        if kind.is_of_tool and real in self._shared_folders and not only:
            return
        known = self._found.get(real, SystemFolder(real, kind))
        if kind is not PartKind.PROGRAMS:
            known = known._replace(kind=kind, only=only)
        if folder not in known.targets and _can_mount(folder) and folder != LOCAL:
            known = known._replace(aliases=(*known.aliases, folder))
        self._found[real] = known

    def list_variables(self, parts: Sequence[SystemFolder]) -> dict[str, str]:
        """The locale, and PATH and the like with only those folders that a container will have."""
        targets = [target for part in parts for target in part.targets]
        variables = {}
        for name in ("PATH", *_PATH_VARIABLES):
            paths = _list_paths(self._variables.get(name, ""))
            paths += [b"/usr/bin", b"/bin"] if name == "PATH" else []
            kept = dict.fromkeys(filter(None, (_locate(path, targets) for path in paths)))
            if kept:
                variables[name] = os.fsdecode(b":".join(kept))
        for library in self.list_going_libraries(parts):
            folders = (_locate(os.fsencode(x), targets) for x in library.folders)
            variables |= library.tool.make_variables([os.fsdecode(x) for x in folders if x])
        return variables | {
            x: y for x, y in self._variables.items() if _LOCALE.fullmatch(f"{x}={y}")
        }

    def list_going_libraries(self, parts: Sequence[SystemFolder]) -> list[ToolLibrary]:
        """Those of which a container with these parts has an own folder."""
        targets = [target for part in parts for target in part.targets]
        return [x for x in self.libraries if any(_locate(os.fsencode(y), targets) for y in x.own)]

    def list_targets(self, part: SystemFolder) -> list[bytes]:
        """All paths of a part in a container, whose home directory has another path than here."""
        homes = dict.fromkeys((self._home, os.path.expanduser(b"~").rstrip(b"/")))
        below = (x[len(y) :] for x in part.targets for y in homes if x.startswith(y + b"/"))
        return [*part.targets, *dict.fromkeys(HOME.encode() + path for path in below)]

    def list_shadowed(self, staying: bytes, parts: Sequence[SystemFolder]) -> list[bytes]:
        """The programs at or below a path that the PATH finds, while a container finds others."""
        folders = _list_paths(self._variables.get("PATH", ""))
        names = {os.path.basename(staying)} if os.path.dirname(staying) in folders else set()
        for folder in folders:
            if is_within(folder, staying):
                with suppress(OSError):
                    names.update(os.listdir(folder))
        if not names:
            return []
        theirs = _list_paths(self.list_variables(parts)["PATH"])
        return [
            name
            for name in sorted(names)
            if is_within(next(_find_programs(name, folders), b"/"), staying)
            and any(not _leads_into(path, staying) for path in _find_programs(name, theirs))
        ]

    def list_unusable(self) -> list[bytes]:
        """The folders on the PATH whose programs cannot go. Environments stand in for pyenv's."""
        folders = dict.fromkeys(_list_paths(self._variables.get("PATH", "")))
        unusable = (x for x in folders if _UNUSABLE.search(x + b"/") and os.path.isdir(x))
        return [folder for folder in unusable if not folder.endswith(b"pyenv/shims")]


def _find_programs(name: bytes, folders: Iterable[bytes]) -> Iterator[bytes]:
    paths = (os.path.join(folder, name) for folder in folders)
    return (path for path in paths if os.path.isfile(path) and os.access(path, os.X_OK))


def _leads_into(path: bytes, top: bytes) -> bool:
    return is_within(path, top) or is_within(os.path.realpath(path), top)


def _list_outward_links() -> Iterator[tuple[bytes, bytes]]:
    """The system's links that name a path outside it, each with that path."""
    for folder in _LINKING_FOLDERS:
        with suppress(OSError), os.scandir(folder) as listing:
            for link in (entry.path for entry in listing if entry.is_symlink()):
                target = os.path.normpath(os.path.join(folder, os.readlink(link)))
                if not target.startswith((b"/usr/", b"/etc/", b"/var/", b"/bin/", b"/lib")):
                    yield link, target


def _list_loaders_folders() -> Iterator[bytes]:
    for path in (x for pattern in _LOADERS_SETTINGS for x in sorted(glob.glob(pattern))):
        with suppress(OSError), open(path, "rb") as file:
            lines = (line.partition(b"#")[0].strip() for line in file)
            yield from (os.path.normpath(line) for line in lines if line.startswith(b"/"))


def is_covered(path: bytes, parts: Iterable[SystemFolder]) -> bool:
    """Whether a container with the base system and these installations has a program."""
    targets = [target for part in parts for target in part.targets]
    return bool(_locate(os.path.dirname(path), targets) and _has(os.path.realpath(path), targets))


def _has(path: bytes, targets: Sequence[bytes]) -> bool:
    return is_within(path, *targets) or (_is_system(path) and not is_within(path, LOCAL))


def _locate(folder: bytes, targets: Sequence[bytes]) -> bytes:
    """The path at which a container has a folder; empty if it lacks it."""
    return next((x for x in (folder, os.path.realpath(folder)) if _has(x, targets)), b"")


def _can_mount(folder: bytes) -> bool:
    path = os.fsdecode(folder)
    return path not in (*BASE_PARTS, "/") and not find_part_obstacle(path)


def _is_of_environment(program: bytes) -> bool:
    """Whether a link leads into a Python environment, such as one of pipx. Those are rebuilt."""
    return is_environment(os.path.dirname(os.path.dirname(os.path.realpath(program))))


def _list_inner(top: bytes, tops: Iterable[bytes]) -> tuple[bytes, ...]:
    return tuple(other[len(top) + 1 :] + b"/" for other in tops if other.startswith(top + b"/"))
