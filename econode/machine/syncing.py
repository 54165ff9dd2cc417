"""Writes files atomically, and makes a write outlast a crash of the machine."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import BinaryIO

TEMPORARY_SUFFIX = ".econode-new"


def write_atomic(
    path: Path, data: bytes, *, mode: int = 0o644, syncs: bool = True, is_shared: bool = False
) -> None:
    """Put `data` at `path`, whole or not at all. The options are those of `open_atomic`."""
    with open_atomic(path, mode=mode, syncs=syncs, is_shared=is_shared) as file:
        file.write(data)


@contextmanager
def open_atomic(
    path: Path, *, mode: int = 0o644, syncs: bool = True, is_shared: bool = False
) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path` if the block succeeds; else nothing changes.

    If it `syncs`, a crash of the machine leaves the old content or the new, never a part.

    The temporary name is fixed, so that the next write cleans up a file left by a crash. That needs
    a lock, such as that of the node's home. A path that `is_shared` has none, and so its writers
    take random names.
    """
    name = os.urandom(8).hex() if is_shared else path.name
    temporary = path.with_name(f".{name}{TEMPORARY_SUFFIX}")
    temporary.unlink(missing_ok=True)  # left by a crash; created afresh so that `mode` applies
    try:
        with open(temporary, "xb", opener=partial(os.open, mode=mode)) as file:
            yield file
            if syncs:
                file.flush()
                os.fsync(file.fileno())
        os.replace(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)  # it still exists only if something failed
    if syncs:
        sync_path(path.parent)


def sync_path(path: Path | str) -> None:
    """Flush a file's content, or a folder's entries, to the disk (fsync)."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def begin_sync(descriptor: int, offset: int, size: int = 0) -> None:
    """Have the disk start on bytes that were just written, so that the final sync is short.

    A `size` of 0 reaches to the file's end.
    """
    if hasattr(os, "posix_fadvise"):
        # This advice makes Linux start writing the pages. Those being written stay cached.
        os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_DONTNEED)
