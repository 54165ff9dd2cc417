"""Makes a write outlast a crash of the machine."""

import os
from pathlib import Path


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
