"""The consensus core of one committee: the normal case of PBFT (sections 4.2 to 4.4 of Castro and
Liskov's paper). Of n members, f may be faulty, and q are a quorum.

    client ──operation──► every member (pool)
    primary: PRE-PREPARE(view, seq, digest) + batch
    backup:  PREPARE      when it accepts the proposal              [accepted is durable]
    member:  COMMIT       at a proposal and q-1 backups' PREPAREs   [prepared is durable]
    member:  executes     at q COMMITs, in order of position, and signs the log's new head

A slot's votes are counted by distinct signer and equal digest (`quorum.py`). A proposal counts as
its primary's prepare. The agreed time of a batch is the median of readings in COMMITs
(`clock.py`). Checkpoints, catching up and view changes stand in files of their own.

`Core` owns no clock: `now_ms` is for timers and never jumps; `clock.own` derives the member's
wall-clock reading from `now_ms`. Inputs that are late, early or repeated change nothing; a message
that no honest member would send raises InvalidBytes, and the caller blames the peer it came from.
"""

from collections.abc import Callable, Iterable, Sequence

import msgspec

from crdt.log import Head
from identity import envelope, schema
from identity.envelope import Context, Statement
from identity.errors import InvalidBytes, InvalidSchema
from identity.keys import PrivateKey
from protocols.messages import (
    BATCH_BYTES_MAX,
    BATCH_OPERATIONS_MAX,
    COMMIT_KIND,
    PRE_PREPARE_KIND,
    PREPARE_KIND,
    VOTE_BYTES_MAX,
    Checkpoint,
    Commit,
    Prepare,
    PreparedProof,
    PrePrepare,
    Propose,
    compute_batch_digest,
    decode_vote,
)
from protocols.pbft.application import Application
from protocols.pbft.checkpoint import SNAPSHOT_CHECKPOINTS, Checkpoints
from protocols.pbft.clock import ClockReadings
from protocols.pbft.committee import Committee
from protocols.pbft.epoch import find_end, note_end
from protocols.pbft.heads import Heads
from protocols.pbft.memory import SigningMemory
from protocols.pbft.pool import RequestPool, VerifiedOperation
from protocols.pbft.quorum import Check
from protocols.pbft.reproposals import Reproposals
from protocols.pbft.slot import AcceptedProposal, PreparedCertificate, PreparedRow, Slot
from protocols.pbft.suspicion import Suspicion
from protocols.pbft.view_change import ViewChanger
from protocols.step import BatchToStore, Equivocation, Persist, Send, Step

PIPELINE_MAX = 4
"""The most proposals of a primary that may be unexecuted at once. At this limit, requests
accumulate, so the next batch is larger."""
UNCERTIFIED_MAX = 64
"""How many positions a primary may propose beyond the last log head that q members signed. The
limit keeps VIEW-CHANGE messages small."""
PIPELINE_EARLY_OPERATIONS = 128
"""While a proposal is unexecuted, a primary proposes again only once this many requests wait."""

Load = Callable[[Sequence[bytes]], tuple[VerifiedOperation, ...]]
"""Verifies operations; raises InvalidBytes for the first that is not valid."""

Screen = Callable[[VerifiedOperation, bytes], bool]
"""The node owner's filter: whether this member may order a request that the given peer
delivered."""


class Core:
    """One member's part in one committee at one epoch."""

    def __init__(
        self,
        committee: Committee,
        key: PrivateKey,
        application: Application,
        check: Check,
        *,
        checkpoint_batches: int,
        snapshot_checkpoints: int = SNAPSHOT_CHECKPOINTS,
    ) -> None:
        self.committee = committee
        self.key = key
        self.application = application
        self.view = 0
        self.end = find_end(committee, application)
        """The position that decided the next epoch's members, once it is executed."""
        self.pool = RequestPool(application.get_next_nonce)
        self.clock = ClockReadings(committee)
        self.views = ViewChanger(self)
        self.suspicion = Suspicion(self)
        self.again = Reproposals(self)
        """The batches of earlier views that this member, as a new primary, must propose again."""
        self.memory = SigningMemory(self)
        self.checkpoints = Checkpoints(self, checkpoint_batches, snapshot_checkpoints)
        self.heads = Heads(self)
        self.check = check
        self.screens: list[Screen] = []
        self.slots: dict[int, Slot] = {}
        self.durable = application.get_position()
        self.next_position = self.durable + 1

    # --- properties and signing ---------------------------------------------------------------

    @property
    def me(self) -> bytes:
        return self.key.public

    @property
    def is_member(self) -> bool:
        return self.committee.is_member(self.me)

    @property
    def is_primary(self) -> bool:
        return self.committee.get_primary(self.view) == self.me

    @property
    def executed(self) -> int:
        return self.application.get_position()

    def sign(self, kind: str, payload: msgspec.Struct) -> Statement:
        context = Context(self.committee.network, self.committee.id, self.committee.epoch, kind)
        return envelope.sign(self.key, context, schema.encode(payload))

    def _passes_screens(self, request: VerifiedOperation, peer: bytes) -> bool:
        return all(screen(request, peer) for screen in self.screens)

    # --- inputs -------------------------------------------------------------------------------

    def on_requests(
        self, requests: Iterable[VerifiedOperation], now_ms: int, peer: bytes | None = None
    ) -> Step:
        """Add verified operations, from `peer` or from this node itself, to the pool for
        ordering."""
        step = Step()
        for request in requests:
            is_valid = self.application.admit(request.signer, request.operation) is None
            if is_valid and self._passes_screens(request, peer or self.me):
                self.pool.add(request, now_ms)
        self.propose(now_ms, step)
        self.suspicion.on_waiting(now_ms, step)
        return step

    def on_propose(self, statement: Statement, hop: Propose, load: Load, now_ms: int) -> Step:
        """Handle the primary's proposal (PRE-PREPARE). `load` verifies its operations, after the
        cheap checks. Raises InvalidBytes."""
        step = Step()
        message = schema.decode(statement.payload, PrePrepare, size_max=VOTE_BYTES_MAX)
        if not self._is_acceptable(statement, message):
            return step
        slot = self.get_slot(message.seq)
        if slot.proposal is not None:
            if slot.proposal.message.digest != message.digest:
                self.check(statement)
                step.evidence.append(Equivocation(slot.proposal.statement, statement))
            return step
        self.check(statement)
        expected = self.views.expected.get(message.seq)
        if expected not in (None, message.digest):
            # No blame: a lying primary may have sent the relaying peer a different NEW-VIEW.
            return step
        requests = load(hop.operations)
        if message.digest != compute_batch_digest(hop.time_ms, [r.digest for r in requests]):
            raise InvalidSchema("the proposal's digest is not its batch's")
        if expected is None:
            unseen = (request for request in requests if self.pool.get(request.digest) is None)
            if not all(self._passes_screens(request, statement.signer) for request in unseen):
                return step  # no blame: the primary may not know this node's filter
            try:
                self.clock.check(hop, message.seq, self.checkpoints.window, self.check)
            except InvalidBytes:
                if self.view == 0:
                    raise
                # No blame: the sender's NEW-VIEW may announce this batch, which then needs no clock
                # readings.
                return step
        slot.proposal = AcceptedProposal(message, statement, hop, requests)
        self.pool.note_proposed(requests)
        self._accept(slot, message, step)
        self._advance(slot, now_ms, step)
        return step

    def on_vote(
        self, statement: Statement, vote: object, step: Step, *, direct: bool, now_ms: int
    ) -> None:
        """Count a PREPARE, COMMIT, CHECKPOINT or signature of the log's head. `direct` is true if
        the signer delivered the vote itself. Raises InvalidBytes."""
        if not self.committee.is_member(statement.signer) or statement.signer == self.me:
            return
        match vote:
            case Prepare() | Commit():
                self._on_slot_vote(statement, vote, direct, now_ms, step)
            case Checkpoint():
                self.checkpoints.on_vote(statement, vote, direct, step)
            case Head():
                self.heads.on_vote(statement, vote, direct, step)
            case _:
                raise InvalidSchema("a proposal comes with its batch, not among votes")
        self.propose(now_ms, step)

    # --- proposing ----------------------------------------------------------------------------

    def propose(self, now_ms: int, step: Step) -> None:
        """As the primary, propose waiting requests as far as the pipeline and the window allow."""
        while self._may_propose():
            in_flight = self.next_position - 1 - self.executed
            if in_flight >= PIPELINE_MAX:
                return
            if in_flight and len(self.pool) < PIPELINE_EARLY_OPERATIONS:
                return
            is_due = self._is_deadline_due(now_ms)
            if not (in_flight or is_due):
                if not len(self.pool):
                    return
                until_ms = self.pool.find_gathered_ms(now_ms, self.application.awaits_company)
                if until_ms is not None:
                    step.wake(until_ms)
                    return
            oldest_position = self.next_position - self.checkpoints.window
            reading = self.clock.propose(oldest_position)
            if reading is None or self.clock.is_stale(oldest_position, now_ms):
                if in_flight:
                    return
                requests: list[VerifiedOperation] = []  # an empty batch brings fresh clock readings
            else:
                requests = self.pool.take(BATCH_OPERATIONS_MAX, BATCH_BYTES_MAX)
                if not requests and (in_flight or not is_due):
                    return
            time_ms, clock = reading or (0, ())
            position = self.next_position
            self.next_position = self.next_position + 1
            self.propose_at(position, requests, time_ms, clock, now_ms, step)

    def propose_at(
        self,
        position: int,
        requests: Sequence[VerifiedOperation],
        time_ms: int,
        clock: tuple[bytes, ...],
        now_ms: int,
        step: Step,
    ) -> None:
        digest = compute_batch_digest(time_ms, [request.digest for request in requests])
        message = PrePrepare(self.view, position, digest)
        statement = self.sign(PRE_PREPARE_KIND, message)
        hop = Propose(
            committee=self.committee.id,
            pre_prepare=statement.data,
            time_ms=time_ms,
            operations=tuple(request.data for request in requests),
            clock=clock,
        )
        slot = self.get_slot(position)
        slot.proposal = AcceptedProposal(message, statement, hop, tuple(requests))
        self._accept(slot, message, step)
        step.sends.append(Send(None, hop))
        self._advance(slot, now_ms, step)

    def _may_propose(self) -> bool:
        return (
            self.is_primary
            and self.views.is_active
            and self.memory.may_sign()
            and self.again.is_done()
            and self.next_position <= self.checkpoints.high
            and self.next_position <= self.heads.certified + UNCERTIFIED_MAX
        )

    def _is_deadline_due(self, now_ms: int) -> bool:
        return self.find_due_ms(now_ms) is not None

    def find_due_ms(self, now_ms: int) -> int | None:
        """The application's next deadline, if that has come."""
        deadline = self.application.get_next_deadline_ms()
        is_due = deadline is not None and deadline <= self.clock.estimate_ms(now_ms)
        return deadline if is_due else None

    # --- the normal case ----------------------------------------------------------------------

    def _is_acceptable(self, statement: Statement, message: PrePrepare) -> bool:
        return (
            message.view == self.view
            and self.views.is_active
            and statement.signer == self.committee.get_primary(self.view)
            and statement.signer != self.me
            and self._is_in_window(message.seq)
            and (message.seq > self.executed or message.seq in self.views.expected)
            and message.seq <= self.executed + 2 * UNCERTIFIED_MAX
        )

    def _is_in_window(self, position: int) -> bool:
        return self.checkpoints.low < position <= self.checkpoints.high

    def get_slot(self, position: int) -> Slot:
        if position not in self.slots:
            self.slots[position] = Slot(position)
        return self.slots[position]

    def _accept(self, slot: Slot, message: PrePrepare, step: Step) -> None:
        """Make the proposal durable and, as a backup, vote for it."""
        if not self.is_member or not self.memory.may_sign():
            return
        assert slot.proposal is not None
        step.persist.append(self._row("accepted", message, schema.encode(slot.proposal.hop)))
        if not self.is_primary:
            self._send_vote(self.vote_prepare(slot, message), step)

    def vote_prepare(self, slot: Slot, message: PrePrepare) -> Statement:
        """Sign this member's PREPARE for an accepted proposal, and count it in the slot."""
        vote = Prepare(message.view, message.seq, message.digest)
        slot.own_prepare = self.sign(PREPARE_KIND, vote)
        slot.prepares.add(slot.own_prepare, message.digest, is_verified=True, check=self.check)
        return slot.own_prepare

    def _on_slot_vote(
        self, statement: Statement, vote: Prepare | Commit, direct: bool, now_ms: int, step: Step
    ) -> None:
        if not self._is_in_window(vote.seq):
            return
        if vote.view > self.view or (vote.view == self.view and not self.views.is_active):
            self.views.keep_early(statement, vote, direct)
            return
        if vote.view < self.view:
            return
        slot = self.get_slot(vote.seq)
        if isinstance(vote, Prepare):
            if statement.signer == self.committee.get_primary(self.view):
                return
            tally, needed = slot.prepares, slot.own_commit is None
        else:
            tally, needed = slot.commits, slot.proof is None
        known = tally.has(statement.signer)
        if not direct and not known and needed:
            self.check(statement)
        elif not direct and not known:
            return
        is_verified = not (direct or known)  # add() checks what contradicts a known vote
        earlier = tally.add(statement, vote.digest, is_verified=is_verified, check=self.check)
        if earlier is not None:
            step.evidence.append(Equivocation(earlier, statement))
        if needed:
            self._advance(slot, now_ms, step)

    def _advance(self, slot: Slot, now_ms: int, step: Step) -> None:
        """Send the slot's COMMIT, mark it committed and execute it, as far as its votes allow."""
        if slot.proposal is None:
            return
        if slot.own_commit is None:
            self._try_prepare(slot, slot.proposal.message, now_ms, step)
        if slot.proof is None:
            self._try_commit(slot, slot.proposal.message, now_ms)
        if slot.proof is not None:
            self.execute_ready(now_ms, step)

    def _try_prepare(self, slot: Slot, message: PrePrepare, now_ms: int, step: Step) -> None:
        if not self.is_member or not self.memory.may_sign():
            return
        backups = self.committee.q - 1
        prepares = slot.prepares.collect(message.digest, backups, self.check) if backups else {}
        if prepares is None:
            return
        vote = Commit(message.view, message.seq, message.digest, self.clock.own.read(now_ms))
        slot.own_commit = self.sign(COMMIT_KIND, vote)
        assert slot.proposal is not None
        chosen = [statement.data for _, statement in sorted(prepares.items())][:backups]
        proof = PreparedProof(
            view=message.view,
            seq=message.seq,
            digest=message.digest,
            pre_prepare=slot.proposal.statement.data,
            prepares=tuple(chosen),
        )
        slot.prepared = PreparedCertificate(proof, slot.proposal.hop, slot.proposal.requests)
        row = PreparedRow(proof, schema.encode(slot.proposal.hop), slot.own_commit.data)
        step.persist.append(self._row("prepared", message, schema.encode(row)))
        slot.commits.add(slot.own_commit, message.digest, is_verified=True, check=self.check)
        self._send_vote(slot.own_commit, step)

    def _try_commit(self, slot: Slot, message: PrePrepare, now_ms: int) -> None:
        commits = slot.commits.collect(message.digest, self.committee.q, self.check)
        if commits is None:
            return
        for statement in commits.values():
            commit: Commit = decode_vote(COMMIT_KIND, statement.payload)
            self.clock.note(statement, commit, now_ms)
        chosen = sorted(commits.items())[: self.committee.q]
        slot.proof = tuple(statement.data for _, statement in chosen)

    def execute_ready(self, now_ms: int, step: Step) -> None:
        """Execute committed slots strictly in order of their sequence numbers."""
        while True:
            slot = self.slots.get(self.executed + 1)
            if slot is None or slot.proposal is None or slot.proof is None:
                break
            hop, requests = slot.proposal.hop, slot.proposal.requests
            since_ms = self.pool.get_oldest_ms()
            self.execute(slot.position, hop.time_ms, requests, slot.proof, now_ms, step)
            self.suspicion.on_batch(len(requests), since_ms, now_ms)
        self.propose(now_ms, step)

    def execute(
        self,
        position: int,
        time_ms: int,
        requests: Sequence[VerifiedOperation],
        proof: tuple[bytes, ...],
        now_ms: int,
        step: Step,
    ) -> None:
        """Execute one committed batch, which `proof` certifies."""
        digests = tuple(request.digest for request in requests)
        digest = compute_batch_digest(time_ms, digests)
        outcome = self.application.execute(position, time_ms, digest, requests)
        self.clock.own.follow(self.application.get_time_ms(), now_ms)
        self.pool.on_executed(requests, now_ms)
        self.pool.drop_refused(requests, self.application.admit)
        self.next_position = max(self.next_position, position + 1)
        step.executed.append(
            BatchToStore(
                committee=self.committee.id,
                position=position,
                digest=digest,
                time_ms=time_ms,
                operations=tuple(request.data for request in requests),
                operation_digests=digests,
                proof=proof,
                entry=outcome.entry,
                facts=outcome.facts,
            )
        )
        note_end(self, position, now_ms)
        self.heads.note_executed(step)
        self.checkpoints.on_executed(position, step)

    def on_durable(self, position: int, now_ms: int) -> Step:
        """Note that the ledger has stored all batches up to `position` durably. Only now does this
        member sign the log heads and checkpoints up to there, since others rely on its copy."""
        step = Step()
        if position > self.durable:
            self.durable = position
            self.checkpoints.on_durable(position, step)
            self.checkpoints.sign(position, step)
            self.heads.sign(position, step)
            self.propose(now_ms, step)
        return step

    # --- between views ------------------------------------------------------------------------

    @property
    def base(self) -> int:
        """The highest position of the log that a quorum signed."""
        return max(self.heads.certified, self.checkpoints.low)

    def get_base(self) -> tuple[int, bytes]:
        """Return `base` and its encoded certificate, which is empty at the start of an epoch."""
        holder = self.heads if self.heads.certified > self.checkpoints.low else self.checkpoints
        return self.base, b"" if holder.certificate is None else holder.certificate.encode()

    def is_waiting(self, now_ms: int) -> bool:
        """True while a request, a proposal or a due deadline waits for the primary."""
        return self.end is None and (
            self.pool.get_oldest_ms() is not None
            or any(
                slot.proposal and position > self.executed for position, slot in self.slots.items()
            )
            or self._is_deadline_due(now_ms)
        )

    def is_starving(self, now_ms: int, since_ms: int, patience_ms: int) -> bool:
        """True if some account's next request has waited longer than `patience_ms`, even if other
        requests were executed. Only time since `since_ms`, the start of this view, counts.
        """
        oldest = self.pool.get_oldest_ms()
        return (
            self.end is None and oldest is not None and now_ms - max(oldest, since_ms) > patience_ms
        )

    def on_view_entered(self, base: int, last: int) -> None:
        """Begin the present view: `last` is the highest sequence number that it proposes again."""
        for slot in self.slots.values():
            slot.begin_view()
        self.pool.begin_view()
        self.next_position = max(last, base, self.executed) + 1
        self.again.begin()

    def on_timer(self, now_ms: int, step: Step) -> None:
        """Do the timed work: view changes, requests for missing batches, and empty batches."""
        self.views.on_timer(now_ms, step)
        self.again.go_on(now_ms, step)
        self.propose(now_ms, step)

    def speak(self, now_ms: int, step: Step) -> None:
        """Vote on the proposals that were accepted while this member was not allowed to sign."""
        for position, slot in sorted(self.slots.items()):
            if position > self.executed and slot.proposal is not None:
                if slot.own_prepare is None:
                    self._accept(slot, slot.proposal.message, step)
                self._advance(slot, now_ms, step)
        self.again.go_on(now_ms, step)
        self.propose(now_ms, step)

    def resume(self, now_ms: int, step: Step) -> None:
        """After a restart: continue with every slot that is still open."""
        self.clock.own.follow(self.application.get_time_ms(), now_ms)
        self.memory.on_timer(now_ms, step)
        if self.executed > self.committee.start:
            self.heads.note_executed(step)
            self.heads.sign(self.executed, step)
        if self.end is not None:
            self.checkpoints.on_executed(self.end, step)
        self.checkpoints.sign(self.executed, step)
        self.again.begin()
        self.again.go_on(now_ms, step)
        for position in sorted(self.slots):
            if position > self.executed:
                self._advance(self.slots[position], now_ms, step)

    def _send_vote(self, statement: Statement, step: Step) -> None:
        step.votes.append((self.committee.id, statement.data))

    def _row(self, kind: str, vote: PrePrepare, data: bytes) -> Persist:
        return Persist(self.committee.id, kind, vote.view, vote.seq, data, self.committee.epoch)
