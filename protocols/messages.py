"""All messages between members and peers, except operations.

There are two kinds. *Statements* are signed, so anybody can check them wherever they come from
(`identity/envelope.py`). Their payloads are the structs of the first part and reject unknown
fields. *Hop messages*, in the second part, travel over one connection, which authenticates their
sender. They tolerate unknown fields, so that newer peers can add some.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated, Any

import msgspec

from crdt.log import HEAD_KIND, Head
from identity import cbor, schema
from identity.schema import U63, CommitteeId, Digest, TimeMs
from protocols import usual
from protocols.state_tree import (
    CHUNKS_MAX,
    PATH_MAX,
    STATE_BYTES_MAX,
    STATE_CHUNK_BYTES,
)

FRAME_BYTES_MAX = 1 << 20
"""Longest hop message, in bytes."""
BATCH_BYTES_MAX = 512 * 1024
BATCH_OPERATIONS_MAX = 1_024
VOTE_BYTES_MAX = 1_024
VOTES_CACHED_MAX = 1_024
VOTES_MAX = 512
QUORUM_MAX = 100
BATCHES_MAX = 256
PREPARED_MAX = 1_024
CERTIFICATE_BYTES_MAX = 64 * 1024
VIEW_CHANGE_BYTES_MAX = FRAME_BYTES_MAX - 1_024
CHUNKS_PER_FETCH_MAX = 8
EPOCH_END_BYTES_MAX = 128 * 1024
EPOCHS_OFFERED_MAX = 1_024

VoteBytes = Annotated[bytes, msgspec.Meta(max_length=VOTE_BYTES_MAX)]
OptionalDigest = Annotated[bytes, msgspec.Meta(max_length=32)]

# --- statements -------------------------------------------------------------------------------


class SignedPayload(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Base of signed payloads."""


class PrePrepare(SignedPayload, frozen=True):
    """The primary of `view` proposes the batch `digest` at `seq`."""

    view: U63
    seq: U63
    digest: Digest


class Prepare(SignedPayload, frozen=True):
    """A backup accepts the proposal."""

    view: U63
    seq: U63
    digest: Digest


class Commit(SignedPayload, frozen=True):
    """A member holds a prepared certificate. `clock_ms` is its reading of the time."""

    view: U63
    seq: U63
    digest: Digest
    clock_ms: TimeMs


class Checkpoint(SignedPayload, frozen=True):
    """The hash of the log's head and the digest of the whole state after `seq`
    (`protocols/state_tree.py`)."""

    seq: U63
    head: Digest
    state: Digest


class PreparedProof(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A prepared certificate: the PRE-PREPARE and q-1 PREPAREs of distinct backups."""

    view: U63
    seq: U63
    digest: Digest
    pre_prepare: VoteBytes
    prepares: Annotated[tuple[VoteBytes, ...], msgspec.Meta(max_length=QUORUM_MAX)]


class ViewChange(SignedPayload, frozen=True):
    """Announces that the signer has left all views below `view`.

    `certificate` proves the log's head, or the checkpoint, at `base`. It is empty if `base` is
    where the epoch starts: nobody votes in an epoch without the certificate of that position.
    `prepared` holds, for each later sequence number, the certificate of the highest view.
    """

    view: U63
    base: U63
    certificate: Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)]
    prepared: Annotated[tuple[PreparedProof, ...], msgspec.Meta(max_length=PREPARED_MAX)]


class Assigned(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A batch that a new view proposes again at `seq`: the digest of a prepared batch, or of the
    empty null batch."""

    seq: U63
    digest: Digest


class NewView(SignedPayload, frozen=True):
    """The primary of `view` begins that view. `view_changes` are the SHA-256 of q VIEW-CHANGE
    statements. `proposals` is computed from them, and every backup computes it again.
    """

    view: U63
    view_changes: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=QUORUM_MAX)]
    proposals: Annotated[tuple[Assigned, ...], msgspec.Meta(max_length=PREPARED_MAX)]


VIEW_CHANGE_KIND = "view_change"
NEW_VIEW_KIND = "new_view"
PRE_PREPARE_KIND = "pre_prepare"
PREPARE_KIND = "prepare"
COMMIT_KIND = "commit"
CHECKPOINT_KIND = "checkpoint"

VOTE_TYPES: dict[str, type[PrePrepare | Prepare | Commit | Checkpoint | Head]] = {
    PRE_PREPARE_KIND: PrePrepare,
    PREPARE_KIND: Prepare,
    COMMIT_KIND: Commit,
    CHECKPOINT_KIND: Checkpoint,
    HEAD_KIND: Head,
}


@lru_cache(VOTES_CACHED_MAX)
def decode_vote(kind: str, payload: bytes) -> Any:
    """The payload of a statement whose type is in `VOTE_TYPES`. Cached because a COMMIT arrives as
    a vote, and again in proposals and proofs. Raises InvalidBytes."""
    vote_type = VOTE_TYPES[kind]
    if (fields := usual.read_slot_vote(payload)) is not None:
        view, seq, digest, clock_ms = fields
        if vote_type is Commit and clock_ms is not None:
            return Commit(view, seq, digest, clock_ms)
        if (vote_type is Prepare or vote_type is PrePrepare) and clock_ms is None:
            return vote_type(view, seq, digest)
    return schema.decode(payload, vote_type, size_max=VOTE_BYTES_MAX)


def compute_batch_digest(time_ms: int, operation_digests: Sequence[bytes]) -> bytes:
    """The digest that a slot's votes sign: of the proposed time and the operations, in order."""
    content = ["econode/batch", time_ms, list(operation_digests)]
    return hashlib.sha256(cbor.encode_ordered(content)).digest()


# --- hop messages -----------------------------------------------------------------------------


class Hop(msgspec.Struct, frozen=True, tag_field="type", kw_only=True):
    """Base of hop messages about one committee."""

    committee: CommitteeId


class Submit(Hop, frozen=True, tag="submit"):
    """Operations for ordering; clients send theirs to every member."""

    operations: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=BATCH_OPERATIONS_MAX)]


class Propose(Hop, frozen=True, tag="propose"):
    """A PRE-PREPARE with its batch. `clock` holds the COMMIT statements whose clock readings
    have `time_ms` as their median."""

    pre_prepare: VoteBytes
    time_ms: TimeMs
    operations: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=BATCH_OPERATIONS_MAX)]
    clock: Annotated[tuple[VoteBytes, ...], msgspec.Meta(max_length=QUORUM_MAX)]


class Votes(Hop, frozen=True, tag="votes"):
    """PREPARE, COMMIT, CHECKPOINT and head statements."""

    statements: Annotated[tuple[VoteBytes, ...], msgspec.Meta(max_length=VOTES_MAX)]


class Status(Hop, frozen=True, tag="status"):
    """The sender's own report of its progress. One member's claim proves nothing."""

    epoch: U63
    view: U63
    active: bool
    """False between the VIEW-CHANGE for `view` and its NEW-VIEW."""
    stable: U63
    executed: U63
    certified: U63
    waiting: bool
    complains: bool = False
    """The sender wants to replace the primary of `view` without waiting for the timer. If it is
    that primary, it resigns.
    """
    clock_ms: TimeMs = 0
    """The sender's wall clock, used only to tell people whose clock is wrong."""
    head: OptionalDigest = b""
    """The hash of the sender's log entry at `executed`. Earlier releases send none."""
    paused: bool = False
    """The sender signs nothing for now. Either it was restored from a backup, as the only member or
    as a non-member, or it has seen a history that contradicts its own.
    """


class FetchBatches(Hop, frozen=True, tag="fetch_batches"):
    """Asks for the committed batches from position `start` on."""

    start: U63


class CommittedBatch(msgspec.Struct, frozen=True):
    """A batch with q COMMIT statements over its digest. `certificate` certifies the log's head
    after the batch. If the sender has it, it is included for a batch that ends an epoch and for the
    last batches of an answer."""

    seq: U63
    time_ms: TimeMs
    operations: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=BATCH_OPERATIONS_MAX)]
    proof: Annotated[tuple[VoteBytes, ...], msgspec.Meta(max_length=QUORUM_MAX)]
    certificate: Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)] = b""


class Batches(Hop, frozen=True, tag="batches"):
    """The answer to FetchBatches: as many consecutive batches as fit. `previous` is the hash of the
    sender's log entry before the first of them; earlier releases send none."""

    batches: Annotated[tuple[CommittedBatch, ...], msgspec.Meta(max_length=BATCHES_MAX)]
    previous: OptionalDigest = b""


ChunkIndex = Annotated[int, msgspec.Meta(ge=0, le=CHUNKS_MAX - 1)]


class AskState(Hop, frozen=True, tag="ask_state", omit_defaults=True):
    """Asks for a certified state beyond `after`. If `epoch` is given, the asker knows the members
    up to that epoch and also wants proof of those after it."""

    after: U63
    epoch: U63 | None = None


class OfferState(Hop, frozen=True, tag="offer_state", omit_defaults=True):
    """The newest certified state that the sender holds: its checkpoint's certificate, and the size
    and root that give the certified digest. `epochs` are the ends of epochs (`light.EpochEnd`) from
    the requested epoch on, as many as fit."""

    certificate: Annotated[bytes, msgspec.Meta(max_length=CERTIFICATE_BYTES_MAX)]
    size: Annotated[int, msgspec.Meta(ge=1, le=STATE_BYTES_MAX)]
    root: Digest
    epochs: Annotated[
        tuple[Annotated[bytes, msgspec.Meta(max_length=EPOCH_END_BYTES_MAX)], ...],
        msgspec.Meta(max_length=EPOCHS_OFFERED_MAX),
    ] = ()


class FetchState(Hop, frozen=True, tag="fetch_state"):
    """Asks for these chunks of the state at `position`."""

    position: U63
    chunks: Annotated[
        tuple[ChunkIndex, ...], msgspec.Meta(min_length=1, max_length=CHUNKS_PER_FETCH_MAX)
    ]


class GiveState(Hop, frozen=True, tag="give_state"):
    """One chunk of the state at `position` with its audit path; no data if the sender no longer has
    it."""

    position: U63
    chunk: ChunkIndex
    data: Annotated[bytes, msgspec.Meta(max_length=STATE_CHUNK_BYTES)]
    path: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=PATH_MAX)]


class CarryViewChange(Hop, frozen=True, tag="carry_view_change"):
    """A VIEW-CHANGE statement, sent by its signer or forwarded."""

    statement: Annotated[bytes, msgspec.Meta(max_length=VIEW_CHANGE_BYTES_MAX)]


class CarryNewView(Hop, frozen=True, tag="carry_new_view"):
    """A NEW-VIEW statement. The VIEW-CHANGEs that it names are sent before it on the same
    stream."""

    statement: Annotated[bytes, msgspec.Meta(max_length=VIEW_CHANGE_BYTES_MAX)]


class FetchBody(Hop, frozen=True, tag="fetch_body"):
    """Asks for the batch with this digest, which the new primary must propose again at `seq`."""

    seq: U63
    digest: Digest


class GiveBody(Hop, frozen=True, tag="give_body"):
    """The answer to FetchBody."""

    seq: U63
    time_ms: TimeMs
    operations: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=BATCH_OPERATIONS_MAX)]


class AskMemory(Hop, frozen=True, tag="ask_memory"):
    """Asks for the newest statements that the asker itself signed in this epoch. Sent after every
    start and at the beginning of every epoch."""

    epoch: U63


class GiveMemory(Hop, frozen=True, tag="give_memory"):
    """The answer to AskMemory: statements that the asker signed, and the highest sequence number
    that the sender knows.
    """

    epoch: U63
    highest: U63
    statements: Annotated[tuple[VoteBytes, ...], msgspec.Meta(max_length=3)]
    view_change: Annotated[bytes, msgspec.Meta(max_length=VIEW_CHANGE_BYTES_MAX)]


class WantReceipt(Hop, frozen=True, tag="want_receipt"):
    """Asks a member to sign a receipt that says that it stores these blobs."""

    blobs: Annotated[tuple[Digest, ...], msgspec.Meta(min_length=1, max_length=64)]


class GiveReceipt(Hop, frozen=True, tag="give_receipt"):
    """A signed `receipt` statement, without blobs that the sender does not hold."""

    receipt: Annotated[bytes, msgspec.Meta(max_length=8 * 1024)]


CommitteeMessage = (
    Submit
    | Propose
    | Votes
    | Status
    | FetchBatches
    | Batches
    | AskState
    | OfferState
    | FetchState
    | GiveState
    | CarryViewChange
    | CarryNewView
    | FetchBody
    | GiveBody
    | AskMemory
    | GiveMemory
)
