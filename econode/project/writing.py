"""Puts a seller's files in place, and keeps what they replace for a week in the user's cache."""

import errno
import os
import shutil
import time
from contextlib import suppress
from pathlib import Path

from econode.machine.cache_folder import find_cache

RETENTION_SECONDS = 7 * 86_400
PARTIAL_PREFIX = ".econode-partial-"
_NO_HARD_LINK_ERRNOS = (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS)


class ReplacedFiles:
    """The backups of one command or Executor, in a dated folder and below their absolute paths."""

    def __init__(self) -> None:
        self._root = find_cache() / "replaced"
        self._folder = self._root / f"{time.strftime('%Y-%m-%d-%H%M%S')}-{os.urandom(3).hex()}"
        with suppress(OSError):
            for backup in self._root.iterdir():
                if backup.stat().st_mtime < time.time() - RETENTION_SECONDS:
                    shutil.rmtree(backup, ignore_errors=True)

    def back_up(self, path: Path, *, stays: bool = False) -> Path:
        """Keep a file's present version, and return where. Raises OSError.

        Unless the file `stays`, it is about to be replaced or deleted, so a hard link will do.
        """
        if not self._root.is_absolute():
            raise OSError("there is no folder for its backup; set ECONODE_CACHE")
        self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
        relative = path.relative_to(path.anchor)
        copy = self._folder / relative
        if copy.exists() or any(map(Path.is_file, copy.parents)):
            copy = self._folder / str(time.time_ns()) / relative
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.stat().st_nlink == 1 and not stays:  # else its other name could change the backup
            with suppress(OSError):  # the cache is on another disk
                os.link(path, copy)
        if not copy.exists():
            shutil.copy2(path, copy)
        os.utime(self._folder)
        return copy


def make_partial_path(path: Path) -> Path:
    """A free name beside `path`, under which its next version can be written."""
    return path.with_name(PARTIAL_PREFIX + os.urandom(8).hex())


def move_file(source: Path, target: Path, *, replaces: bool = True) -> None:
    """Move a file atomically, also to another disk. Raises OSError.

    Unless it `replaces` a file, the name `target` must be free.
    """
    try:
        _rename(source, target, replaces)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        copy = make_partial_path(target)
        try:
            shutil.copy2(source, copy)
            _rename(copy, target, replaces)
        finally:
            copy.unlink(missing_ok=True)
        source.unlink()


def _rename(source: Path, target: Path, replaces: bool) -> None:
    if replaces:
        source.replace(target)
        return
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno not in _NO_HARD_LINK_ERRNOS:
            raise
        target.touch(exist_ok=False)  # this file system has no links: claim the name first
        source.replace(target)
    else:
        source.unlink()
