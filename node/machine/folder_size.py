"""Measures a folder's use of the disk within a time limit."""

import os
import time
from contextlib import suppress
from pathlib import Path

_BLOCK_BYTES = 512


def measure_folder(path: Path, seconds: float) -> tuple[int, bool]:
    """Return the folder's disk usage in bytes, and whether all files were counted in `seconds`.

    Hard links count once.
    """
    blocks: dict[tuple[int, int], int] = {}
    folders = [str(path)]
    is_complete = True
    deadline = time.monotonic() + seconds
    while folders:
        try:
            with suppress(FileNotFoundError), os.scandir(folders.pop()) as entries:
                for entry in entries:
                    if time.monotonic() >= deadline:
                        return _BLOCK_BYTES * sum(blocks.values()), False
                    with suppress(FileNotFoundError):  # a running node deletes files
                        status = entry.stat(follow_symlinks=False)
                        blocks[status.st_dev, status.st_ino] = status.st_blocks
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
        except OSError:
            is_complete = False
    return _BLOCK_BYTES * sum(blocks.values()), is_complete
