"""Walks a part of the system, and keeps what its allow list admits. No link is followed."""

import os
import re
import stat
import time
from contextlib import suppress
from dataclasses import dataclass, field

from econode.errors import Error
from econode.exec.folders.chunking import READ_FLAGS
from econode.exec.folders.scope import holds_home, is_within
from econode.exec.formats.container_paths import is_system_path
from econode.exec.formats.manifest import EntryKind, ManifestEntry, is_valid_path, list_parents
from econode.exec.system import parts
from econode.exec.system.barriers import find_closed_folder, is_public, list_ignore_files_above
from econode.exec.system.installations import is_program
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import PartKind, SystemFolder
from econode.exec.system.screening import is_forced, is_private_folder
from econode.exec.system.settings import is_absent
from econode.exec.system.stamps import Plan, sum_stamp, sum_stamps
from econode.problem import Problem
from econode.project.filtering import Omission, is_environment, is_key_file, judge_name
from econode.project.ignoring import IGNORE_FILE, IgnoreRules, IgnoreVerdict, load_ignore_rules

_GPU_DRIVER = re.compile(
    rb"lib(cuda|cudadebugger|nvcuvid|nvoptix|nvidia-[\w-]+|\w+_nvidia)\.so[.\d]*|nvidia-smi"
)
_PYTHONS_PACKAGES = re.compile(rb"lib(64)?/python[^/]+/site-packages")
_SETTING_BYTES_MAX = 16 << 20
_SETTLED_NS = 50_000_000
"""A file that has changed within this time could change again and keep its stamp."""


@dataclass
class SystemWalk:
    """The paths are relative to the part's top. `entries` are the folders, links and mount points.

    `own` are the settings that the owner has edited or added, and without which a run must not go
    on. Those that may go are among the `files`, too. `secret` are the folders whose
    names speak of secrets. `private` are an installation's files and folders that not every user
    may read; the empty path is all of it. An ignore file names those that are `ignored`. Unless it
    `is_settled`, a later change may not show in the `plan`.
    """

    entries: dict[bytes, ManifestEntry] = field(default_factory=dict)
    files: dict[bytes, os.stat_result] = field(default_factory=dict)
    own: set[bytes] = field(default_factory=set)
    secret: list[bytes] = field(default_factory=list)
    private: list[bytes] = field(default_factory=list)
    ignored: list[bytes] = field(default_factory=list)
    plan: Plan = field(default_factory=list)
    is_settled: bool = True


def walk_part(part: SystemFolder, packages: SystemPackages) -> SystemWalk:
    """Raises Problem or OSError."""
    try:
        return _Walker(part, packages).run()
    except Error as error:  # an ignore file cannot be read
        raise Problem(error.type, error.detail, remedy=error.remedy) from None


class _Walker:
    def __init__(self, part: SystemFolder, packages: SystemPackages) -> None:
        self._part = part
        self._packages = packages
        self._prefix = part.top + b"/"
        self._only = parts.GENERATED_STATE if part.kind is PartKind.STATE else part.only
        self._walk = SystemWalk()
        self._waiting = [b""]
        self._rules: dict[bytes, IgnoreRules] = {}
        """Those of the waiting folders, without a folder's own ignore file."""

    def run(self) -> SystemWalk:
        walk = self._walk
        if self._part.kind.is_settings:
            databases = self._packages.list_databases()
            walk.plan.append((b"/", databases, sum_stamps(b"/", databases)))
        self._begin()
        while self._waiting:
            with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
                self._visit(self._waiting.pop())
        if self._part.kind.is_settings:
            self._drop_private_names()
        for point in self._part.mount_points:
            self._add_mount_point(point)
        return walk

    def _begin(self) -> None:
        """What lies above the top holds, too. `PartCache` notices a folder that is closed later."""
        top = self._part.top
        above = list_ignore_files_above(top)
        self._walk.plan.append((b"/", above, sum_stamps(b"/", above)))
        rules = self._rules[b""] = load_ignore_rules(os.path.dirname(top))
        if find_closed_folder(top):
            self._walk.private.append(self._waiting.pop())
        elif rules.judge(top, True) is IgnoreVerdict.IGNORED:
            self._walk.ignored.append(self._waiting.pop())

    def _visit(self, folder: bytes) -> None:
        location = self._prefix + folder
        rules = self._rules.pop(folder)
        names = [b".", *os.listdir(location)]
        if IGNORE_FILE.encode() in names:
            rules = rules.enter(location[:-1])
        if self._only:
            names = self._choose_listed(folder, names)
        total = 0
        unwatched = set()
        for name in names:
            with suppress(FileNotFoundError):
                status = os.lstat(location + name)
                if abs(time.time_ns() - status.st_ctime_ns) < _SETTLED_NS:
                    self._walk.is_settled = False
                if name != b"." and is_valid_path(folder + name):
                    self._add(folder + name, name, status, rules)
                # A link cannot change without its folder, and a visited folder is its own ".".
                is_visited = self._waiting[-1:] == [folder + name + b"/"]
                if b"." in names[:1] and (is_visited or stat.S_ISLNK(status.st_mode)):
                    unwatched.add(name)
                else:
                    total += sum_stamp(status)
        self._walk.plan.append((location, [x for x in names if x not in unwatched], total))

    def _choose_listed(self, folder: bytes, names: list[bytes]) -> list[bytes]:
        """Above the listed folders, only the names that lead to them count, even if absent."""
        if is_within(folder, *self._only):
            return names
        below = (x.removeprefix(folder) for x in self._only if x.startswith(folder))
        return sorted({path.partition(b"/")[0] for path in below})

    def _add(self, path: bytes, name: bytes, status: os.stat_result, rules: IgnoreRules) -> None:
        is_folder = stat.S_ISDIR(status.st_mode)
        if rules.patterns and rules.judge(self._prefix + path, is_folder) is IgnoreVerdict.IGNORED:
            self._walk.ignored.append(path)
        elif not is_public(status):
            if self._is_of_installation(path):
                self._walk.private.append(path)
        elif is_folder:
            self._add_folder(path, name, status, rules)
        elif _GPU_DRIVER.fullmatch(name) and b"/stubs/" not in path:  # those only serve the linker
            return
        elif stat.S_ISLNK(status.st_mode):
            self._walk.entries[path] = ManifestEntry(
                path, EntryKind.LINK, os.readlink(self._prefix + path)
            )
        elif stat.S_ISREG(status.st_mode):
            with suppress(PermissionError):
                if self._admits_file(path, status):
                    self._walk.files[path] = status

    def _is_of_installation(self, path: bytes) -> bool:
        if self._part.kind is PartKind.PROGRAMS:
            return is_program(self._prefix + path)
        return self._part.kind is PartKind.INSTALLATION or self._part.kind.is_of_tool

    def _add_folder(
        self, path: bytes, name: bytes, status: os.stat_result, rules: IgnoreRules
    ) -> None:
        kind = self._part.kind
        if kind is PartKind.PROGRAMS:
            return
        if name.startswith(b"."):
            if is_key_file(name):
                self._walk.secret.append(path)
            if is_key_file(name) or judge_name(name) is Omission.VERSION_CONTROL:
                return
        location = self._prefix + path
        # Each setting is judged by its whole path, and a published package may have any name.
        is_screened = not kind.is_settings and kind is not PartKind.PACKAGES
        is_screened = is_screened and rules.judge(location, True) is not IgnoreVerdict.FORCED
        if is_screened and is_private_folder(location, self._packages):
            self._walk.secret.append(path)
            return
        if self._stays_empty(path):
            self._walk.entries[path] = ManifestEntry(path, EntryKind.FOLDER)
            return
        # fontconfig rereads all fonts unless their folders have the times that its cache names.
        is_timed = not kind.is_settings and kind is not PartKind.STATE
        modified_ns = max(0, status.st_mtime_ns) if is_timed else 0
        self._walk.entries[path] = ManifestEntry(path, EntryKind.FOLDER, modified_ns=modified_ns)
        self._waiting.append(path + b"/")
        self._rules[path + b"/"] = rules

    def _stays_empty(self, path: bytes) -> bool:
        """Such a folder remains, since a mount may go there."""
        if (b"/" + path).endswith(parts.MANUALS):
            return self._part.kind is PartKind.INSTALLATION or path.count(b"/") == 1
        if self._part.kind is PartKind.PACKAGED:
            return path in parts.UNUSED_FOLDERS
        if self._part.kind.is_of_tool:
            return is_environment(self._prefix + path) or holds_home(self._prefix + path)
        if self._part.kind is not PartKind.INSTALLATION:
            return False
        if self._part.top == parts.LOCAL:
            is_apart = path in parts.OWNERS_FOLDERS
        else:  # an environment names the packages that a project uses
            is_apart = bool(_PYTHONS_PACKAGES.fullmatch(path))
        location = self._prefix + path
        return is_apart or is_environment(location) or holds_home(location)

    def _admits_file(self, path: bytes, status: os.stat_result) -> bool:
        location = self._prefix + path
        if self._part.kind is PartKind.PROGRAMS:
            return is_program(location)
        if not self._part.kind.is_settings or is_forced(location):
            return True
        if is_within(path, *parts.GENERATED_SETTINGS):  # a package may own it, and change it
            return True
        if self._packages.has_setting(location) and status.st_size <= _SETTING_BYTES_MAX:
            with open(os.open(location, READ_FLAGS), "rb") as file:
                if self._packages.is_unchanged(location, file):
                    return True
        if is_absent(self._part, path):
            return False
        self._walk.own.add(path)
        return self._part.kind is PartKind.OWN_SETTINGS or path in self._part.forced

    def _drop_private_names(self) -> None:
        """Of /etc, keep only the links to what is listed, and the folders that are needed."""
        walk = self._walk
        links = [x.path for x in walk.entries.values() if x.kind is EntryKind.LINK]
        filled = {parent for path in (*walk.files, *walk.own) for parent in list_parents(path)}
        kept = {path for path in links if self._leads_to_listed(path, filled)}
        outward = set(filter(self._is_setting_elsewhere, set(links) - kept))
        walk.own |= outward
        kept |= outward.intersection(self._part.forced)
        filled |= {parent for path in outward for parent in list_parents(path)}
        kept |= filled | {parent for path in kept for parent in list_parents(path)}
        walk.entries = {path: entry for path, entry in walk.entries.items() if path in kept}
        walk.entries[b"mtab"] = ManifestEntry(b"mtab", EntryKind.LINK, b"/proc/self/mounts")

    def _leads_to_listed(self, link: bytes, folders: set[bytes]) -> bool:
        real = os.path.realpath(self._prefix + link)
        if real.startswith(self._prefix):
            path = real.removeprefix(self._prefix)
            return path in self._walk.files or path in self._walk.own or path in folders
        is_state = is_within(real.removeprefix(b"/var/"), *parts.GENERATED_STATE)
        return is_state or link.startswith(b"alternatives/") or is_system_path(os.fsdecode(real))

    def _is_setting_elsewhere(self, link: bytes) -> bool:
        real = os.path.realpath(self._prefix + link)
        is_elsewhere = os.path.isfile(real) and not real.startswith(self._prefix)
        return is_elsewhere and not is_absent(self._part, link)

    def _add_mount_point(self, point: bytes) -> None:
        path = point.removesuffix(b"/")
        self._walk.files.pop(path, None)
        for parent in list_parents(path):
            self._walk.entries[parent] = ManifestEntry(parent, EntryKind.FOLDER)
        is_folder = point.endswith(b"/")
        entry = (
            ManifestEntry(path, EntryKind.FOLDER)
            if is_folder
            else ManifestEntry(path, EntryKind.FILE, mode=0o644)
        )
        self._walk.entries[path] = entry
