"""Keeps the pickles and other bytes of an Executor's calls as files.

The buyer's local worker processes read these files from a private folder. Files that sellers need
are also uploaded to the buyer's node.
"""

import hashlib
import os
from collections.abc import Callable
from pathlib import Path

from econode.formats.file_list import NamedFile


class Store:
    """Stores bytes as files in the private folder `scratch`. `put` uploads a file to the node."""

    def __init__(self, put: Callable[[Path], NamedFile], scratch: Path) -> None:
        self.put, self.scratch = put, scratch.resolve()
        self._paths: dict[bytes, Path] = {}
        self._given: dict[bytes, NamedFile] = {}

    def keep(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        """Write bytes to a local file. Equal content is written only once."""
        digest = hashlib.sha256(data).digest()
        if (path := self._paths.get(digest)) is None:
            path = self.scratch / os.urandom(8).hex() / name
            path.parent.mkdir()
            path.write_bytes(data)
            path = self._paths.setdefault(digest, path)
        return NamedFile(digest, len(data), path.name), path

    def give(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        """Write bytes as `keep` does, and upload them to the node too. Raises Error."""
        (digest, *_), path = self.keep(data, name)
        if digest not in self._given:
            self._given.setdefault(digest, self.put(path))
        return self._given[digest], path
