"""The records of an exported file of logs, and their order.

A file is a CBOR sequence (RFC 8742) of byte strings; each holds one record in deterministic CBOR.
The first record is a `LogsHeader`, the last a `LogsEnd` with the SHA-256 of all bytes before it.
Between them come, for each committee in the order of the header (a parent before those it formed):
- the ends of epochs whose entries are no longer stored;
- its batches by ascending position, each followed by the certificate of its entry if there is one.
  Where batches are missing, the certified state that the next batch builds on comes first.

Then come peers' logs by ascending author and position, and fork proofs.

The digest only detects damage. The content is proven by the signatures and certificates in it, from
the genesis on.
"""

import hashlib
from collections.abc import Callable, Iterator
from typing import Annotated, Literal, get_args

import msgspec

from crdt import log
from crdt.heads import FORK_BYTES_MAX, PROOF_BYTES_MAX
from identity import cbor, schema
from identity.errors import InvalidCbor, InvalidSchema
from identity.schema import U63, CommitteeId, Digest, Key, TimeMs
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import BATCH_OPERATIONS_MAX, CERTIFICATE_BYTES_MAX, FRAME_BYTES_MAX
from protocols.state_tree import CHUNKS_MAX, STATE_BYTES_MAX, STATE_CHUNK_BYTES

VERSION: Literal[1] = 1
RECORD_BYTES_MAX = 32 * 1024 * 1024
COMMITTEES_MAX = 256
PROOF_STATEMENTS_MAX = 256
LEAF_BYTES = 32

StatementBytes = Annotated[bytes, msgspec.Meta(max_length=FRAME_BYTES_MAX)]
CertificateBytes = Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)]


class ArchiveRecord(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag_field="type"):
    """Base of all records."""


class LogsHeader(ArchiveRecord, frozen=True, tag="logs"):
    """What the file holds: the logs of `committees`, and those of all peers, of `author` alone, or
    of none."""

    format: Literal["econode/logs"]
    version: Literal[1]
    network: Digest
    committees: Annotated[tuple[CommitteeId, ...], msgspec.Meta(max_length=COMMITTEES_MAX)]
    peers: Literal["all", "one", "none"]
    author: Key | None


class BatchRecord(ArchiveRecord, frozen=True, tag="batch"):
    """An ordered batch, and the log entry that its execution produced."""

    digest: Digest
    time_ms: TimeMs
    operations: Annotated[tuple[StatementBytes, ...], msgspec.Meta(max_length=BATCH_OPERATIONS_MAX)]
    proof: Annotated[tuple[StatementBytes, ...], msgspec.Meta(max_length=PROOF_STATEMENTS_MAX)]
    entry: log.Entry


class CertificateRecord(ArchiveRecord, frozen=True, tag="certificate"):
    """The certificate of a committee's head."""

    committee: CommitteeId
    position: U63
    certificate: CertificateBytes


class StateRecord(ArchiveRecord, frozen=True, tag="state"):
    """A certified state that the following batches build on. Its chunks come next."""

    committee: CommitteeId
    position: U63
    certificate: CertificateBytes
    size: Annotated[int, msgspec.Meta(ge=1, le=STATE_BYTES_MAX)]
    root: Digest
    leaves: Annotated[bytes, msgspec.Meta(max_length=LEAF_BYTES * CHUNKS_MAX)]


class ChunkRecord(ArchiveRecord, frozen=True, tag="chunk"):
    """The next chunk of the preceding state."""

    data: Annotated[bytes, msgspec.Meta(min_length=1, max_length=STATE_CHUNK_BYTES)]


class EntryRecord(ArchiveRecord, frozen=True, tag="entry"):
    """An entry of a peer's log with the proof of its head."""

    entry: log.Entry
    proof: Annotated[bytes, msgspec.Meta(max_length=PROOF_BYTES_MAX)]


class ForkRecord(ArchiveRecord, frozen=True, tag="fork"):
    """A fork proof against a peer."""

    proof: Annotated[bytes, msgspec.Meta(max_length=FORK_BYTES_MAX)]


class EpochEndRecord(ArchiveRecord, frozen=True, tag="epoch_end"):
    """The end of an epoch whose entry is no longer stored; stands before the first batch."""

    committee: CommitteeId
    end: EpochEnd


class LogsEnd(ArchiveRecord, frozen=True, tag="end"):
    """The number of records before this one, and the digest of their bytes."""

    records: U63
    digest: Digest


AnyRecord = (
    LogsHeader
    | BatchRecord
    | CertificateRecord
    | StateRecord
    | ChunkRecord
    | EntryRecord
    | ForkRecord
    | EpochEndRecord
    | LogsEnd
)
_KINDS: dict[str, type[AnyRecord]] = {
    str(kind.__struct_config__.tag): kind for kind in get_args(AnyRecord)
}
_LENGTH_SIZES = {24: 1, 25: 2, 26: 4}
"""Additional information of a CBOR head -> bytes of the length (RFC 8949 section 3)."""


class RecordWriter:
    """Makes the bytes of a file, record by record, and its end."""

    def __init__(self) -> None:
        self._digest = hashlib.sha256()
        self._count = 0

    def encode(self, record: AnyRecord) -> bytes:
        """The record's bytes in the file. Raises InvalidSchema for one that is too large."""
        data = schema.encode(record)
        if len(data) > RECORD_BYTES_MAX:
            raise InvalidSchema(f"a record of {len(data)} bytes, at most {RECORD_BYTES_MAX}")
        item = _encode_head(len(data)) + data
        self._digest.update(item)
        self._count += 1
        return item

    def encode_end(self) -> bytes:
        return self.encode(LogsEnd(self._count, self._digest.digest()))


def read_records(read: Callable[[int], bytes]) -> Iterator[AnyRecord]:
    """Yield the records of a file, except the final `LogsEnd`, which is verified. `read(n)` must
    return the next n bytes, and fewer only at the end of the file. A record's length is checked
    before the record is read.

    Raises InvalidBytes at the first error. The records yielded so far are then unconfirmed, since
    the digest comes last.
    """
    digest = hashlib.sha256()
    count = 0
    while True:
        head, size = _read_head(read)
        data = _read_exactly(read, size)
        record = _decode(data)
        is_first = count == 0
        if is_first != isinstance(record, LogsHeader):
            raise InvalidSchema("the header comes first, and once")
        if isinstance(record, LogsEnd):
            if (record.records, record.digest) != (count, digest.digest()):
                raise InvalidSchema("the digest at the end is of other bytes: the file is damaged")
            if read(1):
                raise InvalidSchema("bytes after the end")
            return
        digest.update(head)
        digest.update(data)
        count += 1
        yield record


def _decode(data: bytes) -> AnyRecord:
    value = cbor.decode(data, size_max=RECORD_BYTES_MAX)
    return schema.convert_tagged(value, _KINDS, "a record")


def _encode_head(size: int) -> bytes:
    """The shortest CBOR head (major type 2, 0x40) of a byte string with `size` bytes."""
    if size < 24:
        return bytes((0x40 | size,))
    if size < 1 << 8:
        return bytes((0x58, size))
    if size < 1 << 16:
        return b"\x59" + size.to_bytes(2)
    return b"\x5a" + size.to_bytes(4)


def _read_head(read: Callable[[int], bytes]) -> tuple[bytes, int]:
    head = _read_exactly(read, 1)
    size = head[0] - 0x40
    if size in _LENGTH_SIZES:
        head += _read_exactly(read, _LENGTH_SIZES[size])
        size = int.from_bytes(head[1:])
    elif not 0 <= size < 24:
        raise InvalidCbor("not a sequence of byte strings")
    if _encode_head(size) != head:
        raise InvalidSchema("a length that is not spelled the shortest way")
    if size > RECORD_BYTES_MAX:
        raise InvalidSchema(f"a record of {size} bytes, at most {RECORD_BYTES_MAX} are allowed")
    return head, size


def _read_exactly(read: Callable[[int], bytes], size: int) -> bytes:
    data = read(size) if size else b""
    if len(data) != size:
        raise InvalidSchema("the file ends in the middle")
    return data
