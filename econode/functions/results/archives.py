"""Unpacks compressed files, zip files and tar files, so that checks can compare their members.

An archive may come from a stranger. Its members are saved under numbers, never under their names,
and only up to a given size.
"""

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any, NamedTuple

MEMBERS_MAX = 10_000
HEADER_BYTES_MAX = 8_192
_BLOCK_BYTES = 1 << 20
_TAR_MAGIC_OFFSET = 257
_EXECUTE_BITS = 0o6100
"""The setuid, setgid and owner-execute bits. Other mode bits depend on a machine's umask."""
_DECOMPRESSORS: dict[bytes, Callable[[IO[bytes]], Any]] = {
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ\0": lzma.open,
}

Blob = bytes | Path
_Entries = Iterator[tuple[str, str, IO[bytes]]]


class UnpackedMember(NamedTuple):
    """An unpacked member: a text with its archive's format, its name and type, and its path."""

    metadata: str
    path: Path
    name: str
    """As in the archive; empty for the content of a compressed file."""


class _TarHeader(tarfile.TarInfo):
    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        # Some releases of Python parse an extended header in quadratic time.
        if self.size < 0 or (not self.isreg() and self.size > HEADER_BYTES_MAX):
            raise ValueError(f"expected at most {HEADER_BYTES_MAX} bytes, got {self.size}")
        return super()._proc_member(archive)  # type: ignore[misc]


def open_blob(blob: Blob) -> IO[bytes]:
    return blob.open("rb") if isinstance(blob, Path) else io.BytesIO(blob)


def unpack(blob: Blob, folder: Path, bytes_max: int) -> list[UnpackedMember] | None:
    """Save an archive's members in `folder`. Returns None unless it is a sound archive, whose
    members have at most `bytes_max` together."""
    members: list[UnpackedMember] = []
    try:
        with open_blob(blob) as file:
            for metadata, name, stream in _read_entries(file):
                members.append(UnpackedMember(metadata, folder / str(len(members)), name))
                bytes_max -= _copy(stream, members[-1].path, bytes_max)
                if bytes_max < 0 or len(members) > MEMBERS_MAX:
                    return None
    except Exception:  # these modules raise a dozen classes of errors for damaged archives
        return None
    return members or None


def _copy(stream: IO[bytes], path: Path, bytes_max: int) -> int:
    with stream, path.open("wb") as copy:
        while copy.tell() <= bytes_max and (block := stream.read(_BLOCK_BYTES)):
            copy.write(block)
        return copy.tell()


def _read_entries(file: IO[bytes]) -> _Entries:
    head = file.read(tarfile.BLOCKSIZE)
    file.seek(0)
    if head.startswith(b"PK\x03\x04"):
        return _read_zip(file)
    if head.startswith(b"ustar", _TAR_MAGIC_OFFSET):
        return _read_tar(file)
    return (
        (magic.hex(), "", decompress(file))
        for magic, decompress in _DECOMPRESSORS.items()
        if head.startswith(magic)
    )


def _read_zip(file: IO[bytes]) -> _Entries:
    with zipfile.ZipFile(file) as archive:
        for entry in archive.infolist():
            # zipfile expands the other methods without a limit on memory.
            if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                raise ValueError(f"expected deflate, got the method {entry.compress_type}")
            mode = entry.external_attr >> 16
            file_type = mode >> 12
            metadata = ("zip", entry.filename, file_type, mode & _EXECUTE_BITS)
            yield repr(metadata), entry.filename, archive.open(entry)


def _read_tar(file: IO[bytes]) -> _Entries:
    with tarfile.open(fileobj=file, mode="r:", tarinfo=_TarHeader) as archive:
        for entry in archive:
            metadata = ("tar", entry.name, entry.type, entry.linkname, entry.mode & _EXECUTE_BITS)
            stream = archive.extractfile(entry) if entry.isreg() else None
            yield repr(metadata), entry.name, stream or io.BytesIO()
