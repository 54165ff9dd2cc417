"""Writes files atomically, and reads them with a size limit."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from econode.machine.syncing import sync_path as sync_path
from node.problem import Problem

PRIVATE_MODE = 0o600
PUBLIC_MODE = 0o644


def read_bounded(path: Path, size_max: int) -> bytes:
    """The file's content. Raises Problem when it is larger than `size_max` bytes, and OSError."""
    with path.open("rb") as file:
        data = file.read(size_max + 1)
    if len(data) > size_max:
        raise Problem(
            "too-large", f"the file is too large: more than {size_max} bytes", where=str(path)
        )
    return data


def write_atomic(path: Path, data: bytes, *, mode: int = PUBLIC_MODE) -> None:
    """Put `data` at `path`: after a crash the old content is there, or the new, never a part."""
    with open_atomic(path, mode=mode) as file:
        file.write(data)


@contextlib.contextmanager
def open_atomic(path: Path, *, mode: int = PUBLIC_MODE) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` if the block succeeds; else nothing changes.

    Only one process at a time may write in a folder, which the lock of the node's home ensures. The
    temporary name is fixed, so that the next write cleans up a file left by a crash.
    """
    temporary = path.with_name(f".{path.name}.econode-new")
    temporary.unlink(missing_ok=True)  # left by a crash; created afresh so that `mode` applies
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, mode)
    try:
        with open(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)  # it still exists only if something failed
    sync_path(path.parent)
