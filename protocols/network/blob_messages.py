"""The messages of a blob transfer, and the actions that `blobs.py` asks of its caller (the host).

A blob is a task's input or result, identified by its SHA-256.
"""

import enum
from dataclasses import dataclass
from typing import Annotated

import msgspec

from identity.schema import Digest
from protocols.ledger.operations.operation import BlobBytes

CHUNK_BYTES = 256 << 10


class BlobOffer(msgspec.Struct, frozen=True, tag="blob-offer", kw_only=True):
    """Offers this blob for storage."""

    digest: Digest
    size: BlobBytes


class BlobWant(msgspec.Struct, frozen=True, tag="blob-want", kw_only=True):
    """Asks for one part of a blob. The offset BLOB_BYTES_MAX, beyond the end of every blob, asks
    for a BlobOffer instead, which gives the blob's size.
    """

    digest: Digest
    offset: BlobBytes
    size: Annotated[int, msgspec.Meta(ge=1, le=CHUNK_BYTES)]


class BlobChunk(msgspec.Struct, frozen=True, tag="blob-chunk", kw_only=True):
    digest: Digest
    offset: BlobBytes
    data: Annotated[bytes, msgspec.Meta(min_length=1, max_length=CHUNK_BYTES)]


class BlobHave(msgspec.Struct, frozen=True, tag="blob-have", kw_only=True):
    """Answer to an offer: the blob is stored here."""

    digest: Digest


class BlobMissing(msgspec.Struct, frozen=True, tag="blob-missing", kw_only=True):
    """The answer to BlobWant if the sender lacks the blob, or to BlobOffer if it will not store
    it."""

    digest: Digest


Message = BlobOffer | BlobWant | BlobChunk | BlobHave | BlobMissing


@dataclass(frozen=True, slots=True)
class SendBlobMessage:
    peer: bytes
    message: Message


@dataclass(frozen=True, slots=True)
class Lookup:
    """`peer` offers a blob: answer with `looked_up`.

    The host knows how large the blobs are that it needs, and refuses an offer of another size.
    """

    peer: bytes
    digest: bytes
    size: int


@dataclass(frozen=True, slots=True)
class ReadBlobPart:
    """`peer` wants a part: answer with `read_done`, without data if it is not here."""

    peer: bytes
    digest: bytes
    offset: int
    size: int


@dataclass(frozen=True, slots=True)
class Measure:
    """`peer` wants to know how large a blob is: answer with `measured`."""

    peer: bytes
    digest: bytes


@dataclass(frozen=True, slots=True)
class BeginBlob:
    """Open a writer for the blob. If one is already open for this digest, discard it and its
    data."""

    digest: bytes
    size: int


@dataclass(frozen=True, slots=True)
class WriteBlobPart:
    digest: bytes
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Complete:
    """All bytes are written: check and store the blob, then call `stored` or `corrupt`."""

    digest: bytes


@dataclass(frozen=True, slots=True)
class BlobFetchFailed:
    """The fetch is given up: drop its writer."""

    digest: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class OfferEnded:
    """An offer to `peer` has ended. `held`: the peer says that it now stores the blob."""

    peer: bytes
    digest: bytes
    held: bool


@dataclass(frozen=True, slots=True)
class Supplied:
    """`peer` has offered the blob and sent all of it, which shows that it has the content."""

    peer: bytes
    digest: bytes


@dataclass(frozen=True, slots=True)
class Misbehaved:
    """`peer` violated the protocol."""

    peer: bytes
    reason: str


Action = (
    SendBlobMessage
    | Lookup
    | ReadBlobPart
    | Measure
    | BeginBlob
    | WriteBlobPart
    | Complete
    | BlobFetchFailed
    | OfferEnded
    | Supplied
    | Misbehaved
)


class BlobOfferAnswer(enum.Enum):
    """The host's decision on a peer's offer."""

    HELD = "held"
    WANTED = "wanted"
    REFUSED = "refused"
