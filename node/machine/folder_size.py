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
    is_whole = True
    end = time.monotonic() + seconds
    while folders:
        try:
            with suppress(FileNotFoundError), os.scandir(folders.pop()) as entries:
                for entry in entries:
                    if time.monotonic() >= end:
                        return _BLOCK_BYTES * sum(blocks.values()), False
                    with suppress(FileNotFoundError):  # a running node deletes files
                        found = entry.stat(follow_symlinks=False)
                        blocks[found.st_dev, found.st_ino] = found.st_blocks
                    if entry.is_dir(follow_symlinks=False):
                        folders.append(entry.path)
        except OSError:
            is_whole = False
    return _BLOCK_BYTES * sum(blocks.values()), is_whole
