"""Reads a tar archive that may be hostile, in one pass and within a budget of bytes.

Nothing is written under a name that the archive gives.
"""

import gzip
import hashlib
import io
import tarfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, NamedTuple, cast

import zstandard

from econode.text.wording import Text, flag

IMAGE_BYTES_MAX = 1_000 * 10**9
"""Far above any seller's usual quota, which decides."""
ENTRIES_MAX = 750_000
_EXPANSION_MAX = 100
_UNSUSPICIOUS_BYTES = 256 << 20
_HEADER_BYTES_MAX = 32 << 10
"""`tarfile` reads a long name or a map of holes into memory, whatever size its header claims."""
_READ_BYTES = 1 << 20
_DAMAGE = (
    *(tarfile.TarError, zlib.error, gzip.BadGzipFile, zstandard.ZstdError),
    *(EOFError, ValueError, IndexError, OverflowError, RecursionError),
)


class BadImage(Exception):
    """The image cannot be used."""

    def __init__(self, detail: str, remedy: Text = "save or build the image again") -> None:
        super().__init__(detail)
        self.detail = detail
        self.remedy = remedy


class OtherPlatform(BadImage):
    """The image is sound, but not built for the processor that was asked for."""


class Budget:
    """Counts what is unpacked. `stored_bytes` is the size of the source, if that is known."""

    def __init__(self, stored_bytes: int | None) -> None:
        self._stored_bytes = stored_bytes
        self._bytes = self._entries = 0

    def add(self, size: int, entries: int = 0) -> None:
        """Raises BadImage."""
        self._bytes += size
        self._entries += entries
        remedy = "make it smaller, and send large data by " + flag("--include")
        if self._bytes > IMAGE_BYTES_MAX:
            raise BadImage(f"it unpacks to more than {IMAGE_BYTES_MAX // 10**9} GB", remedy)
        if self._entries > ENTRIES_MAX:
            raise BadImage(f"it has more than {ENTRIES_MAX:,} files", remedy)
        stored = self._stored_bytes
        if stored is not None and self._bytes > max(_UNSUSPICIOUS_BYTES, _EXPANSION_MAX * stored):
            detail = f"it unpacks to more than {_EXPANSION_MAX} times its {stored:,} bytes"
            raise BadImage(detail, "look for a huge empty file in it, such as /var/log/lastlog")


class Blob(NamedTuple):
    """A part of an image: `size` bytes of a file, from `start` on."""

    path: Path
    size: int
    start: int = 0

    def open(self) -> io.BufferedReader:
        file = self.path.open("rb", 0)
        file.seek(self.start)
        return io.BufferedReader(_Excerpt(file, self.size), _READ_BYTES)


class _Excerpt(io.RawIOBase):
    def __init__(self, file: io.FileIO, size: int) -> None:
        self._file = file
        self._bytes_left = size

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        count = self._file.readinto(memoryview(buffer)[: self._bytes_left])
        self._bytes_left -= count
        return count

    def close(self) -> None:
        self._file.close()
        super().close()


class _ForwardFile:
    """Lets `tarfile` take a stream for a file, as long as it only moves forward."""

    def __init__(self, read: Callable[[int], bytes], budget: Budget) -> None:
        self._read = read
        self._budget = budget
        self._position = 0
        self.skip: Callable[[int], object] | None = None
        """Moves to a position without reading. The digest is then of no use."""
        self.hasher = hashlib.sha256()
        self.header_bytes_left: int | None = _HEADER_BYTES_MAX
        """None while a member's content is read."""
        self.prepaid_bytes = 0
        """The content that the budget has counted by its header."""

    def tell(self) -> int:
        return self._position

    def seekable(self) -> bool:
        return True

    def read(self, size: int) -> bytes:
        if self.header_bytes_left is not None:
            self.header_bytes_left -= size
            if size < 0 or self.header_bytes_left < 0:
                raise ValueError("a header is too long")
        return self._take(size)

    def seek(self, position: int) -> None:
        if position < self._position:
            raise ValueError("a header points backwards")
        if self.skip is not None:
            self.skip(position)
            self._position = position
        while self._take(min(_READ_BYTES, position - self._position)):
            pass

    def skip_rest(self) -> None:
        while self._take(_READ_BYTES):
            pass

    def _take(self, size: int) -> bytes:
        data = self._read(size) if size else b""
        self._position += len(data)
        self.hasher.update(data)
        self._budget.add(max(0, len(data) - self.prepaid_bytes))
        self.prepaid_bytes = max(0, self.prepaid_bytes - len(data))
        return data


@contextmanager
def explain_damage() -> Iterator[None]:
    """Reading an archive, or a member's content, must happen within this block."""
    try:
        yield
    except _DAMAGE as error:
        expected = "expected a whole tar archive, plain or compressed by gzip or zstd"
        raise BadImage(f"{expected}: {error or type(error).__name__}"[:300]) from None


class Archive:
    """Methods raise BadImage and OSError, within `explain_damage`.

    If it `may_seek` and is not compressed, it `skips` the contents that nobody reads.
    """

    def __init__(self, file: io.BufferedReader, budget: Budget, may_seek: bool = False) -> None:
        magic = file.peek(4)
        plain: io.BufferedIOBase = file
        if magic.startswith(b"\x1f\x8b"):
            plain = gzip.GzipFile(fileobj=file)
        elif magic.startswith(zstandard.FRAME_HEADER):
            reader = zstandard.ZstdDecompressor().stream_reader(file, read_across_frames=True)
            plain = io.BufferedReader(cast(Any, reader))
        self._budget = budget
        self._file = _ForwardFile(plain.read, budget)
        self.skips = may_seek and plain is file
        if self.skips:
            self._file.skip = file.seek

    def list_members(self) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
        """Each member, with the content of a regular file. That is readable until the next one."""
        file = self._file
        with tarfile.TarFile(fileobj=cast(Any, file), encoding="utf-8") as tar:
            while (member := tar.next()) is not None:
                cast(Any, tar).members.clear()  # else it would keep every header
                tar.pax_headers = {}
                if member.size < 0:
                    raise ValueError("a size is negative")
                self._budget.add(member.size, entries=1)
                file.prepaid_bytes = member.size
                file.header_bytes_left = None
                yield member, tar.extractfile(member) if member.isreg() else None
                file.header_bytes_left = _HEADER_BYTES_MAX
        file.skip_rest()

    @property
    def digest(self) -> str:
        """That of the uncompressed archive, once all members are listed."""
        return f"sha256:{self._file.hasher.hexdigest()}"
