"""Keeps the large pickles of an Executor's calls as files, and uploads those that leave.

Local worker processes map these files from a private folder. A file is named by the SHA-256 of its
content, also within the pickles that refer to it. Only when a call is sent are its files uploaded
to the buyer's node, and these names replaced by the node's, which have the same length.
"""

import hashlib
import mmap
import os
import re
import threading
import weakref
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path, PosixPath

from econode.formats.file_list import NamedFile
from econode.functions.termination import start_thread

_REFERENCE = re.compile(rb"\.shared/([0-9a-f]{32})/value\.pickle")
_RECENT_FILES = 4
_LARGE_BYTES = 8 << 20
"""From this size, hashing takes long enough to be avoided, or to be done during the write."""


class _SelfDeletingPath(PosixPath):
    """The path of a file that is deleted with this object. Unlike a `Path`, it has weak refs."""


class ScratchStore:
    """Stores bytes as files in the private folder `scratch`. `put` uploads a file to the node."""

    def __init__(self, put: Callable[[Path], NamedFile], scratch: Path) -> None:
        self.put = put
        self.scratch = scratch.resolve()
        self._paths: weakref.WeakValueDictionary[bytes, Path] = weakref.WeakValueDictionary()
        self._pinned: set[Path] = set()
        self._recent: deque[tuple[NamedFile, Path]] = deque(maxlen=_RECENT_FILES)
        """Keeps the latest files alive, so that a value submitted repeatedly is written once."""
        self._uploaded: dict[bytes, tuple[NamedFile, Path | None]] = {}
        """The node's name for each file, and the copy with replaced names if one was needed."""
        self._write_lock = threading.Lock()
        self._upload_lock = threading.RLock()

    def write_temporary(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        """Write bytes to a local file, which lasts as long as the returned path object does."""
        written = None
        if len(data) < _LARGE_BYTES:
            digest = hashlib.sha256(data).digest()
        elif not (digest := self._find_recent_digest(data)):
            digest, written = self._hash_and_write(data, name)
        file = NamedFile(digest, len(data), name)
        with self._write_lock:
            if (path := self._paths.get(_make_key(file))) is None:
                path = written or self._write(data, name)
                self._paths[_make_key(file)] = path
            self._recent.append((file, path))
        return file, path

    def _find_recent_digest(self, data: bytes) -> bytes:
        """The digest of a recent file with this content; empty if there is none."""
        with self._write_lock:
            recent = dict(self._recent)
        for file, path in recent.items():
            if file.size == len(data) and _holds(path, data):
                return file.root
        return b""

    def _hash_and_write(self, data: bytes, name: str) -> tuple[bytes, Path]:
        digest = hashlib.sha256()
        try:
            hashing = start_thread(digest.update, data)
        except RuntimeError:  # Python starts no threads while it shuts down
            return hashlib.sha256(data).digest(), self._write(data, name)
        path = self._write(data, name)
        hashing.join()
        return digest.digest(), path

    def _write(self, data: bytes, name: str) -> Path:
        path = _SelfDeletingPath(self.scratch, os.urandom(8).hex(), name)
        path.parent.mkdir()
        weakref.finalize(path, _remove, str(path), os.getpid()).atexit = False
        path.write_bytes(data)
        return path

    def pin(self, paths: Iterable[Path]) -> None:
        """Keep files until the Executor ends."""
        self._pinned.update(paths)

    def keep(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        """Write bytes to a local file that lasts until the Executor ends."""
        file, path = self.write_temporary(data, name)
        self.pin([path])
        return file, path

    def needs_upload(self, file: NamedFile) -> bool:
        return _make_key(file) in self._paths and _make_key(file) not in self._uploaded

    def upload(self, file: NamedFile, path: Path) -> tuple[NamedFile, Path]:
        """Return a file as sellers get it, and a local copy of that. Raises Error or OSError."""
        if _make_key(file) not in self._paths:  # already uploaded, under the node's name
            return file, path
        uploaded, copy = self._upload(_make_key(file))
        return uploaded, copy or path

    def rewrite_references(self, data: bytes | mmap.mmap) -> bytes:
        """Replace the names of local files in a pickle by the node's. Raises as `upload` does."""

        def replace(reference: re.Match[bytes]) -> bytes:
            if (key := reference[1]) not in self._paths:
                return reference[0]
            return reference[0].replace(key, _make_key(self._upload(key)[0]))

        return _REFERENCE.sub(replace, data)

    def _upload(self, key: bytes) -> tuple[NamedFile, Path | None]:
        if key not in self._uploaded:
            with self._upload_lock:
                if key not in self._uploaded:
                    path = self._paths[key]
                    copy = self._translate_file(path)
                    self._uploaded[key] = self.put(copy or path), copy
        return self._uploaded[key]

    def _translate_file(self, path: Path) -> Path | None:
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
            if _REFERENCE.search(content) is None:
                return None
            copy = self.scratch / os.urandom(8).hex() / path.name
            copy.parent.mkdir()
            copy.write_bytes(self.rewrite_references(content))
            return copy


def _holds(path: Path, data: bytes) -> bool:
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return len(content) == len(data) and data.startswith(content)


def _make_key(file: NamedFile) -> bytes:
    return file.root[:16].hex().encode()


def _remove(path: str, owner_pid: int) -> None:
    if os.getpid() == owner_pid:  # a forked worker has copies of the program's objects
        with suppress(OSError):
            os.unlink(path)
            os.rmdir(os.path.dirname(path))
