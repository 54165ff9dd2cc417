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
