"""Finds the files that a call in a sandbox has written, so that they reach the buyer.

A call is one run of a buyer's function. The files whose paths its result holds are attached, and
travel separately. Other files that it wrote are "left", and travel inside the reply.
"""

import fcntl
import gc
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from econode.formats.file_list import FILES_MAX
from econode.runtime.function_call import SHARED_FOLDER, Attachments
from econode.runtime.sandbox import SANDBOX

LEFT_BYTES_MAX, LEFT_FILES_MAX = 8 << 20, 1_024
"""Limits on the files that a call wrote and did not return, which are sent inside its reply."""

Stamp = tuple[int, ...]
"""A file's inode, size and modification time; empty for a folder."""
_FOLDER: Stamp = ()
_IGNORED = frozenset({SHARED_FOLDER, "__pycache__"})
_DESCRIPTORS_MAX = 256
_LEFT_OPEN: dict[int, bool] = {}
"""By inode, whether an earlier call changed the file. Kept while one is open for writing."""


class WorkingFolder:
    """Tracks a call's changes to its folder, which may hold the buyer's files. Create it first."""

    def __init__(self) -> None:
        self.path = Path.cwd()
        self._snapshot = {} if SANDBOX.list_touched else dict(_scan(self.path))

    @cached_property
    def _stamps(self) -> tuple[dict[str, Stamp], dict[str, Stamp]]:
        """The entries that may have changed: before the call, and now."""
        if SANDBOX.list_touched is None:
            return self._snapshot, dict(_scan(self.path))
        before: dict[str, Stamp] = {}
        now: dict[str, Stamp] = {}
        for name, stamp in sorted(SANDBOX.list_touched().items()):
            if not _IGNORED.isdisjoint(name.split("/")):
                continue
            if stamp is not None:
                before[name if stamp else f"{name}/"] = tuple(stamp)
            with suppress(FileNotFoundError, NotADirectoryError):
                status = os.lstat(self.path / name)
                if stat.S_ISREG(status.st_mode):
                    now[name] = make_stamp(status)
                elif stat.S_ISDIR(status.st_mode) and f"{name}/" not in now:
                    now[f"{name}/"] = _FOLDER
                    now.update(_scan(self.path, f"{name}/"))
        return before, now

    def is_written(self, path: str) -> bool:
        """Whether the file at this absolute path is new or changed."""
        name = os.path.relpath(path, self.path)
        before, now = self._stamps
        return before.get(name) != now.get(name)

    def invalidate(self) -> None:
        vars(self).pop("_stamps", None)

    def list_changes(self) -> tuple[list[str], list[str]]:
        """Return the names of new or changed files and empty folders, and the names of removed
        entries. A folder's name ends with a slash."""
        before, now = self._stamps
        written = {name for name, stamp in now.items() if before.get(name) != stamp}
        written -= {f"{os.path.dirname(name.rstrip('/'))}/" for name in written}
        return sorted(written), sorted(before.keys() - now.keys())

    def list_read(self) -> list[str]:
        """The buyer's files that the call has opened, and left as they were."""
        before, now = self._stamps
        unchanged = (name for name, stamp in before.items() if stamp and now.get(name) == stamp)
        return list(unchanged) if SANDBOX.list_touched else []

    def detect_open_writes(self) -> bool:
        """Whether a file stays open for writing. Later calls' writes to it would be lost."""
        before, now = self._stamps
        inodes = {stamp[0]: before.get(name) != stamp for name, stamp in now.items() if stamp}
        inodes |= _LEFT_OPEN
        _LEFT_OPEN.clear()
        if not (inodes and self._has_writable_descriptor(inodes)):
            return False
        gc.collect()
        self.invalidate()  # closing a file may have changed it
        if self._has_writable_descriptor(inodes):
            _LEFT_OPEN.update(inodes)
        return bool(_LEFT_OPEN)

    def _has_writable_descriptor(self, changed_by_inode: dict[int, bool]) -> bool:
        device = self.path.stat().st_dev
        for descriptor in range(_DESCRIPTORS_MAX):
            try:
                status = os.fstat(descriptor)
            except OSError:
                continue
            if status.st_dev == device and status.st_ino in changed_by_inode:
                access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
                # SQLite opens a database for writing even if it only reads.
                if access == os.O_WRONLY or (access and changed_by_inode[status.st_ino]):
                    return True
        return False

    def read_unreturned(self, written: list[str], attach: Attachments) -> dict[str, bytes | None]:
        """Read the written files and folders that the result does not name.

        Returns their contents by name. Files beyond `LEFT_BYTES_MAX` or `LEFT_FILES_MAX` are
        attached to the result instead. If an entry cannot be attached either, its content is None,
        and no further entries are read.
        """
        contents = dict[str, bytes | None]()
        bytes_left = LEFT_BYTES_MAX
        returned = set(attach.files)
        for name in written:
            if Path(name) in returned:
                continue
            path = self.path / name
            is_folder = name.endswith("/")
            size = 0 if is_folder else path.stat().st_size
            if size <= bytes_left and len(contents) < LEFT_FILES_MAX:
                bytes_left -= size
                contents[name] = b"" if is_folder else path.read_bytes()
            elif is_folder or len(attach.files) == FILES_MAX:
                return contents | {name: None}
            else:
                attach(path)
        return contents


def list_files(folder: Path) -> list[Path]:
    """List the regular files below a call's folder, as relative paths. The files that the buyer
    shares between calls (`SHARED_FOLDER`) are left out."""
    return sorted(Path(name) for name, stamp in _scan(folder) if stamp != _FOLDER)


def _scan(folder: Path, subfolder: str = "") -> Iterator[tuple[str, Stamp]]:
    waiting = [subfolder]
    while waiting:
        parent = waiting.pop()
        with os.scandir(folder / parent) as entries:
            for entry in entries:
                if entry.name in _IGNORED:
                    continue
                if entry.is_dir(follow_symlinks=False):
                    waiting.append(f"{parent}{entry.name}/")
                    yield waiting[-1], _FOLDER
                elif entry.is_file(follow_symlinks=False):
                    yield parent + entry.name, make_stamp(entry.stat())


def make_stamp(status: os.stat_result) -> Stamp:
    if stat.S_ISDIR(status.st_mode):
        return _FOLDER
    return status.st_ino, status.st_size, status.st_mtime_ns
