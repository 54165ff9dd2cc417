"""State transfer: how a member that is far behind gets the state instead of all batches (section
4.6 of Castro and Liskov's paper, with the tree of `protocols/state_tree.py`).

    idle ──behind──► asking ──offers──► fetching ──last chunk──► the state is loaded
                       ▲                    │ no source is left
                       └────────────────────┘

Nothing that a peer claims is believed. An offer carries the certificate of a checkpoint, q members'
signatures over the digest of the state, and size and root that give this digest; each chunk comes
with its path to that root. Chunks are requested from all members that offered the same state at
once, a limited number from each. A member that sends a wrong chunk is not asked again; one that
sends none is left alone for a while, and its chunks are requested from others. Chunks are kept on
disk as they come, and after a restart only the others are fetched.

An epoch is the period between two changes of membership; its end is a certified log entry that
names the next members. A state of a later epoch comes with the ends of the epochs before it, which
prove who may certify it. A member that loads such a state enters that epoch once the ledger holds
the state.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING

from identity import schema
from identity.certificate import Certificate
from identity.errors import InvalidBytes, InvalidCertificate, InvalidSchema
from protocols.ledger.proofs.light import EpochEnd
from protocols.ledger.semantics import SUPPORTED
from protocols.messages import (
    CERTIFICATE_BYTES_MAX,
    CHECKPOINT_KIND,
    CHUNKS_PER_FETCH_MAX,
    VOTE_BYTES_MAX,
    AskState,
    Checkpoint,
    FetchState,
    GiveState,
    OfferState,
)
from protocols.pbft.checkpoint import Diverged
from protocols.pbft.committee import Committee
from protocols.pbft.epoch import EpochEntry, note_end
from protocols.pbft.followed import Followed
from protocols.pbft.followers import FOLLOWERS_MAX
from protocols.state_tree import (
    StateTree,
    compute_digest,
    count_chunks,
    cut,
    hash_chunks,
    is_chunk,
)
from protocols.step import ChunkFetched, PeerFault, Persist, Send, Step, TransferBegun, Transferred

if TYPE_CHECKING:
    from protocols.pbft.core import Core

OFFER_WAIT_MS = 500
"""How long offers are waited for before one is chosen, unless every member has answered."""
SEEK_PAUSE_MS = 5_000
"""The pause before asking again, after no peer offered a useful state."""
CHUNK_TIMEOUT_MS = 2_000
"""How long a source may take to send any requested chunk; it doubles after each timeout."""
CHUNK_TIMEOUT_MS_MAX = 32_000
SHUN_MS = 10_000
LIAR_SHUN_MS = 600_000


@dataclass(frozen=True, slots=True)
class CertifiedState:
    """A state that q members certified."""

    checkpoint: Checkpoint
    certificate: Certificate
    size: int
    root: bytes

    @property
    def place(self) -> tuple[int, bytes]:
        """The position and the digest that identify the state."""
        return self.checkpoint.seq, self.checkpoint.state


@dataclass(slots=True)
class _Source:
    """A peer that offered a state. `asked` holds the chunks requested from it, which are due by
    `deadline_ms`."""

    target: CertifiedState | None = None
    asked: set[int] = field(default_factory=set)
    deadline_ms: int = 0
    timeout_ms: int = CHUNK_TIMEOUT_MS
    shunned_until_ms: int = 0
    has_answered: bool = False


class StateTransfer:
    """Finds, downloads, verifies and loads a certified state for a node that is far behind."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._sources: dict[bytes, _Source] = {}
        """The sources by peer. Only members and `followers` are sources, which bounds the size."""
        self.followers: frozenset[bytes] = frozenset()
        """Non-members that are also asked for a state."""
        self._target: CertifiedState | None = None
        self._chunks: dict[int, bytes] = {}
        self._asking_until_ms: int | None = None
        self._gain_min = 1
        self._idle_until_ms = 0
        self._is_fetching = False
        self._late_peers: set[bytes] = set()
        """Members that had not answered when the wait for offers ended without any."""
        self._proven_epochs = Followed(core.committee)
        self._asked_epoch = core.committee.epoch
        self.skipped: EpochEntry | None = None
        """Set when a loaded state belongs to a later epoch than the core's: the proof that this
        node needs to enter that epoch."""

    @property
    def is_active(self) -> bool:
        """True while a state is being sought or fetched; no batches are fetched meanwhile."""
        return self._is_fetching or self._asking_until_ms is not None

    @property
    def last(self) -> Committee:
        """The committee of the newest epoch that peers have proven. If this program does not
        support that committee's version of the rules, it accepts none of that committee's states.
        """
        return self._proven_epochs.last

    def count_chunks(self) -> tuple[int, int]:
        """Return (chunks received, chunks in total), or (0, 0) while no state is being fetched."""
        if self._target is None or not self._is_fetching:
            return 0, 0
        return len(self._chunks), count_chunks(self._target.size)

    def resume(
        self, certificate: bytes, size: int, root: bytes, chunks: Mapping[int, bytes]
    ) -> None:
        """Resume a transfer that an earlier process began. Raises InvalidBytes if the stored
        certificate, size or root is damaged; damaged chunks are detected once all have arrived.
        """
        target = self._parse(certificate, size, root)
        if target is not None:
            self._target = target
            self._chunks = dict(chunks)

    def seek(self, gain_min: int, now_ms: int, step: Step) -> None:
        """Look for a certified state at least `gain_min` positions ahead."""
        if not self.is_active and now_ms >= self._idle_until_ms:
            self._gain_min = gain_min
            self._request_offers(now_ms, step)

    def on_timer(self, now_ms: int, step: Step) -> None:
        if not self.is_active or self._is_reached():
            return
        for source in self._sources.values():
            if source.asked and now_ms >= source.deadline_ms:
                source.asked.clear()
                source.shunned_until_ms = now_ms + SHUN_MS
                source.timeout_ms = min(2 * source.timeout_ms, CHUNK_TIMEOUT_MS_MAX)
        if self._asking_until_ms is not None and now_ms >= self._asking_until_ms:
            self._choose(now_ms, step)
        elif self._is_fetching:
            self._request(now_ms, step)

    def _is_reached(self) -> bool:
        """End the transfer and return True if fetched batches have reached its target meanwhile."""
        if self._target is None or self._target.checkpoint.seq > self._core.executed:
            return False
        self._target, self._chunks = None, {}
        self._pause_until(0)
        return True

    # --- offers -------------------------------------------------------------------------------

    def _request_offers(self, now_ms: int, step: Step) -> None:
        self._is_fetching = False
        self._asking_until_ms = now_ms + OFFER_WAIT_MS
        if len(self._sources) > FOLLOWERS_MAX:  # former `followers`, which change
            self._sources.clear()
        for source in self._sources.values():
            source.target = None
            source.has_answered = False
            source.asked.clear()
        self._asked_epoch = self._proven_epochs.last.epoch
        ask = AskState(
            committee=self._core.committee.id, after=self._core.executed, epoch=self._asked_epoch
        )
        step.sends += [Send(peer, ask) for peer in (None, *sorted(self.followers))]
        step.wake(self._asking_until_ms)

    def on_offer(self, peer: bytes, offer: OfferState, now_ms: int) -> Step:
        """Handle a peer's offer of a state. Raises InvalidBytes if the offer's proof is invalid."""
        step = Step()
        core = self._core
        if not (core.committee.is_member(peer) or peer in self.followers) or peer == core.me:
            return step
        if not self.is_active:
            self._accept_certificate(offer, step)
            if peer not in self._late_peers:
                return step
            self._late_peers.remove(peer)
            self._asking_until_ms = now_ms + OFFER_WAIT_MS
            step.wake(self._asking_until_ms)
        self._proven_epochs.take(offer.epochs)
        self._accept_end_certificate(step)
        target = self._parse(offer.certificate, offer.size, offer.root)
        source = self._sources.setdefault(peer, _Source())
        source.target = target
        source.has_answered = True
        if self._is_fetching:
            self._request(now_ms, step)
        elif sum(source.has_answered for source in self._sources.values()) >= core.committee.n - 1:
            self._choose(now_ms, step)
        return step

    def ask_certificate(self, now_ms: int, step: Step) -> None:
        """As a non-member, ask the members in turn for the certificate of a state that this node
        has reached and wants to store.
        """
        core = self._core
        if (
            self.is_active
            or now_ms < self._idle_until_ms
            or not core.checkpoints.awaits_certificate()
        ):
            return
        self._idle_until_ms = now_ms + SEEK_PAUSE_MS
        member = core.committee.get_primary(now_ms // SEEK_PAUSE_MS)  # round robin by time
        ask = AskState(committee=core.committee.id, after=core.checkpoints.low)
        step.sends.append(Send(member, ask))

    def _accept_certificate(self, offer: OfferState, step: Step) -> None:
        if self._core.checkpoints.awaits_certificate():
            target = self._parse(offer.certificate, offer.size, offer.root)
            if (
                target is not None
                and target.certificate.context.epoch == self._core.committee.epoch
            ):
                self._core.checkpoints.accept(target.checkpoint, target.certificate, step)

    def _accept_end_certificate(self, step: Step) -> None:
        """If this node has executed the last batch of its epoch, take that batch's head certificate
        from the epoch ends that peers have sent."""
        core = self._core
        for end in self._proven_epochs.list_ends(core.committee.epoch + 1):
            if core.end is not None and end.entry.header.position == core.end:
                core.heads.accept(end.certificate, step)

    def _parse(self, data: bytes, size: int, root: bytes) -> CertifiedState | None:
        """Verify an offered state. None if the members of its epoch are unknown, or this program
        lacks their rules. Raises InvalidBytes.
        """
        certificate = Certificate.decode(
            data, self._core.committee.network, size_max=CERTIFICATE_BYTES_MAX
        )
        context = certificate.context
        if (context.kind, context.committee) != (CHECKPOINT_KIND, self._core.committee.id):
            raise InvalidCertificate("not the certificate of a checkpoint of this committee")
        committee = self._proven_epochs.find(context.epoch)
        if committee is None or committee.semantics > SUPPORTED:
            return None
        checkpoint = schema.decode(certificate.payload, Checkpoint, size_max=VOTE_BYTES_MAX)
        if checkpoint.state != compute_digest(size, root):
            raise InvalidSchema("size and root do not give the digest of the checkpoint")
        target = CertifiedState(checkpoint, certificate, size, root)
        if all(source.target != target for source in self._sources.values()):
            certificate.check(committee.members, committee.q)
        return target

    def _choose(self, now_ms: int, step: Step) -> None:
        """Begin, or continue, to fetch the best state that is offered."""
        self._asking_until_ms = None
        reached = self._core.executed + self._gain_min
        offered = [
            source.target
            for source in self._sources.values()
            if source.target is not None
            and source.target.checkpoint.seq >= reached
            and now_ms >= source.shunned_until_ms
        ]
        if not offered:
            if self._proven_epochs.last.epoch > self._asked_epoch:
                # Ask for the next epoch ends: one answer holds only a limited number.
                self._request_offers(now_ms, step)
            else:
                self._pause_until(now_ms + SEEK_PAUSE_MS)
                heard = {peer for peer, source in self._sources.items() if source.has_answered}
                self._late_peers = {*self._core.committee.members, *self.followers} - heard
            return
        known = None if self._target is None else self._target.place
        if not self._chunks or known not in [target.place for target in offered]:
            self._begin(max(offered, key=lambda target: target.checkpoint.seq), step)
        self._is_fetching = True
        self._go_on(now_ms, step)

    def _begin(self, target: CertifiedState, step: Step) -> None:
        self._target = target
        self._chunks = {}
        step.states.append(
            TransferBegun(
                committee=self._core.committee.id,
                position=target.checkpoint.seq,
                certificate=target.certificate.encode(),
                size=target.size,
                root=target.root,
            )
        )

    def _pause_until(self, until_ms: int) -> None:
        """Stop fetching until `until_ms`. Chunks on disk are kept for later."""
        self._is_fetching = False
        self._asking_until_ms = None
        self._idle_until_ms = until_ms
        self._late_peers.clear()
        for source in self._sources.values():
            source.target = None
            source.asked.clear()

    # --- chunks -------------------------------------------------------------------------------

    def _request(self, now_ms: int, step: Step) -> None:
        """Request missing chunks from every source, up to CHUNKS_PER_FETCH_MAX outstanding at
        each."""
        assert self._target is not None
        position = self._target.checkpoint.seq
        in_flight = set[int]().union(*(source.asked for source in self._sources.values()))
        all_chunks = set(range(count_chunks(self._target.size)))
        missing = iter(sorted(all_chunks - in_flight - self._chunks.keys()))
        has_source = False
        for peer, source in sorted(self._sources.items()):
            if source.target is None or source.target.place != self._target.place:
                continue
            if now_ms < source.shunned_until_ms:
                continue
            has_source = True
            capacity = CHUNKS_PER_FETCH_MAX - len(source.asked)
            wanted = tuple(islice(missing, capacity))
            if wanted:
                fetch = FetchState(
                    committee=self._core.committee.id, position=position, chunks=wanted
                )
                step.sends.append(Send(peer, fetch))
                if not source.asked:
                    source.deadline_ms = now_ms + source.timeout_ms
                source.asked.update(wanted)
            if source.asked:
                step.wake(source.deadline_ms)
        if not has_source:
            self._request_offers(now_ms, step)

    def on_chunk(self, peer: bytes, given: GiveState, now_ms: int) -> Step:
        step, source = Step(), self._sources.get(peer)
        if source is None or self._is_reached() or not self._is_fetching:
            return step
        target = self._target
        assert target is not None
        if given.position != target.checkpoint.seq:
            return step
        if not given.data:  # the source has replaced this state by a newer one
            source.target = None
            source.asked.clear()
            self._request(now_ms, step)
        elif not is_chunk(given.data, given.chunk, given.path, target.size, target.root):
            step.faults.append(PeerFault(peer, "a chunk that is not of the state it was asked for"))
            source.target = None
            source.asked.clear()
            source.shunned_until_ms = now_ms + LIAR_SHUN_MS
            self._request(now_ms, step)
        else:
            self._store_chunk(source, given, now_ms, step)
        return step

    def _store_chunk(self, source: _Source, reply: GiveState, now_ms: int, step: Step) -> None:
        """Store a verified chunk. A late one counts too, and clears its source's timeouts."""
        assert self._target is not None
        source.asked.discard(reply.chunk)
        source.timeout_ms = CHUNK_TIMEOUT_MS
        source.shunned_until_ms = 0
        source.deadline_ms = now_ms + source.timeout_ms
        if reply.chunk not in self._chunks:
            self._chunks[reply.chunk] = reply.data
            for other in self._sources.values():
                other.asked.discard(reply.chunk)
            slot = (self._core.committee.id, reply.position, reply.chunk)
            step.states.append(ChunkFetched(*slot, reply.data))
        self._go_on(now_ms, step)

    def _go_on(self, now_ms: int, step: Step) -> None:
        """Load the state if all of it is here: an earlier process may have fetched the last chunk
        and ended before the load was durable. Ask for the rest otherwise."""
        assert self._target is not None
        if len(self._chunks) == count_chunks(self._target.size):
            self._finish(self._target, now_ms, step)
        else:
            self._request(now_ms, step)

    def _finish(self, target: CertifiedState, now_ms: int, step: Step) -> None:
        data = b"".join(chunk for _, chunk in sorted(self._chunks.items()))
        leaves = hash_chunks(cut(data))
        if (len(data), StateTree(leaves).root) != (target.size, target.root):
            self._begin(target, step)  # chunks stored before the restart were damaged on disk
            self._request(now_ms, step)
            return
        self._pause_until(0)
        self._target = None
        self._chunks = {}
        self._load(target, data, leaves, now_ms, step)

    def _load(
        self, target: CertifiedState, data: bytes, leaves: bytes, now_ms: int, step: Step
    ) -> None:
        """Continue from a proven state. Raises Diverged when it cannot be loaded."""
        core = self._core
        checkpoint = target.checkpoint
        position = checkpoint.seq
        application = core.application
        committee = self._proven_epochs.find(target.certificate.context.epoch)
        assert committee is not None
        ends = self._proven_epochs.list_ends(committee.epoch)
        try:
            application.load_state(data, position, checkpoint.head)
        except InvalidBytes as error:
            raise Diverged(
                f"the state that a quorum certified at {position} cannot be loaded: {error}. Is "
                "this program older than the others'?"
            ) from error
        step.states.append(
            Transferred(
                committee=core.committee.id,
                position=position,
                certificate=target.certificate.encode(),
                head=checkpoint.head,
                digest=checkpoint.state,
                size=target.size,
                root=target.root,
                leaves=leaves,
                balances=application.list_balances(),
                tasks=application.list_tasks(),
                auctions=application.list_auctions(),
                epochs=ends,
            )
        )
        core.next_position = max(core.next_position, position + 1)
        core.again.forget(position)
        core.pool.forget_executed(now_ms)
        if ends:
            self._skip_to_epoch(target, committee, ends[-1], now_ms)
            return
        core.checkpoints.adopt(target.certificate, position)
        note_end(core, position, now_ms)
        core.heads.note_executed(step)
        core.execute_ready(now_ms, step)

    def _skip_to_epoch(
        self, target: CertifiedState, committee: Committee, end: EpochEnd, now_ms: int
    ) -> None:
        """Prepare to enter the later epoch of the loaded state, which happens once the state is
        durable. This member signs nothing for the skipped batches, since it did not execute them.
        """
        position = target.checkpoint.seq
        proof = target.certificate.encode()
        self.skipped = EpochEntry(
            committee,
            Certificate.decode(end.certificate, committee.network, size_max=CERTIFICATE_BYTES_MAX),
            Persist(committee.id, "stable", 0, position, proof, committee.epoch),
        )
        note_end(self._core, position, now_ms)
