"""Measures, removes and copies from folders whose content is untrusted, such as a sandbox's.

Nothing here follows a symbolic link or recurses, so neither links nor deep nesting can harm the
node.
"""

import os
import shutil
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from secrets import token_hex

FREE_BYTES_MIN = 1 << 30
"""A run or a build that brings the disk's free space below this is ended."""
_FREE_FILES_MIN = 50_000
_BLOCK_BYTES = 4_096
_LEEWAY = 16
"""If a disk already has less than FREE_BYTES_MIN free, a run may still use 1/_LEEWAY of its free
space.
"""


class Unmeasurable(Exception):
    """Raised for folders with too many entries, or with subfolders that cannot be read."""


class Unreadable(Unmeasurable):
    """Raised for a subfolder whose rights keep this user out."""


class Reserve:
    """Watches a disk's free space, of which a minimum must remain for the node.

    This also catches files that `measure` cannot see.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        free_bytes, free_files = self._read_free()
        self._initial_free_bytes = free_bytes
        self._free_bytes_min = min(FREE_BYTES_MIN, free_bytes - free_bytes // _LEEWAY)
        self._free_files_min = min(_FREE_FILES_MIN, free_files - free_files // _LEEWAY)

    def _read_free(self) -> tuple[int, int]:
        disk = os.statvfs(self._path)
        return disk.f_bavail * disk.f_frsize, disk.f_favail

    def measure_loss(self) -> int:
        """The bytes of free space that the disk has lost, to any process, since `__init__`."""
        free_bytes, _ = self._read_free()
        return self._initial_free_bytes - free_bytes

    def is_touched(self, more_bytes: int = 0) -> bool:
        """Whether too little space or too few inodes remain after writing `more_bytes`."""
        free_bytes, free_files = self._read_free()
        return free_bytes - more_bytes < self._free_bytes_min or free_files < self._free_files_min


def measure(
    folders: Iterable[Path],
    entries_max: int,
    is_exempt: Callable[[os.stat_result], bool] = lambda _: False,
) -> int:
    """Return the bytes below these folders. Sparse files count with their full size, and each entry
    counts as one further block.

    Entries for which `is_exempt` is true do not count. Entries may be added or removed meanwhile.
    Raises Unmeasurable.
    """
    pending = list(map(str, folders))
    size = 0
    entries = 0
    try:
        while pending:
            with suppress(FileNotFoundError), os.scandir(pending.pop()) as listing:
                for entry in listing:
                    if is_folder := entry.is_dir(follow_symlinks=False):
                        pending.append(entry.path)
                    with suppress(FileNotFoundError):
                        if is_exempt(status := entry.stat(follow_symlinks=False)):
                            continue
                        size += _BLOCK_BYTES + (0 if is_folder else status.st_size)
                    if (entries := entries + 1) > entries_max:
                        raise Unmeasurable(f"more than {entries_max} files")
    except OSError as error:
        kind = Unreadable if isinstance(error, PermissionError) else Unmeasurable
        raise kind(f"a folder that cannot be read ({error.strerror})") from None
    return size


def empty(folder: Path) -> None:
    """Remove all that is in `folder`, which nothing else may change meanwhile. Inner folders are
    first moved to the top, so no path grows long. Raises OSError."""
    pending = [folder]
    while pending:
        current = pending.pop()
        for name in os.listdir(current):
            path = current / name
            if not stat.S_ISDIR(path.lstat().st_mode):
                path.unlink(missing_ok=True)
                continue
            if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
                path.chmod(0o700)
            pending.append(path.rename(folder / token_hex(8)))
        if current != folder:
            current.rmdir()


def remove(folder: Path) -> None:
    """Remove `folder`. Anything that cannot be removed is left for the node's next start."""
    with suppress(OSError):
        empty(folder)
        folder.rmdir()


def open_regular(folder: Path, parts: list[str]) -> int:
    """Open the regular file at `parts` below `folder` for reading. Raises OSError."""
    if {"", ".", ".."}.intersection(parts):
        raise OSError(0, "it is not below the working folder")
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for part in parts:
            parent = descriptor
            descriptor = os.open(part, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
            os.close(parent)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise OSError(0, "it is not a regular file")
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def link(source: Path, target: Path) -> None:
    """Hard-link `source` as `target`, or copy it if that fails. Raises OSError.

    Both become readable for a container's user, so the folders above them must be private.
    """
    target.parent.mkdir(exist_ok=True)
    try:
        os.link(source, target)
    except OSError:
        shutil.copyfile(source, target)
    if os.geteuid() == 0:
        target.parent.chmod(0o755)
        target.chmod(0o644)
