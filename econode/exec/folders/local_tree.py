"""The project as it is on this machine now, addressed by paths that a seller may have chosen."""

import hashlib
import os
import unicodedata
from collections.abc import Container, Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from econode.exec.folders.project import Project
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.file_sets import DataStore
from econode.project.filtering import Omission, judge_name
from econode.project.open_files import find_open_for_writing
from econode.project.writing import PARTIAL_PREFIX

UNREADABLE = b"?"
"""The fingerprint of a path that cannot be read. No entry has it."""


def fingerprint(entry: ManifestEntry | None) -> bytes:
    """A digest of an entry's kind and content; empty if there is nothing."""
    if entry is None or entry.kind is EntryKind.DELETED:
        return b""
    return hashlib.sha256(bytes([entry.kind]) + entry.content).digest()


def digest_files(fingerprints: Mapping[bytes, bytes]) -> bytes:
    """One digest of several paths' fingerprints; empty if none of them exists."""
    present = sorted(item for item in fingerprints.items() if item[1])
    return hashlib.sha256(repr(present).encode()).digest() if present else b""


def fold_case(path: bytes) -> bytes:
    """One spelling for all the names that a file system such as macOS's takes for the same."""
    return os.fsencode(unicodedata.normalize("NFC", os.fsdecode(path)).casefold())


def to_path(location: bytes) -> Path:
    return Path(os.fsdecode(location))


def is_folder(location: bytes) -> bool:
    return os.path.isdir(location) and not os.path.islink(location)


def is_member(store: DataStore, path: bytes) -> bool:
    """Whether a file within a store is part of its value, unlike a `.gitkeep`."""
    name = os.path.basename(path)
    return bool(store.files) or not (_is_litter(name) or judge_name(name) is Omission.HIDDEN)


def _is_litter(name: bytes) -> bool:
    return judge_name(name) in (Omission.GENERATED, Omission.EDITOR)


class LocalTree:
    """Follows no link, except those of `links` that still lead to the target that was sent."""

    def __init__(self, project: Project, links: Mapping[bytes, bytes]) -> None:
        self.project = project
        self.links = {
            path: target
            for path, target in links.items()
            if os.path.realpath(project.prefix + path) == target
        }

    def locate(self, path: bytes) -> bytes:
        return self.links.get(path) or self.project.prefix + path

    def exists(self, path: bytes) -> bool:
        return os.path.lexists(self.locate(path))

    def has_spelling(self, path: bytes) -> bool:
        """Whether a path exists under exactly this name, on a file system that ignores case."""
        lineage = map(os.path.split, (path, *list_parents(path)))
        return self.exists(path) and all(x in os.listdir(self.locate(up)) for up, x in lineage)

    def is_linked(self, path: bytes) -> bool:
        return bool(self.links) and any(part in self.links for part in (path, *list_parents(path)))

    def is_behind_link(self, path: bytes) -> bool:
        return any(os.path.islink(self.locate(parent)) for parent in list_parents(path))

    def is_below_file(self, path: bytes) -> bool:
        nearest = next(filter(self.exists, list_parents(path)), None)
        return nearest is not None and not os.path.isdir(self.locate(nearest))

    def read(self, path: bytes) -> ManifestEntry | None:
        """What is at a path; None if it cannot be read. There is nothing behind a link."""
        if not self.exists(path) or self.is_behind_link(path):
            return ManifestEntry(path, EntryKind.DELETED)
        with suppress(OSError):
            return self.project.read_entry(path, self.locate(path))
        return None

    def read_fingerprint(self, path: bytes) -> bytes:
        entry = self.read(path)
        return UNREADABLE if entry is None else fingerprint(entry)

    def list_names(self, folder: bytes) -> list[bytes]:
        """The paths within a folder, without caches and editors' files. Raises OSError."""
        names = os.listdir(self.locate(folder))
        return [os.path.join(folder, name) for name in names if not _is_litter(name)]

    def list_members(self, store: DataStore) -> list[bytes]:
        """The existing files of a store. Raises OSError."""
        if self.is_behind_link(store.root):
            return []
        if store.files:
            return list(filter(self.exists, store.files))
        return [path for path in self._list_files(store.root) if is_member(store, path)]

    def _list_files(self, folder: bytes) -> list[bytes]:
        files = []
        waiting = [folder]
        while waiting:
            if is_folder(self.locate(path := waiting.pop())):
                waiting += self.list_names(path)
            elif path != folder:
                files.append(path)
        return files

    def digest_rest(self, store: DataStore, excepted: Container[bytes]) -> bytes:
        """A digest of a store's files, apart from the `excepted` ones."""
        rest = (path for path in self.list_members(store) if path not in excepted)
        return digest_files({path: self.read_fingerprint(path) for path in rest})

    def find_open(self, paths: Iterable[bytes]) -> set[bytes]:
        paths_by_location = {self.locate(path): path for path in paths}
        return {paths_by_location[found] for found in find_open_for_writing(paths_by_location)}

    def is_obstructed(self, entry: ManifestEntry, together: Container[bytes]) -> bool:
        """Whether something is in an entry's way, other than the paths that change `together`."""
        for parent in reversed(list_parents(entry.path)):
            if not self.exists(parent):
                return False
            if not is_folder(self.locate(parent)):
                return parent not in together
        if entry.kind in (EntryKind.FILE, EntryKind.LINK) and is_folder(self.locate(entry.path)):
            return any(path not in together for path in self._list_files(entry.path))
        return False

    @cached_property
    def ignores_case(self) -> bool:
        name = (PARTIAL_PREFIX + os.urandom(8).hex()).encode()
        os.mkdir(self.locate(name))
        try:
            return self.exists(name.upper())
        finally:
            os.rmdir(self.locate(name))
