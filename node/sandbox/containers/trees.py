"""Hostile, read-only trees of files that a container shows: an image, or a part of a system."""

import os
import stat
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Protocol

from econode.exec.formats.manifest import EntryKind, ManifestEntry

TOP = -1
"""Stands for a listed tree's own folder, where others have the index of their entry."""
_KINDS = {
    stat.S_IFDIR: EntryKind.FOLDER,
    stat.S_IFREG: EntryKind.FILE,
    stat.S_IFLNK: EntryKind.LINK,
}


class Tree(Protocol):
    """Paths begin with a slash, and the empty one is the top. They may lead through no link."""

    def list_names(self, folder: str) -> Iterable[str]: ...

    def find_kind(self, path: str) -> EntryKind | None: ...

    def read_link(self, path: str) -> str: ...


class DiskTree:
    """Methods raise OSError."""

    def __init__(self, top: Path) -> None:
        self._top = str(top)

    def list_names(self, folder: str) -> Iterable[str]:
        return os.listdir(self._top + folder)

    def find_kind(self, path: str) -> EntryKind | None:
        try:
            return _KINDS.get(stat.S_IFMT(os.lstat(self._top + path).st_mode))
        except FileNotFoundError:
            return None

    def read_link(self, path: str) -> str:
        return os.readlink(self._top + path)


class ListedTree:
    """The tree of a decoded manifest. Raises ValueError if that lacks the folder of an entry."""

    def __init__(self, entries: Sequence[ManifestEntry]) -> None:
        self.entries = entries
        self.children: dict[int, dict[bytes, int]] = {TOP: {}}
        """For each folder, the indexes of its entries by their names."""
        by_path = {b"": self.children[TOP]}
        for index, entry in enumerate(entries):
            folder, _, name = entry.path.rpartition(b"/")
            if folder not in by_path or entry.kind is EntryKind.DELETED:
                raise ValueError(f"{entry.path[:80]!r} is in no listed folder")
            by_path[folder][name] = index
            if entry.kind is EntryKind.FOLDER:
                by_path[entry.path] = self.children[index] = {}

    def find_index(self, path: bytes) -> int | None:
        index: int | None = TOP
        for name in filter(None, path.split(b"/")):
            index = None if index is None else self.children.get(index, {}).get(name)
        return index

    def list_names(self, folder: str) -> Iterable[str]:
        index = self.find_index(os.fsencode(folder))
        return map(os.fsdecode, () if index is None else self.children.get(index, ()))

    def find_kind(self, path: str) -> EntryKind | None:
        if (index := self.find_index(os.fsencode(path))) is None:
            return None
        return EntryKind.FOLDER if index == TOP else self.entries[index].kind

    def read_link(self, path: str) -> str:
        index = self.find_index(os.fsencode(path))
        assert index is not None
        return os.fsdecode(self.entries[index].content)


def has_mount_point(tree: Tree, path: str, is_folder: bool) -> bool:
    """Whether a tree has a folder or a regular file at a path, behind no link."""
    names = path.split("/")
    for depth in range(2, len(names) + 1):
        expected = EntryKind.FOLDER if is_folder or depth < len(names) else EntryKind.FILE
        if tree.find_kind("/".join(names[:depth])) is not expected:
            return False
    return True
