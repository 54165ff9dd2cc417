"""Lays an image's layers over each other, by the rules of the OCI image specification.

The tree exists only in memory, so no link can lead a write anywhere. Each file's content is stored
under a number. Owners, setuid bits, extended attributes, devices and named pipes are dropped.
"""

import os
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from econode.exec.folders.chunking import cut_stream
from econode.exec.formats.manifest import (
    DEPTH_MAX,
    EntryKind,
    ManifestEntry,
    is_valid_path,
    make_key,
)
from econode.exec.formats.system_messages import BLOCK_BYTES
from econode.exec.images.unpacking import Archive, BadImage, Budget, explain_damage

NO_CONTENT = -1
_WHITEOUT = b".wh."
_OPAQUE = b".wh..wh..opq"
_LINKS_MAX = 40
_STEPS_MAX = 4 * DEPTH_MAX
_TARGET_BYTES_MAX = 4_095
_SECONDS_MAX = 1 << 33


@dataclass(slots=True)
class _Node:
    """`layer` is the last one that has written this node, or one below it."""

    kind: EntryKind
    layer: int
    content: bytes = b""
    mode: int = 0
    modified_ns: int = 0
    number: int = NO_CONTENT
    children: dict[bytes, "_Node"] = field(default_factory=dict)
    cleared_in: int = -1
    """The last layer that has hidden this folder's lower content."""


class Flattener:
    """Writes the files' contents into `folder`. Methods raise BadImage or OSError."""

    def __init__(self, folder: Path, budget: Budget) -> None:
        self._folder = folder
        self._budget = budget
        self._root = _Node(EntryKind.FOLDER, 0)
        self._layer = 0
        self._files_written = 0
        self.block_recipes: list[bytes] = []
        """For each content's number, its recipe in the blocks of a listing."""

    def add_layer(self, archive: Archive) -> None:
        self._layer += 1
        with explain_damage():
            for member, content in archive.list_members():
                self._add_member(member, content)

    def _add_member(self, member: tarfile.TarInfo, content: IO[bytes] | None) -> None:
        if not (names := _split(member.name)):
            return
        name = names.pop()
        folder = self._find_folder(names)
        if name == _OPAQUE:
            self._hide_lower(folder)
        elif name.startswith(_WHITEOUT):
            self._hide_child(folder, name.removeprefix(_WHITEOUT))
        elif member.isdir():
            if name not in folder.children or folder.children[name].kind is not EntryKind.FOLDER:
                folder.children[name] = _Node(EntryKind.FOLDER, self._layer)
            folder.children[name].layer = self._layer
        elif member.issym():
            target = _encode(member.linkname)
            if not 0 < len(target) <= _TARGET_BYTES_MAX or b"\0" in target:
                raise BadImage(f"its link {member.name[:80]!r} has no valid target")
            folder.children[name] = _Node(EntryKind.LINK, self._layer, target)
        elif member.islnk():
            folder.children[name] = self._copy_linked(member)
        elif content is not None:
            folder.children[name] = self._store(member, content)
        else:
            folder.children.pop(name, None)

    def _find_folder(self, names: list[bytes]) -> _Node:
        """Follow links as a container would, and make the folders that are missing."""
        lineage = [self._root]
        waiting = names[::-1]
        links = 0
        while waiting:
            name = waiting.pop()
            node = lineage[-1].children.get(name)
            if name == b"..":
                del lineage[max(1, len(lineage) - 1) :]
            elif node is not None and node.kind is EntryKind.LINK:
                links += 1
                waiting += [x for x in node.content.split(b"/")[::-1] if x not in (b"", b".")]
                if node.content.startswith(b"/"):
                    del lineage[1:]
            else:
                if node is None or node.kind is not EntryKind.FOLDER:
                    self._budget.add(0, entries=1)
                    node = lineage[-1].children[name] = _Node(EntryKind.FOLDER, self._layer)
                node.layer = self._layer
                lineage.append(node)
            if links > _LINKS_MAX or len(waiting) > _STEPS_MAX or len(lineage) > DEPTH_MAX:
                raise BadImage(f"the links on the way to {b'/'.join(names)[:80]!r} have no end")
        return lineage[-1]

    def _hide_lower(self, folder: _Node) -> None:
        if folder.cleared_in != self._layer:
            folder.cleared_in = self._layer
            for name in list(folder.children):
                self._hide_child(folder, name)

    def _hide_child(self, folder: _Node, name: bytes) -> None:
        """A whiteout hides only what lower layers have written, wherever it stands in its own."""
        if (child := folder.children.get(name)) is None:
            return
        if child.layer < self._layer:
            del folder.children[name]
        else:
            self._hide_lower(child)

    def _copy_linked(self, member: tarfile.TarInfo) -> _Node:
        *names, name = _split(member.linkname) or [b""]
        node = self._find_folder(names).children.get(name)
        if node is None or node.kind is EntryKind.FOLDER:
            raise BadImage(f"its hard link {member.name[:80]!r} leads to no file of the image")
        return _Node(node.kind, self._layer, node.content, node.mode, node.modified_ns, node.number)

    def _store(self, member: tarfile.TarInfo, content: IO[bytes]) -> _Node:
        seconds = member.mtime if 0 <= member.mtime < _SECONDS_MAX else 0
        node = _Node(
            EntryKind.FILE, self._layer, b"", member.mode & 0o777, int(seconds * 10**6) * 1_000
        )
        if member.size:
            node.number = self._files_written
            self._files_written += 1
            keys, block_keys, rest = [], [], bytearray()
            with open(f"{self._folder}/{node.number}", "wb") as file:
                for chunk in cut_stream(content.read, member.size):
                    keys.append(make_key(chunk))
                    rest += chunk
                    while len(rest) > BLOCK_BYTES:
                        file.write(block := bytes(rest[:BLOCK_BYTES]))
                        block_keys.append(make_key(block))
                        del rest[:BLOCK_BYTES]
                file.write(rest)
            block_keys.append(keys[0] if len(keys) == 1 else make_key(bytes(rest)))
            self.block_recipes.append(b"".join(block_keys))
            node.content = b"".join(keys)
        return node

    def finish(self) -> list[tuple[ManifestEntry, int]]:
        """Each entry with the number of its content. Deletes the contents that are hidden."""
        found = list(_list_entries(self._root, b""))
        for number in set(range(self._files_written)) - {number for _, number in found}:
            os.unlink(self._folder / str(number))
        return found


def _list_entries(folder: _Node, prefix: bytes) -> Iterator[tuple[ManifestEntry, int]]:
    """A manifest has no hard links. BusyBox has hundreds, so in one folder they turn symbolic."""
    first_names: dict[int, bytes] = {}
    for name, node in folder.children.items():
        path = prefix + name
        if not is_valid_path(path):
            raise BadImage(f"its path {path[:80]!r} is too long")
        if node.number != NO_CONTENT and first_names.setdefault(node.number, name) != name:
            yield ManifestEntry(path, EntryKind.LINK, first_names[node.number]), NO_CONTENT
            continue
        yield ManifestEntry(path, node.kind, node.content, node.mode, node.modified_ns), node.number
        yield from _list_entries(node, path + b"/")


def _encode(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _split(path: str) -> list[bytes]:
    names = [name for name in _encode(path).split(b"/") if name not in (b"", b".")]
    if names and not is_valid_path(b"/".join(names)):
        raise BadImage(f"its path {path[:80]!r} is too long, or leads out of the image")
    return names
