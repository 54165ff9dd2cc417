"""Copies of the user's shared files for the own machine, so that no call changes an original.

A shared file is one that the user passed to `Executor.share`, so that calls can read it. Sellers
get an uploaded copy; the own machine is the buyer's, which runs calls too.
"""

import os
import shutil
import threading
from pathlib import Path

from econode.errors import FunctionFailed


def read_stamp(path: Path) -> tuple[int, ...]:
    """Return numbers that change when a file is written or replaced. Raises OSError."""
    file_stat = path.stat()
    return file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns


class SharedCopy:
    """A read-only copy of the file `original`, made below `scratch` at its first use."""

    def __init__(self, original: Path, scratch: Path) -> None:
        self.original = original.resolve()
        self._path = scratch / os.urandom(8).hex() / original.name
        self.stamp = read_stamp(original)
        self._copy_stamp = tuple[int, ...]()
        self._lock = threading.Lock()

    def get(self) -> Path:
        """Return the copy's path. Raises FunctionFailed if the original has changed, or OSError."""
        with self._lock:
            if not self.is_intact():
                self._path.parent.mkdir(exist_ok=True)
                self._path.unlink(missing_ok=True)
                shutil.copyfile(self.original, self._path)
                if read_stamp(self.original) != self.stamp:  # sellers have the old content
                    detail = f"{self.original} has changed since it was shared; share it again"
                    raise FunctionFailed(detail)
                self._path.chmod(0o400)
                _, _, mtime_ns, _ = self.stamp
                os.utime(self._path, ns=(mtime_ns, mtime_ns))
                self._copy_stamp = read_stamp(self._path)
            return self._path

    def is_intact(self) -> bool:
        return self._path.exists() and read_stamp(self._path) == self._copy_stamp
