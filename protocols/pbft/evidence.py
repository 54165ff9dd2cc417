"""Evidence of equivocation: two statements of one member that no honest member ever signs both.

Checkable by anyone from the bytes alone: same signer, kind and slot, two different digests, both
signatures good in this network, committee and epoch. A member signs at most one VIEW-CHANGE and one
NEW-VIEW for each view, so two that differ anywhere are evidence. Two copies of one statement are
not evidence, nor are two COMMITs that differ in their clock readings only.
"""

import hashlib
from dataclasses import dataclass

from crdt.log import Head
from identity import cbor, envelope, schema
from identity.errors import InvalidSchema
from protocols.ledger.operations.operation import EVIDENCE_BYTES_MAX
from protocols.messages import (
    NEW_VIEW_KIND,
    VIEW_CHANGE_KIND,
    VOTE_TYPES,
    Checkpoint,
    Commit,
    NewView,
    Prepare,
    PrePrepare,
    ViewChange,
)
from protocols.pbft.committee import Committee

_KINDS: dict[
    str, type[PrePrepare | Prepare | Commit | Checkpoint | Head | ViewChange | NewView]
] = {**VOTE_TYPES, VIEW_CHANGE_KIND: ViewChange, NEW_VIEW_KIND: NewView}


@dataclass(frozen=True, slots=True)
class Offence:
    """A member that signed contradictory statements. `id` identifies the signer, kind and slot, so
    different pairs of statements for one slot are the same offence."""

    offender: bytes
    id: bytes


@dataclass(frozen=True, slots=True)
class StatementPair:
    """Two contradictory statements, parsed. Neither signatures nor membership have been checked."""

    committee: bytes
    epoch: int
    kind: str
    slot: tuple[int, ...]
    statements: tuple[envelope.Statement, envelope.Statement]

    def name(self, network: bytes) -> Offence:
        """The offence that this pair would prove in `network`."""
        signer = self.statements[0].signer
        context = ["econode/equivocation", network, self.committee, self.epoch]
        content = cbor.encode([*context, signer, self.kind, *self.slot])
        return Offence(signer, hashlib.sha256(content).digest())


def check_equivocation(committee: Committee, first: bytes, second: bytes) -> Offence:
    """The offence that two statements prove. Raises InvalidBytes when they prove none."""
    pair = read_equivocation(first, second)
    if (pair.committee, pair.epoch) != (committee.id, committee.epoch):
        raise InvalidSchema("not votes of this committee and epoch")
    if not committee.is_member(pair.statements[0].signer):
        raise InvalidSchema("the signer is no member")
    for statement in pair.statements:
        statement.check(committee.network)
    return pair.name(committee.network)


def read_equivocation(first: bytes, second: bytes) -> StatementPair:
    """Parse two statements. Raises InvalidBytes unless they have the same signer, kind and slot,
    and contradict each other."""
    one, slot, digest = _parse_vote(first)
    other, other_slot, other_digest = _parse_vote(second)
    if (one.committee, one.epoch) != (other.committee, other.epoch):
        raise InvalidSchema("statements of different committees or epochs contradict nothing")
    if (one.signer, one.kind, slot) != (other.signer, other.kind, other_slot):
        raise InvalidSchema("statements of different signers, kinds or slots contradict nothing")
    if digest == other_digest:
        raise InvalidSchema("the two statements say the same")
    return StatementPair(one.committee, one.epoch, one.kind, slot, (one, other))


def read_epoch(data: bytes) -> int:
    """The epoch that a statement was signed for. Raises InvalidBytes."""
    return envelope.parse(data, size_max=EVIDENCE_BYTES_MAX).epoch


def _parse_vote(data: bytes) -> tuple[envelope.Statement, tuple[int, ...], tuple[bytes, ...]]:
    """Parse a statement. Also return its slot, and the values that all of the signer's statements
    for that slot must share.
    """
    statement = envelope.parse(data, size_max=EVIDENCE_BYTES_MAX)
    kind = _KINDS.get(statement.kind)
    if kind is None:
        raise InvalidSchema("not a vote")
    vote = schema.decode(statement.payload, kind, size_max=EVIDENCE_BYTES_MAX)
    match vote:
        case PrePrepare() | Prepare() | Commit():
            return statement, (vote.view, vote.seq), (vote.digest,)
        case Checkpoint():
            return statement, (vote.seq,), (vote.head, vote.state)
        case Head():
            return statement, (vote.position,), (vote.author, vote.hash)
        case ViewChange() | NewView():
            return statement, (vote.view,), (statement.payload,)
