"""Keeps the files that sellers' calls replace or delete for a week, in the user's cache folder."""

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path

from econode.machine.cache_folder import find_cache

RETENTION_SECONDS = 7 * 86_400


class ReplacedFiles:
    """The backups of one Executor. They lie in one dated folder, below their absolute paths."""

    def __init__(self) -> None:
        self._root = find_cache() / "replaced"
        self._folder = self._root / f"{time.strftime('%Y-%m-%d-%H%M%S')}-{os.urandom(3).hex()}"
        with suppress(OSError):
            for backup in self._root.iterdir():
                if backup.stat().st_mtime < time.time() - RETENTION_SECONDS:
                    shutil.rmtree(backup, ignore_errors=True)

    def back_up(self, path: Path) -> None:
        """Copy a file that is about to be replaced or deleted. Raises OSError."""
        if not self._root.is_absolute():
            raise OSError("there is no folder for its backup; set ECONODE_CACHE")
        self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
        copy = self._folder / path.relative_to(path.anchor)
        if copy.exists():
            copy = copy.with_name(f"{copy.name}.{time.time_ns()}")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(path, copy)
        os.utime(self._folder)
