"""The files of one buyer's systems, each stored once under the name of its content.

Invariants:
- A file has its name only once all of its blocks were verified.
- Syncing each file would take too long. So a mark is on the disk while any is unsynced, and after
  a restart the files that are newer than the mark are verified again.
"""

import os
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path

from econode.exec.folders.chunking import READ_FLAGS
from econode.exec.formats.container_paths import is_system_path, is_within
from econode.exec.formats.manifest import KEY_BYTES, ManifestEntry, count_bytes, make_key
from econode.exec.formats.system_messages import BLOCK_BYTES
from econode.machine.syncing import sync_path
from identity.errors import InvalidSchema
from node.exec.system.listing import name_content
from node.sandbox import folders
from node.sandbox.confinement import call_libc
from node.sandbox.containers.layout import PUBLIC_STATE
from node.sandbox.containers.owners_files import OWNERS_FILES

DISK_BLOCK_BYTES = 4_096
_CLOCK_STEP_NS = 2 * 10**9


def count_disk_bytes(size: int) -> int:
    return -(-size // DISK_BLOCK_BYTES) * DISK_BLOCK_BYTES


class Contents:
    """Not thread-safe, except `locate`, `has` and `total_bytes`. Methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self._files = folder / "files"
        self._drafts = folder / "drafts"
        self._mark = folder / "unsynced"
        self._sizes: dict[str, int] = {}
        self._blocks: dict[str, set[int]] = {}
        """The blocks that each draft has."""
        self._is_marked = False
        self.total_bytes = 0

    def load(self) -> int | None:
        """Returns the time since which writes may have been lost; None if there is none."""
        for folder in (self._files, self._drafts):
            folder.mkdir(parents=True, exist_ok=True)
        folders.empty(self._drafts)
        self._is_marked = self._mark.exists()
        unsynced_ns = self._mark.stat().st_mtime_ns - _CLOCK_STEP_NS if self._is_marked else None
        for file in list(os.scandir(self._files)):
            status = file.stat()
            is_suspect = unsynced_ns is not None and status.st_ctime_ns >= unsynced_ns
            if is_suspect and name_content(_hash_file(file.path)) != file.name:
                os.unlink(file.path)
            else:
                self._note_size(file.name, status.st_size)
        return unsynced_ns

    def locate(self, entry: ManifestEntry) -> str:
        return f"{self._files}/{name_content(entry.content)}"

    def has(self, entry: ManifestEntry) -> bool:
        name = name_content(entry.content)
        return name in self._sizes and name not in self._blocks

    def confirm(self, entry: ManifestEntry) -> bool:
        """Like `has`, but look at the disk, where the file may have been deleted."""
        if self.has(entry) and not os.path.exists(self.locate(entry)):
            self._forget(name_content(entry.content))
        return self.has(entry)

    def put_block(self, entry: ManifestEntry, number: int, data: bytes) -> bool:
        """Returns whether the file is whole now. Raises InvalidSchema for another block."""
        if self.has(entry):
            return True
        size = count_bytes(entry.content)
        key = entry.content[number * KEY_BYTES : (number + 1) * KEY_BYTES]
        if make_key(data) != key or len(data) != min(BLOCK_BYTES, size - number * BLOCK_BYTES):
            raise InvalidSchema(f"a block of {entry.path[:80]!r} is not the one that is listed")
        self.mark_unsynced()
        name = name_content(entry.content)
        blocks = self._blocks.setdefault(name, set())
        self._note_size(name, size)
        draft = f"{self._drafts}/{name}"
        descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            if os.pwrite(descriptor, data, number * BLOCK_BYTES) != len(data):
                raise OSError(0, "its disk is full")
        finally:
            os.close(descriptor)
        blocks.add(number)
        if len(blocks) * KEY_BYTES < len(entry.content):
            return False
        os.rename(draft, self.locate(entry))
        del self._blocks[name]
        return True

    def count_needed_bytes(self, entry: ManifestEntry) -> int:
        """The room that a file will take. A draft has reserved all of it."""
        is_counted = name_content(entry.content) in self._sizes
        return 0 if is_counted else count_disk_bytes(count_bytes(entry.content))

    def copy_own(self, entry: ManifestEntry, path: str) -> bool:
        """Take a file from this machine's system, if containers see the same one at `path`."""
        if (descriptor := _open_shown(path, count_bytes(entry.content))) is None:
            return False
        name = name_content(entry.content)
        is_arriving = name in self._blocks
        with open(descriptor, "rb") as file, suppress(InvalidSchema):
            for number, block in enumerate(iter(partial(file.read, BLOCK_BYTES), b"")):
                if self.put_block(entry, number, block):
                    return True
        if not is_arriving:
            self._remove(name)
        return False

    def keep_only(self, names: Collection[str]) -> None:
        for name in self._sizes.keys() - names:
            self._remove(name)

    def mark_unsynced(self) -> None:
        if not self._is_marked:
            self._mark.touch()
            sync_path(self._mark.parent)
            self._is_marked = True

    def sync(self) -> None:
        """Make all that was stored survive a loss of power."""
        if self._is_marked:
            with self._mark.open("rb") as file:
                call_libc("write to its disk", "syncfs", file.fileno())
            self._mark.unlink()
            self._is_marked = False

    def _note_size(self, name: str, size: int) -> None:
        if name not in self._sizes:
            self._sizes[name] = count_disk_bytes(size)
            self.total_bytes += self._sizes[name]

    def _forget(self, name: str) -> None:
        self.total_bytes -= self._sizes.pop(name, 0)
        self._blocks.pop(name, None)

    def _remove(self, name: str) -> None:
        self._forget(name)
        for folder in (self._files, self._drafts):
            (folder / name).unlink(missing_ok=True)


def _hash_file(path: str) -> bytes:
    with open(path, "rb") as file:
        blocks: Iterator[bytes] = iter(partial(file.read, BLOCK_BYTES), b"")
        return b"".join(map(make_key, blocks))


def _is_shown(path: str) -> bool:
    return is_system_path(path) or is_within(path, *PUBLIC_STATE)


@lru_cache(64)
def _find_shown_folder(folder: str) -> str:
    """The real path of a folder that every container can list; empty for any other."""
    if folder != os.path.normpath(folder) or not _is_shown(folder):
        return ""
    if not _is_shown(real := os.path.realpath(folder)):
        return ""
    modes = (path.stat().st_mode for path in (Path(real), *Path(real).parents))
    return real if all(mode & stat.S_IXOTH for mode in modes) else ""


def _open_shown(path: str, size: int) -> int | None:
    """Open a file of this size, unless that would tell a buyer what its containers cannot see."""
    folder, name = os.path.split(path)
    with suppress(OSError):
        if (real := _find_shown_folder(folder)) and not OWNERS_FILES.is_hidden(f"{real}/{name}"):
            status = os.lstat(f"{real}/{name}")
            is_public = stat.S_ISREG(status.st_mode) and status.st_mode & stat.S_IROTH
            if is_public and status.st_size == size:
                return os.open(f"{real}/{name}", READ_FLAGS)
    return None
