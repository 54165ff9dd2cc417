"""Looks at the files of a running node, which may remove any of them at any moment."""

from contextlib import suppress
from pathlib import Path


def find_paths(folder: Path, pattern: str) -> list[Path]:
    """Like `Path.glob`, which in Python 3.11 raises if a folder vanishes during the search."""
    while True:
        with suppress(FileNotFoundError):
            return sorted(folder.glob(pattern))


def read_files(folder: Path, pattern: str = "**/*") -> dict[Path, bytes]:
    """The content of each matching file that is still there when its turn comes."""
    contents = {}
    for path in filter(Path.is_file, find_paths(folder, pattern)):
        with suppress(FileNotFoundError):
            contents[path] = path.read_bytes()
    return contents
