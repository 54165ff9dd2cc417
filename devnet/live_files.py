"""Looks at the files of a running node, which may remove any of them at any moment."""

from contextlib import suppress
from pathlib import Path


def read_files(folder: Path, pattern: str = "**/*") -> dict[Path, bytes]:
    """The content of each matching file that is still there when its turn comes."""
    contents = {}
    for path in filter(Path.is_file, sorted(folder.glob(pattern))):
        with suppress(FileNotFoundError):
            contents[path] = path.read_bytes()
    return contents
