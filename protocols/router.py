"""Routes peers' messages to the PBFT core of their committee and epoch, and collects the cores'
output.

A frame is one encoded peer message (a "hop message"). An epoch is the period between two changes of
a committee's members or rules. The vote log is this member's durable record of what it signed.

There is no I/O: frames and the time come in, and a `Step` (the actions to perform) goes out, so the
simulator runs this same code. A frame that no honest peer would send becomes a `PeerFault` of the
peer that delivered it; it never changes a core's state and never ends the process.
"""

from collections.abc import Iterable, Sequence
from typing import get_args

from crdt.exchange import AntiEntropyMessage
from identity import cbor, envelope, schema
from identity.certificate import Certificate
from identity.envelope import Statement
from identity.errors import ForgedSignature, InvalidBytes, InvalidSchema
from protocols import usual
from protocols.extras.actors.messages import AboutActors
from protocols.ledger.briefs.messages import ToLight, ToMember
from protocols.ledger.evidence import TellEvidence
from protocols.ledger.requests import load_admissible, load_batch
from protocols.ledger.semantics import SUPPORTED
from protocols.membership.seats import AskSeat, ShowReadiness, TellSeat
from protocols.messages import (
    CERTIFICATE_BYTES_MAX,
    FRAME_BYTES_MAX,
    NEW_VIEW_KIND,
    PRE_PREPARE_KIND,
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    VOTE_BYTES_MAX,
    VOTE_TYPES,
    VOTES_MAX,
    AskMemory,
    AskState,
    Batches,
    CarryNewView,
    CarryViewChange,
    CommitteeMessage,
    FetchBatches,
    FetchBody,
    FetchState,
    GiveBody,
    GiveMemory,
    GiveReceipt,
    GiveState,
    Hop,
    OfferState,
    Propose,
    Status,
    Submit,
    Votes,
    WantReceipt,
    decode_vote,
)
from protocols.network.blob_messages import Message as BlobMessage
from protocols.pbft.catch_up import CatchUp
from protocols.pbft.core import Core
from protocols.pbft.epoch import find_entry
from protocols.pbft.followed import EndSeeker
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.restore import make_core, restore
from protocols.step import Certified, PeerFault, Persist, Send, Step
from protocols.tasks.task_logs import GiveTaskLog, WantTaskLog

FORGED_MAX = 8
"""After this many forged votes in one message, the rest of the message is ignored."""


FORGED_SUBMIT_VIOLATIONS = 4
"""The penalty points for a forged operation. They exceed a forged vote's, because the message may
be much longer."""


class _OtherEpoch(Exception):
    """Raised for a statement that belongs to this committee, but not to its present epoch."""

    def __init__(self, epoch: int) -> None:
        self.epoch = epoch


class Seat:
    """This node's consensus state in one committee: its PBFT core, and the logic for catching up.

    Each epoch has its own core, so `core` and `catch_up` are replaced when the members change.
    """

    def __init__(self, core: Core) -> None:
        self.core = core
        self.catch_up = CatchUp(core)
        self._is_halted = False
        self.ends: EndSeeker | None = None
        """Set while the ledger lacks the proofs of who the members of former epochs were."""
        self._later_rows: list[Persist] = []
        """Vote log rows of later epochs, kept until the ledger reaches those epochs. They exist
        when the ledger was lost or restored from a backup."""

    @property
    def is_halted(self) -> bool:
        """True while nothing is signed or executed; history is still served. See `halt` and
        `pause`."""
        return self._is_halted or self.is_paused

    @is_halted.setter
    def is_halted(self, is_halted: bool) -> None:
        self._is_halted = is_halted

    @property
    def is_paused(self) -> bool:
        return self.catch_up.is_paused

    def load(self, operations: Sequence[bytes]) -> tuple[VerifiedOperation, ...]:
        return load_batch(self.core, operations)

    def restore(self, rows: Iterable[Persist], now_ms: int) -> Step:
        """Restore the core from this committee's rows in the vote log, after a restart.

        If the committee's log stops at the last batch of an epoch, and this member had not yet
        entered the next epoch, the core resumes in the old epoch to finish it.
        """
        rows = list(rows)
        committee = self.core.committee
        epoch_rows = [row for row in rows if row.kind == "epoch"]
        if committee.epoch and self.core.executed == committee.start:
            former = self.core.application.find_committee(committee.epoch - 1)
            if former is not None and not any(row.epoch >= committee.epoch for row in epoch_rows):
                self._set_core(make_core(self.core, former))
        if self.core.committee.semantics > SUPPORTED:  # a newer program entered this epoch
            self.halt()
            return Step()
        epoch = self.core.committee.epoch
        self._later_rows = [row for row in rows if row.epoch > epoch]
        step = restore(self.core, rows, self.load, now_ms)
        for row in epoch_rows:  # the ledger may have lost these certificates
            proof = Certificate.decode(row.data, committee.network, size_max=CERTIFICATE_BYTES_MAX)
            if row.seq <= self.core.executed:
                step.certified.append(Certified(committee.id, row.seq, proof))
        return self._go_on(step, now_ms)

    def halt(self) -> None:
        """Stop taking part in consensus, because a quorum forked the log, or the committee moved to
        rules that this program does not know (docs/adr/0018-forks-and-frozen-committees.md,
        docs/adr/0025-versions.md).

        The halt is not stored: after a restart the fork is proven again, and a newer program can
        enter the epoch that this one cannot.
        """
        self.is_halted = True

    def pause(self) -> None:
        """Take no part until `unpause`, because a peer holds a history that contradicts this one.
        Peers still learn where this node stands, and can fetch its batches and states."""
        self.catch_up.is_paused = True

    def unpause(self, durable: int, now_ms: int) -> Step:
        """End a pause. The ledger has synced everything up to `durable`."""
        self.catch_up.is_paused = False
        step = self.on_durable(durable, now_ms)
        self.catch_up.announce_resumed(now_ms, step)
        return step

    def end_wait(self, now_ms: int) -> Step:
        """Stop waiting for followers' batches after a restore from a backup; see
        `SigningMemory.end_wait`."""
        if self.is_halted:
            return Step()
        return self._go_on(self.catch_up.end_wait(now_ms), now_ms)

    def on_timer(self, now_ms: int) -> Step:
        if self.is_halted:
            return self.catch_up.announce_paused(now_ms) if self.is_paused else Step()
        step = self.catch_up.on_timer(now_ms)
        if self.ends is not None and self.ends.is_done(self.core.committee):
            self.ends = None
        if self.ends is not None:
            self.ends.on_timer(self.core, now_ms, step)
        return self._go_on(step, now_ms)

    def on_link(self, peer: bytes, is_up: bool, now_ms: int) -> Step:
        """Note that the connection to `peer` came up or broke, to detect a dead primary sooner."""
        step = Step()
        if self.is_halted:
            return step
        self.core.suspicion.on_link(peer, is_up, now_ms, step)
        if is_up:
            self.catch_up.on_connected(peer)
        return step

    def on_refused(self, peer: bytes, now_ms: int) -> Step:
        """The transport's first attempt to restore its link to `peer` failed."""
        step = Step()
        if not self.is_halted:
            self.core.suspicion.on_refused(peer, now_ms, step)
        return step

    def resign(self, now_ms: int) -> Step:
        """Note that this node is about to stop. If it is the primary, it asks the members to
        replace it."""
        step = Step()
        self.core.suspicion.resign(now_ms, step)
        return step

    def set_clock_offset(self, offset_ms: int) -> None:
        """Set the difference between the wall clock and the monotonic `now_ms` that the cores
        get."""
        self.core.clock.own.offset_ms = offset_ms

    def on_durable(self, position: int, now_ms: int) -> Step:
        """Note that the ledger has synced all batches up to `position` to disk."""
        if self.is_halted:
            return Step()
        return self._go_on(self.core.on_durable(position, now_ms), now_ms)

    def on_own_requests(self, requests: Iterable[VerifiedOperation], now_ms: int) -> Step:
        """Pass operations that this node signed itself to the core for ordering."""
        if self.is_halted:
            return Step()
        return self._go_on(self.core.on_requests(requests, now_ms), now_ms)

    def handle(self, peer: bytes, message: CommitteeMessage, now_ms: int) -> Step:
        """Handle one message of `peer`. Raises InvalidBytes if it violates the protocol."""
        if self.is_halted:
            return self._serve_halted(peer, message, now_ms)
        self.core.views.note_heard(peer, now_ms)
        try:
            step = self._handle(peer, message, now_ms)
        except _OtherEpoch as other:
            step = self.catch_up.on_other_epoch(peer, other.epoch, now_ms)
        return self._go_on(step, now_ms)

    def _serve_halted(self, peer: bytes, message: CommitteeMessage, now_ms: int) -> Step:
        match message:
            case FetchBatches():
                return self.catch_up.on_fetch(peer, message)
            case AskState() | FetchState() if self.is_paused:
                return self._handle(peer, message, now_ms)
            case Status() if self.is_paused and self.core.is_member:
                return self.catch_up.announce_paused(now_ms, peer)
            case _:
                return Step()

    def _go_on(self, step: Step, now_ms: int) -> Step:
        """Enter the next epoch, if the present one is over and this program knows the next one's
        rules. The certificate that ends the old epoch is persisted before anything is sent in the
        new.
        """
        if step.executed:
            self.catch_up.notify_followers(now_ms, step)
        while entry := find_entry(self.core, self.catch_up.transfer.skipped):
            committee = entry.committee
            former_catch_up = self.catch_up
            if committee.semantics > SUPPORTED:
                self.halt()
                break
            self._set_core(make_core(self.core, committee))
            proof = entry.certificate.encode()
            row = Persist(committee.id, "epoch", 0, committee.start, proof, committee.epoch)
            step.persist.append(row)
            rows = list(self._later_rows)
            if entry.stable is not None:
                rows.append(entry.stable)
            step.extend(restore(self.core, rows, self.load, now_ms))
            self.catch_up.follow(former_catch_up, now_ms, step)
            step.wake(now_ms)
        return step

    def _set_core(self, core: Core) -> None:
        core.suspicion.follow(self.core.suspicion)
        former = self.catch_up
        self.core = core
        self.catch_up = CatchUp(core)
        self.catch_up.transfer_batches_min = former.transfer_batches_min
        self.catch_up.is_paused = former.is_paused

    def _handle(self, peer: bytes, message: CommitteeMessage, now_ms: int) -> Step:  # noqa: C901 (one branch for each type)
        match message:
            case Votes():
                return self._on_votes(peer, message, now_ms)
            case Propose():
                return self._on_propose(message, now_ms)
            case Submit():
                return self._on_submit(peer, message, now_ms)
            case Status():
                return self.catch_up.on_status(peer, message, now_ms)
            case FetchBatches():
                return self.catch_up.on_fetch(peer, message)
            case Batches():
                return self.catch_up.on_batches(peer, message, self.load, now_ms)
            case AskState():
                return self.catch_up.server.on_ask(peer, message, now_ms)
            case OfferState():
                step = self.catch_up.on_offer(peer, message, now_ms)
                if self.ends is not None:
                    self.ends.on_offer(message, step)
                return step
            case FetchState():
                return self.catch_up.server.on_fetch(peer, message, now_ms)
            case GiveState():
                return self.catch_up.on_chunk(peer, message, now_ms)
            case CarryViewChange():
                statement = self._parse_change(message.statement, VIEW_CHANGE_KIND)
                return self.core.views.on_view_change(statement, now_ms)
            case CarryNewView():
                statement = self._parse_change(message.statement, NEW_VIEW_KIND)
                return self.core.views.on_new_view(statement, now_ms)
            case AskMemory() | GiveMemory() if message.epoch != self.core.committee.epoch:
                raise _OtherEpoch(message.epoch)
            case AskMemory():
                return self.core.memory.on_ask(peer)
            case GiveMemory():
                return self.core.memory.on_answer(peer, message, now_ms)
            case FetchBody():
                return self.core.again.on_fetch_body(peer, message)
            case GiveBody():
                return self.core.again.on_give_body(message, self.load, now_ms)

    def _on_votes(self, peer: bytes, message: Votes, now_ms: int) -> Step:
        step = Step()
        other_epoch = None
        forged = 0
        for data in message.statements:
            if forged == FORGED_MAX:
                break
            try:
                statement = self._parse(data)
                if statement.kind not in VOTE_TYPES:
                    raise InvalidSchema(f"{statement.kind[:32]!r} is no vote")
                vote = decode_vote(statement.kind, statement.payload)
                direct = statement.signer == peer
                self.core.on_vote(statement, vote, step, direct=direct, now_ms=now_ms)
            except ForgedSignature as error:
                forged += 1
                step.faults.append(PeerFault(peer, str(error), violations=1))
            except InvalidBytes as error:
                step.faults.append(PeerFault(peer, str(error)))
            except _OtherEpoch as error:
                other_epoch = error
        if other_epoch is not None:
            step.extend(self.catch_up.on_other_epoch(peer, other_epoch.epoch, now_ms))
        return step

    def _on_propose(self, message: Propose, now_ms: int) -> Step:
        statement = self._parse(message.pre_prepare)
        if statement.kind != PRE_PREPARE_KIND:
            raise InvalidSchema("a proposal without a PRE-PREPARE")
        return self.core.on_propose(statement, message, self.load, now_ms)

    def _on_submit(self, peer: bytes, message: Submit, now_ms: int) -> Step:
        requests, fault = load_admissible(self.core, message.operations)
        step = self.core.on_requests(requests, now_ms, peer)
        if fault is not None:
            violations = FORGED_SUBMIT_VIOLATIONS if isinstance(fault, ForgedSignature) else 0
            step.faults.append(PeerFault(peer, str(fault), violations))
        return step

    def _parse_change(self, data: bytes, kind: str) -> Statement:
        statement = self._parse(data, VIEW_CHANGE_BYTES_MAX)
        if statement.kind != kind:
            raise InvalidSchema(f"not a {kind}")
        return statement

    def _parse(self, data: bytes, size_max: int = VOTE_BYTES_MAX) -> Statement:
        statement = envelope.parse(data, size_max=size_max)
        committee = self.core.committee
        if statement.committee != committee.id:
            raise InvalidSchema("a vote of another committee")
        if statement.epoch != committee.epoch:
            raise _OtherEpoch(statement.epoch)
        return statement


class Router:
    """Passes each input to this node's `Seat` in the committee concerned."""

    def __init__(self, seats: Iterable[Seat] = ()) -> None:
        self.seats = {seat.core.committee.id: seat for seat in seats}

    def add(self, seat: Seat) -> None:
        """Add a seat. Raises ValueError for a second seat in one committee, which could vote
        twice."""
        committee = seat.core.committee.id
        if committee in self.seats:
            raise ValueError(f"committee {committee.hex()} has a seat already")
        self.seats[committee] = seat

    def handle(self, peer: bytes, message: CommitteeMessage, now_ms: int) -> Step:
        """Handle one message from a peer. Faults are returned in the step; nothing is raised."""
        seat = self.seats.get(message.committee)
        if seat is None:
            return Step()
        try:
            return seat.handle(peer, message, now_ms)
        except InvalidBytes as error:
            return Step(faults=[PeerFault(peer, str(error))])

    def on_timer(self, now_ms: int) -> Step:
        step = Step()
        for seat in self.seats.values():
            step.extend(seat.on_timer(now_ms))
        return step

    def on_link(self, peer: bytes, is_up: bool, now_ms: int) -> Step:
        step = Step()
        for seat in self.seats.values():
            step.extend(seat.on_link(peer, is_up, now_ms))
        return step

    def on_refused(self, peer: bytes, now_ms: int) -> Step:
        step = Step()
        for seat in self.seats.values():
            step.extend(seat.on_refused(peer, now_ms))
        return step

    def resign(self, now_ms: int) -> Step:
        step = Step()
        for seat in self.seats.values():
            step.extend(seat.resign(now_ms))
        return step


AnyHop = (
    CommitteeMessage
    | WantReceipt
    | GiveReceipt
    | BlobMessage
    | AntiEntropyMessage
    | TellEvidence
    | AboutActors
    | WantTaskLog
    | GiveTaskLog
    | ToMember
    | ToLight
    | ShowReadiness
    | AskSeat
    | TellSeat
)
"""The union of all peer messages."""


_HOPS: dict[str, type[AnyHop]] = {
    str(kind.__struct_config__.tag): kind for kind in get_args(AnyHop)
}


def decode_frame(frame: bytes) -> AnyHop:
    """The hop message in a frame. Raises InvalidBytes.

    The class is looked up by its tag: converting to the union itself would cost more than all
    the rest, since msgspec prepares an ad-hoc union anew at each call.
    """
    if (votes := usual.read_votes(frame)) is not None:
        committee, statements = votes
        return Votes(committee=committee, statements=statements)
    value = cbor.decode_hop(frame, size_max=FRAME_BYTES_MAX)
    return schema.convert_tagged(value, _HOPS, "a hop message")


def encode_frame(
    message: Hop | BlobMessage | AntiEntropyMessage | TellEvidence | AboutActors,
) -> bytes:
    if type(message) is Votes:
        return usual.write_votes(message.committee, message.statements) or schema.encode(message)
    return schema.encode(message)


def pack_votes(step: Step) -> list[Send]:
    """Join a step's votes into as few broadcasts as possible, with at most VOTES_MAX in each."""
    by_committee: dict[bytes, list[bytes]] = {}
    for committee, statement in step.votes:
        by_committee.setdefault(committee, []).append(statement)
    return [
        Send(None, Votes(committee=committee, statements=tuple(votes[i : i + VOTES_MAX])))
        for committee, votes in by_committee.items()
        for i in range(0, len(votes), VOTES_MAX)
    ]
