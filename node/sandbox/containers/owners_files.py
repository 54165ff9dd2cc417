"""Finds the owner's own scripts and secrets within the system that guests' containers show.

A container's start waits for this. So it looks where owners put their files: in /usr/local, among
the programs, in the shown parts of /etc, and in the folders near the top of /usr that no package
owns. A folder is read again only if a stamp in it has changed.
"""

import os
import re
import stat
import sys
import threading
import time
from collections import Counter
from contextlib import suppress
from typing import NamedTuple

import econode
from econode.errors import Error
from econode.exec.folders.chunking import READ_FLAGS
from econode.exec.folders.project import is_settled
from econode.exec.formats.container_paths import HIDDEN_FOLDERS, is_within
from econode.exec.formats.manifest import list_parents
from econode.exec.system import screening
from econode.exec.system.barriers import is_public
from econode.exec.system.packages import SystemPackages
from econode.exec.system.stamps import sum_stamps
from econode.project.environment_secrets import Secrets
from econode.project.filtering import Omission, is_key_file, judge_name
from econode.project.ignoring import IGNORE_FILE, IgnoreRules, IgnoreVerdict
from node.sandbox.containers.host_etc import list_public_entries

COVERS_MAX = 512
"""Each hidden path takes a mount. Beyond so many, the fullest folders are hidden whole."""
_OPENED_PACKAGED = (b"/usr", b"/usr/bin", b"/usr/sbin", b"/usr/lib", b"/usr/libexec", b"/usr/share")
_SETTINGS = re.compile(
    rb"(\.(conf|cfg|cnf|ini|properties|site|env)|rc|environ|settings\.xml)$", re.IGNORECASE
)
_STARTER = re.compile(rb'#![\w/ ]+sh\s+exec [\w/.+-]+ "\$@"\s*')
"""A script that only starts a program says no more than a link would."""
_HEAD_BYTES = 512
_CLIENT = os.fsencode(os.path.dirname(os.path.realpath(econode.__file__)))
"""Functions need it in their containers."""


class _Folder(NamedTuple):
    """`stamps` is the sum of those of the `watched` names; None if a change might not show yet."""

    watched: list[bytes]
    stamps: int | None
    rules: IgnoreRules
    hidden: list[bytes]
    subfolders: list[bytes]


class OwnersFiles:
    """Surveys the system below `root`. Thread-safe."""

    def __init__(self, root: str = "") -> None:
        self._root = os.fsencode(root)
        self._secrets = Secrets(os.environ)
        self._lock = threading.Lock()
        self._folders: dict[bytes, _Folder] = {}
        self._packages: SystemPackages | None = None
        self.hidden: tuple[str, ...] = ()
        """The real paths that the last survey has found. None lies within another."""

    def survey(self) -> tuple[str, ...]:
        """Renew `hidden`. Blocks."""
        with self._lock:
            earlier, self._folders = self._folders, {}
            hidden = []
            waiting = [
                (self._root + x, IgnoreRules()) for x in (b"/usr", b"/etc", b"/bin", b"/sbin")
            ]
            waiting = [x for x in waiting if os.path.isdir(x[0]) and not os.path.islink(x[0])]
            while waiting:
                location, rules = waiting.pop()
                try:
                    folder = self._renew(location, rules, earlier.get(location))
                except FileNotFoundError:
                    continue
                except OSError, Error:  # what cannot be judged is not shown
                    hidden.append(location)
                    continue
                self._folders[location] = folder
                hidden += folder.hidden
                waiting += ((x, folder.rules) for x in folder.subfolders)
            self._packages = None  # they take much memory, and may change
            self.hidden = tuple(map(os.fsdecode, _merge(hidden)))
            return self.hidden

    def is_hidden(self, real_path: str) -> bool:
        return is_within(real_path, *self.hidden)

    def _load_packages(self) -> SystemPackages:
        self._packages = self._packages or SystemPackages(os.fsdecode(self._root) or "/")
        return self._packages

    def _renew(self, location: bytes, outer_rules: IgnoreRules, known: _Folder | None) -> _Folder:
        rules = outer_rules.enter(location)
        if known and (rules, sum_stamps(location, known.watched)) == (known.rules, known.stamps):
            return known
        began_ns = time.time_ns()
        folder = _Folder([b"."], None, rules, [], [])
        for entry in self._list_entries(location):
            try:
                self._add(folder, entry)
            except FileNotFoundError:
                continue
            except OSError:
                folder.hidden.append(entry.path)
        stamps = sum_stamps(location, folder.watched)
        with suppress(FileNotFoundError):
            statuses = (os.lstat(location + b"/" + name) for name in folder.watched)
            if all(is_settled(b"", status, began_ns) for status in statuses):
                return folder._replace(stamps=stamps)
        return folder

    def _list_entries(self, location: bytes) -> list[os.DirEntry[bytes]]:
        """Links need no verdict, since a container finds only a target that is shown."""
        with os.scandir(location) as listing:
            entries = [entry for entry in listing if not entry.is_symlink()]
        path = os.fsdecode(location.removeprefix(self._root))
        if not is_within(path, "/etc"):
            return entries
        shown = list_public_entries(os.fsdecode(self._root))
        paths = {entry: os.fsdecode(entry.path) for entry in entries}
        return [
            entry
            for entry, own in paths.items()
            if is_within(own, *shown) or any(is_within(other, own) for other in shown)
        ]

    def _add(self, folder: _Folder, entry: os.DirEntry[bytes]) -> None:
        location = entry.path
        path = location.removeprefix(self._root)
        if os.fsdecode(path) in HIDDEN_FOLDERS or location == _CLIENT:
            return
        is_folder = entry.is_dir()
        verdict = folder.rules.judge(location, is_folder)
        if verdict is IgnoreVerdict.IGNORED:
            folder.hidden.append(location)
            return
        if entry.name == IGNORE_FILE.encode():
            return
        if not (self._is_entered(path) if is_folder else self._is_examined(path)):
            return
        folder.watched.append(entry.name)
        status = entry.stat()
        if is_folder:
            is_named = verdict is not IgnoreVerdict.FORCED and self._has_private_name(location)
            is_shown = is_public(status) and not is_named
            (folder.subfolders if is_shown else folder.hidden).append(location)
        elif self._is_owners_file(location, status, verdict):
            folder.hidden.append(location)

    def _is_entered(self, path: bytes) -> bool:
        if path.endswith(b"/__pycache__"):  # `_merge` hides it with a module
            return False
        if _is_local(path) or path.startswith(b"/etc/"):
            return True
        packages = self._load_packages()
        # Without a package manager's record, the system's own scripts would count as the owner's.
        return packages.load() and (
            path in _OPENED_PACKAGED or not packages.owns(self._root + path)
        )

    def _is_examined(self, path: bytes) -> bool:
        """Libraries and whole applications have too many files to read more than their settings."""
        folder, name = os.path.split(path)
        if not (_is_local(path) or path.startswith(b"/etc/") or self._load_packages().load()):
            return False
        if folder.endswith(screening.PROGRAM_FOLDERS) or not self._is_of_program(path):
            return True
        if _SETTINGS.search(name) or screening.is_private_name(name):
            return True
        return b"-packages/" in path and self._load_packages().is_own_build(self._root + path)

    def _is_of_program(self, path: bytes) -> bool:
        """Whether a file is in a library, or in an application such as /usr/local/cuda."""
        if screening.is_in_library(path):
            return True
        if not (application := re.match(rb"/usr/local/[^/]+(?=/)", path)):
            return False
        has = (
            os.path.isdir(self._root + application[0] + x) for x in (b"/bin", b"/lib", b"/lib64")
        )
        return next(has) and any(has)

    def _has_private_name(self, location: bytes) -> bool:
        if is_within(os.path.realpath(sys.base_prefix), os.fsdecode(location)):
            return False  # guests' Python may be the node's, in a folder such as `.pyenv`
        name = os.path.basename(location)
        if judge_name(name) is Omission.VERSION_CONTROL or (name[:1] == b"." and is_key_file(name)):
            return True
        return screening.is_private_folder(location, self._load_packages())

    def _is_owners_file(
        self, location: bytes, status: os.stat_result, verdict: IgnoreVerdict
    ) -> bool:
        packages = self._load_packages()
        if not stat.S_ISREG(status.st_mode):
            return True
        if not is_public(status):
            return not packages.owns(location) or location.startswith(self._root + b"/etc/")
        if verdict is IgnoreVerdict.FORCED:
            return False
        with open(os.open(location, READ_FLAGS), "rb") as file:
            head = file.read(_HEAD_BYTES)
            is_compiled = screening.is_compiled(location, head)
            if is_compiled and packages.owns(location):  # hashing all of /usr/bin would take long
                return False
            if not is_compiled and self._is_script(location, head):
                is_packaged = packages.owns(location) or packages.is_unchanged(location, file)
                if not is_packaged:
                    return True
            return screening.Screen(packages, self._secrets).holds_secret(location, file)

    def _is_script(self, location: bytes, head: bytes) -> bool:
        """Whether a file is a script that belongs to no library, application or setting."""
        path = location.removeprefix(self._root)
        if path.startswith(b"/etc/") or self._is_of_program(path) or _STARTER.fullmatch(head):
            return False
        is_program = os.path.dirname(path).endswith(screening.PROGRAM_FOLDERS)
        return is_program or head.startswith(b"#!") or path.endswith(screening.SHELL_SCRIPTS)


def _is_local(path: bytes) -> bool:
    return (path + b"/").startswith(b"/usr/local/")


def _merge(hidden: list[bytes]) -> list[bytes]:
    """Add the byte code of hidden modules, and keep to `COVERS_MAX`."""
    caches = {os.path.dirname(x) + b"/__pycache__" for x in hidden if x.endswith(b".py")}
    paths = {*hidden, *(x for x in caches if os.path.isdir(x) and not os.path.islink(x))}
    while len(paths := {x for x in paths if paths.isdisjoint(list_parents(x))}) > COVERS_MAX:
        counts = Counter(parent for path in paths for parent in list_parents(path))
        # The deepest folder that holds a good part of them.
        crowded = (x for x in counts if counts[x] >= max(2, (len(paths) - COVERS_MAX) // 8))
        paths.add(max(crowded, key=lambda x: (x.count(b"/"), counts[x])))
    return sorted(paths)


OWNERS_FILES = OwnersFiles()
