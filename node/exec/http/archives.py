"""Reads a caller's tar archive as a manifest, and writes a command's files as one.

Names in an archive only ever become entries of a manifest. None is opened on this machine.
"""

import io
import os
import tarfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import BinaryIO, cast

from msgspec.structs import replace

from econode.exec.folders.chunking import cut_stream
from econode.exec.formats import manifest
from econode.exec.formats.manifest import KEY_BYTES, EntryKind, ManifestEntry, count_bytes, make_key
from identity.errors import InvalidBytes
from node.problem import Problem

_READ_BYTES_MAX = 4 << 20
_APPLE_DOUBLE = b"\0\x05\x16\x07"
_NS = 1_000_000_000
_SECONDS_MAX = 1 << 32


class _BoundedReads:
    """`tarfile` reads an extended header whole, however large the archive says it is."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.seek = file.seek
        self.tell = file.tell

    def read(self, size: int) -> bytes:
        if not 0 <= size <= _READ_BYTES_MAX:
            raise ValueError(f"a header has {size} bytes")
        return self._file.read(size)


class UploadedFolder:
    """The entries of an archive and of texts, with their chunks. Raises Problem."""

    def __init__(
        self, archive: BinaryIO | None, texts: Mapping[str, str], deleted: Iterable[str] = ()
    ) -> None:
        self._entries: dict[bytes, ManifestEntry] = {}
        self._locations: dict[bytes, tuple[BinaryIO, int]] = {}
        if archive is not None:
            try:
                self._add_archive(archive)
            except (
                tarfile.TarError,
                ValueError,
                OverflowError,
                RecursionError,
                IndexError,
            ) as error:
                detail = f"expected an uncompressed tar archive: {error}"
                remedy = "make it by `tar -cf`, without -z"
                raise Problem("invalid-request", detail, where="archive", remedy=remedy) from None
        for path in map(read_path, deleted):
            self._entries.setdefault(path, ManifestEntry(path, EntryKind.DELETED))
        for name, text in texts.items():
            content = text.encode()
            recipe = self._add_content(io.BytesIO(content), 0, len(content))
            self._add(ManifestEntry(read_path(name), EntryKind.FILE, recipe, 0o644, time.time_ns()))
        try:
            self.entries = manifest.decode_manifest(
                manifest.encode_manifest(self._entries.values())
            )
        except InvalidBytes as error:
            raise Problem("invalid-request", error.reason) from None

    def _add_archive(self, archive: BinaryIO) -> None:
        reader = cast(BinaryIO, _BoundedReads(archive))
        with tarfile.open(fileobj=reader, mode="r:") as members:
            for count, member in enumerate(members, 1):
                if max(count, len(self._entries)) > manifest.ENTRIES_MAX or member.size < 0:
                    raise ValueError("it has too many entries, or a negative size")
                is_top = member.isdir() and member.name in ("", ".")
                if not (is_top or _is_apple_double(archive, member)):
                    self._add(self._make_entry(archive, member))
            archive.seek(members.offset)
        # `tarfile` takes a damaged header for the archive's end.
        if archive.read(tarfile.BLOCKSIZE) != bytes(tarfile.BLOCKSIZE):
            raise ValueError("it is damaged or cut off")

    def _make_entry(self, archive: BinaryIO, member: tarfile.TarInfo) -> ManifestEntry:
        path = read_path(member.name)
        if member.isdir():
            return ManifestEntry(path, EntryKind.FOLDER)
        if member.issym():
            return ManifestEntry(path, EntryKind.LINK, os.fsencode(member.linkname))
        if member.islnk() and (original := self._entries.get(read_path(member.linkname))):
            return replace(original, path=path)
        if member.issparse():
            detail = f"expected a plain file at {member.name[:200]!a}, got a sparse one"
            remedy = "make the archive by GNU tar without --sparse, or by bsdtar --no-read-sparse"
            raise Problem("invalid-request", detail, where="archive", remedy=remedy)
        if not member.isreg():
            detail = f"expected a plain file, a folder or a link at {member.name[:200]!a}"
            raise Problem("invalid-request", detail, where="archive", remedy="leave it out")
        recipe = self._add_content(archive, member.offset_data, member.size)
        modified_ns = int(min(max(member.mtime, 0), _SECONDS_MAX) * _NS)
        return ManifestEntry(path, EntryKind.FILE, recipe, member.mode & 0o777 | 0o600, modified_ns)

    def _add_content(self, file: BinaryIO, offset: int, size: int) -> bytes:
        file.seek(offset)
        keys = []
        for chunk in cut_stream(file.read, size):
            keys.append(make_key(chunk))
            self._locations[keys[-1]] = file, offset
            offset += len(chunk)
        return b"".join(keys)

    def _add(self, entry: ManifestEntry) -> None:
        self._entries[entry.path] = entry
        for parent in manifest.list_parents(entry.path):
            self._entries.setdefault(parent, ManifestEntry(parent, EntryKind.FOLDER))

    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        chunks = []
        for key in keys:
            file, offset = self._locations[key]
            file.seek(offset)
            chunks.append(file.read(count_bytes(key)))
        return chunks


def _is_apple_double(archive: BinaryIO, member: tarfile.TarInfo) -> bool:
    """macOS's tar adds `._NAME` for a file's attributes. Tools would take it for a second file."""
    if not (member.isreg() and os.path.basename(member.name).startswith("._")):
        return False
    archive.seek(member.offset_data)
    return archive.read(min(member.size, len(_APPLE_DOUBLE))) == _APPLE_DOUBLE


def read_path(name: str) -> bytes:
    path = os.fsencode(name).removeprefix(b"./")
    if not manifest.is_valid_path(path):
        detail = f"expected a relative path without `..`, got {name[:200]!a}"
        remedy = "make the archive within the project, as by `tar -C PROJECT -cf FILE .`"
        raise Problem("invalid-request", detail, remedy=remedy)
    return path


def write_archive(files: Iterable[ManifestEntry], chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield a tar archive in pieces. The seller is not trusted, so no file is executable."""
    pending = bytearray()
    for entry in files:
        header = tarfile.TarInfo(os.fsdecode(entry.path))
        header.size = count_bytes(entry.recipe)
        header.mtime = min(entry.modified_ns, time.time_ns()) // _NS
        content = islice(chunks, len(entry.recipe) // KEY_BYTES)
        padding = bytes(-header.size % tarfile.BLOCKSIZE)
        for piece in chain([header.tobuf()], content, [padding]):
            pending += piece
            if len(pending) >= manifest.CHUNK_BYTES_MAX:
                yield bytes(pending)
                pending.clear()
    yield bytes(pending + bytes(2 * tarfile.BLOCKSIZE))
