"""Reads and writes backup files. A backup is a plain tar archive whose last file, `manifest.json`,
lists what it must contain.

Any tar program lists and unpacks it. This reader accepts only regular files with short names, one
header block each, so that the claims of an untrusted archive are bounded before anything is read or
written.
"""

import hashlib
import re
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, BinaryIO

import msgspec

from identity.errors import EconodeError
from node.feature import load_features
from node.home import key_copy
from node.text.files import explain_binary, explain_change

MANIFEST = "manifest.json"
MANIFEST_BYTES_MAX = 1 << 20
SMALL_PARTS = {
    "config.toml": 256 * 1024,
    "genesis.json": 4 << 20,
    "node.key": 64 * 1024,
    key_copy.FILE: key_copy.FILE_BYTES_MAX,
    "ask.toml": 256 * 1024,
    **{name: size for feature in load_features() for name, size in feature.files.items()},
    "api.token": 64 * 1024,
    "api.port": 64 * 1024,
    "unanswered.json": 16 << 20,
}
"""The files that are read into memory whole, each with its largest size."""
VOTES = "votes.sqlite3"
LEDGER = "ledger.sqlite3"
_FEATURE_DATABASES = [name for feature in load_features() for name in feature.databases]
DATABASES = (VOTES, *_FEATURE_DATABASES, LEDGER, "grants.sqlite3", "a2a.sqlite3")
"""The databases, in the order in which they are copied from a running node.

Later copies are newer. The votes and the features' data must not be newer than the ledger, and the
record of tokens' spending must not be older than it.
"""
PARTS_MAX = 1_024
"""The most files in a manifest, far more than all features have."""
UNANSWERED = "unanswered.json"
"""The archive's file that lists the home's folder `unanswered`. That folder has a note for each
command that got no response, so that repeating the command does not pay twice.
"""
BLOB = re.compile(r"blobs/([0-9a-f]{64})")
BLOCK_BYTES = 512
_END_MARKER_BYTES = 2 * BLOCK_BYTES
READ_BYTES = 1 << 20
VERSION = 1

Progress = Callable[[str, int, int], None]
"""Called with the current step's name, its bytes done so far, and its total bytes."""

Digest = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
Committee = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{32}\Z")]


class InvalidBackup(EconodeError):
    """The file is not a whole, undamaged backup; the message says what is wrong."""


class BackupPart(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The manifest's description of one file in a backup archive.

    Blobs have no such entry: a blob's name is already its SHA-256.
    """

    name: Annotated[str, msgspec.Meta(max_length=64)]
    size: Annotated[int, msgspec.Meta(ge=0)]
    sha256: Digest


class Tip(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The last entry of a committee's log that the backup holds."""

    committee: Committee
    position: int
    head: Digest


class BackupManifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The list of a backup's contents. Times are milliseconds since 1970."""

    format: Annotated[str, msgspec.Meta(pattern=r"^econode/backup\Z")] = "econode/backup"
    version: int = VERSION
    created_ms: int
    program: Annotated[str, msgspec.Meta(max_length=64)]
    peer_id: Annotated[str, msgspec.Meta(max_length=128)]
    network: Annotated[str, msgspec.Meta(max_length=256)]
    network_id: Digest
    schemas: dict[str, int]
    """The schema version of each SQLite file."""
    tips: Annotated[tuple[Tip, ...], msgspec.Meta(max_length=4_096)]
    parts: Annotated[tuple[BackupPart, ...], msgspec.Meta(max_length=PARTS_MAX)]
    blobs: int = 0
    blob_bytes: int = 0


class BackupWriter:
    """Writes files into a backup's tar archive, and notes each one for the archive's manifest."""

    def __init__(self, file: BinaryIO, progress: Progress) -> None:
        self._file = file
        self._progress = progress
        self.parts: list[BackupPart] = []
        self.blobs = self.blob_bytes = 0

    def add(self, name: str, source: BinaryIO, size: int) -> None:
        """Add `size` bytes of `source`. Raises InvalidBackup when it has fewer."""
        digest = hashlib.sha256()
        done = 0
        self._file.write(_make_header(name, size))
        while done < size:
            data = source.read(min(READ_BYTES, size - done))
            if not data:
                raise InvalidBackup(f"{name} ended after {done} of {size} bytes")
            digest.update(data)
            done += self._file.write(data)
            self._progress(f"writing {name}", done, size)
        self._file.write(bytes(_count_padding(size)))
        self.parts.append(BackupPart(name, size, digest.hexdigest()))

    def add_blob(self, digest: bytes, data: bytes) -> None:
        name = f"blobs/{digest.hex()}"
        self._file.write(_make_header(name, len(data)) + data + bytes(_count_padding(len(data))))
        self.blobs += 1
        self.blob_bytes += len(data)
        self._progress("writing blobs", self.blob_bytes, 0)

    def finish(self, manifest: BackupManifest) -> None:
        """Add the manifest as the archive's last file, and end the archive."""
        data = msgspec.json.format(msgspec.json.encode(manifest))
        self._file.write(_make_header(MANIFEST, len(data)) + data)
        self._file.write(bytes(_count_padding(len(data)) + _END_MARKER_BYTES))


def _count_padding(size: int) -> int:
    """The number of zero bytes that fill a file's last tar block."""
    return -size % BLOCK_BYTES


def _make_header(name: str, size: int) -> bytes:
    info = tarfile.TarInfo(name)
    info.size = size
    info.mode = 0o600
    return info.tobuf(tarfile.GNU_FORMAT, "ascii", "strict")


class BackupMember:
    """One file inside a backup archive that is being read. Its bytes can be read only once."""

    def __init__(self, name: str, size: int, file: BinaryIO) -> None:
        self.name = name
        self.size = size
        self._file = file
        self._unread_bytes = size
        self._digest = hashlib.sha256()

    def read_chunks(self) -> Iterator[bytes]:
        """The bytes not read yet. Raises InvalidBackup where the file ends before they do."""
        while self._unread_bytes:
            data = self._file.read(min(READ_BYTES, self._unread_bytes))
            if not data:
                raise InvalidBackup(f"the file ends inside {self.name}")
            self._unread_bytes -= len(data)
            self._digest.update(data)
            yield data

    def read(self, size_max: int) -> bytes:
        if self.size > size_max:
            raise InvalidBackup(f"{self.name} has {self.size} bytes, but the limit is {size_max}")
        return b"".join(self.read_chunks())

    def finish(self) -> str:
        """Skip the unread bytes, and return the SHA-256 of the whole file."""
        for _ in self.read_chunks():
            pass
        self._file.read(_count_padding(self.size))
        return self._digest.hexdigest()


Take = Callable[[BackupMember], None]
"""A callback that receives each file of an archive while it is read."""


def read_backup(path: Path, take: Take, progress: Progress) -> BackupManifest:
    """Pass each file of the archive to `take`, in order, and check them against the manifest.

    Raises InvalidBackup, OSError or an error of `take`. The manifest comes last, so the caller must
    then undo the work of `take`.
    """
    parts_read: list[BackupPart] = []
    blobs = blob_bytes = 0
    total = path.stat().st_size
    with path.open("rb") as file:
        while (member := _read_header(file)) is not None:
            if member.name == MANIFEST:
                manifest = _decode_manifest(member.read(MANIFEST_BYTES_MAX))
                break
            _check_name(member, parts_read)
            take(member)
            digest = member.finish()
            if blob := BLOB.fullmatch(member.name):
                blobs = blobs + 1
                blob_bytes = blob_bytes + member.size
                if digest != blob[1]:
                    raise InvalidBackup(
                        f"the content of {member.name} does not match its name, which is the hash"
                        " that it should have"
                    )
            else:
                parts_read.append(BackupPart(member.name, member.size, digest))
            progress("reading", file.tell(), total)
        else:
            raise InvalidBackup("the file ends before its manifest: the backup is incomplete")
    blobs_match = blobs == manifest.blobs and blob_bytes == manifest.blob_bytes
    if tuple(parts_read) != manifest.parts or not blobs_match:
        raise InvalidBackup(
            f"its contents do not match its manifest{_describe_mismatch(parts_read, manifest)}"
        )
    return manifest


def verify_backup(path: Path, progress: Progress) -> BackupManifest:
    """Check a backup without unpacking it. Raises as `read_backup`."""
    return read_backup(path, lambda member: None, progress)


def _describe_mismatch(parts_read: list[BackupPart], manifest: BackupManifest) -> str:
    pairs = zip(parts_read, manifest.parts, strict=False)
    return next((f": {part.name} differs" for part, listed in pairs if part != listed), "")


def _read_header(file: BinaryIO) -> BackupMember | None:
    """The archive's next file, or None at its end."""
    block = file.read(BLOCK_BYTES)
    if len(block) < BLOCK_BYTES or not any(block):
        return None
    try:
        info = tarfile.TarInfo.frombuf(block, "ascii", "strict")
    except (tarfile.HeaderError, ValueError) as error:
        reason = explain_binary(block, explain_change(str(error)))
        raise InvalidBackup(f"not a backup of Econode: {reason}") from None
    if info.type != tarfile.REGTYPE or info.size < 0:
        raise InvalidBackup(f"not a backup of Econode: {info.name!r} is not a regular file")
    return BackupMember(info.name, info.size, file)


def _check_name(member: BackupMember, parts_read: list[BackupPart]) -> None:
    is_part = member.name in (*SMALL_PARTS, *DATABASES)
    if not is_part and not BLOB.fullmatch(member.name):
        raise InvalidBackup(f"the backup contains an unknown file, {member.name!r}")
    if member.name in {part.name for part in parts_read}:
        raise InvalidBackup(f"{member.name} appears twice in the backup")


def _decode_manifest(data: bytes) -> BackupManifest:
    try:
        manifest = msgspec.json.decode(data, type=BackupManifest)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise InvalidBackup(f"{MANIFEST}: {error}") from None
    if manifest.version != VERSION:
        raise InvalidBackup(
            f"a backup of version {manifest.version}, this program reads {VERSION}: use the "
            "version of Econode that wrote it, or a newer one"
        )
    return manifest
