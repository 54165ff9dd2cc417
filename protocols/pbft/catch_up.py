"""Retransmission and catching up: how a member that missed something gets it.

Members tell each other their positions (`Status`), seldom when all is well and often when they are
stuck. A member that is ahead repeats its own statements for the slots that are still open. What is
already committed is fetched from a peer's ledger, each batch with q COMMITs over its digest:
nothing that a peer merely claims, its height included, is believed. A peer that does not answer a
fetch is left alone for a while and another one is asked; its answer still counts when it comes. A
member that is very far behind, or finds nobody who still holds the batches, fetches a state instead
(`state_transfer.py`). The only member of a committee, restored from a backup, gets both from its
followers. A node that reaches too few of the members that it knows gets both from its `guides`.

The committee has n members, of which f may be faulty; q members are a quorum. A position is the
sequence number of a batch, and a peer's "claim" is the last position that it says it has executed.
Followers copy the log without being members.
"""

from collections.abc import Collection

from identity.errors import InvalidBytes
from protocols.bounded import put_newest
from protocols.messages import (
    VOTES_MAX,
    Batches,
    FetchBatches,
    GiveState,
    OfferState,
    Status,
    Votes,
    compute_batch_digest,
)
from protocols.pbft.core import Core, Load
from protocols.pbft.followers import FOLLOWERS_MAX, STATUS_VALID_MS, LogFollowers
from protocols.pbft.proof import check_commit_proof
from protocols.pbft.repeats import RepeatTurns, stretch
from protocols.pbft.state_server import StateServer
from protocols.pbft.state_transfer import StateTransfer
from protocols.step import PeerFault, Send, ServeBatches, Step

STATUS_STUCK_MS = 300
STATUS_IDLE_MS = 1_000
"""The pause between `Status` messages of an idle member. It is less than HEARD_MS_MAX, so that idle
members count as connected all the time."""
RESEND_MS = 200
FETCH_TIMEOUT_MS = 2_000
SHUN_MS = 10_000
RESEND_SLOTS_MAX = 32
CLAIMS_WAIT_MS = 1_000
TRANSFER_WINDOWS_MIN = 4
"""A member this many watermark windows behind fetches the state instead of the batches: 800 batches
at K = 100.
"""


class CatchUp:
    """One member's exchange of positions with the others of its committee."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._last_progress: tuple[int, ...] = ()
        self._next_status_ms = 0
        self._stuck_after_ms = 0
        self._complaint_view: int | None = None
        self._resend_after_ms: dict[bytes, int] = {}
        self._turns = RepeatTurns(core.committee, core.me)
        self._followers = LogFollowers(core.committee, core.me)
        self._shunned_until_ms: dict[bytes, int] = {}
        self._fetch: tuple[bytes, int] | None = None
        """The outstanding request for batches: the peer that was asked, and its deadline."""
        self._timed_out_peers: dict[bytes, None] = {}
        """Peers whose answer to a fetch has timed out, but is still accepted."""
        self._claims: dict[bytes, int] = {}
        self._peer_ahead: tuple[bytes, int] | None = None
        """The last peer that claimed more executed batches than this node has, and its claim."""
        self._same_epoch_members: set[bytes] = set()
        """Members whose last `Status` was of this epoch, so that this node can verify their
        states."""
        self._claims_until_ms: int | None = None
        self._failed_sources: set[bytes] = set()
        """Members that did not give the batch that comes next."""
        self._paused_until_ms: dict[bytes, int] = {}
        """For each member, the time until which its last report of being paused is believed."""
        self.guides: frozenset[bytes] = frozenset()
        """Non-members that this node asks for batches and states, because too few members of this
        epoch are left. Their data carries proofs, and their claims never make this node count as
        behind."""
        self._guide_claims: dict[bytes, int] = {}
        self.is_paused = False
        """True while this node takes no part in ordering batches; see `Seat.pause`."""
        self.transfer_batches_min = TRANSFER_WINDOWS_MIN * core.checkpoints.window
        """A node that is more batches behind than this fetches a state."""
        self.transfer = StateTransfer(core)
        self.server = StateServer(core)

    def is_behind(self) -> bool:
        """True while f+1 members, and so at least one honest member, claim more batches than this
        node has. A committee's only member, restored from a backup, counts as behind until
        `end_wait`."""
        return self._core.memory.is_waiting_alone() or self._get_lead(self._claims) > 0

    def list_paused(self, now_ms: int) -> list[bytes]:
        """The other members that say that they order nothing for now."""
        return [peer for peer, until_ms in self._paused_until_ms.items() if now_ms < until_ms]

    def count_missing_batches(self) -> int:
        """The batches that this node lacks, by the claims of f+1 members."""
        return max(0, self._get_lead(self._claims))

    def count_members_not_ahead(self) -> int:
        """The other members of this epoch that claim no more batches than this node has."""
        return sum(self._claims[peer] <= self._core.executed for peer in self._same_epoch_members)

    def end_wait(self, now_ms: int) -> Step:
        """Stop waiting for followers' batches after a restore from a backup (see
        `SigningMemory.end_wait`). From now on, only members' claims count."""
        core = self._core
        step = Step()
        if core.memory.is_waiting_alone():
            self._claims.clear()
            self._same_epoch_members.clear()
            self.transfer = StateTransfer(core)
        core.memory.end_wait(now_ms, step)
        self.announce_resumed(now_ms, step)
        return step

    def announce_resumed(self, now_ms: int, step: Step) -> None:
        """Send this node's `Status` without delay, since its peers still report it as paused."""
        self.notify_followers(now_ms, step)
        self._next_status_ms = now_ms
        step.wake(now_ms)

    def announce_paused(self, now_ms: int, peer: bytes | None = None) -> Step:
        """While paused, keep sending this node's `Status`, to `peer` or to all members and
        followers, so that they can compare their history with this node's."""
        step = Step()
        if peer is None:
            step.wake(now_ms + STATUS_IDLE_MS)
            if now_ms >= self._next_status_ms:
                self._next_status_ms = now_ms + STATUS_IDLE_MS
                step.sends.append(Send(None, self._make_status(is_stuck=False, now_ms=now_ms)))
                self.notify_followers(now_ms, step)
        elif not self._core.committee.is_member(peer):
            step.sends.append(Send(peer, self._make_status(is_stuck=False, now_ms=now_ms)))
        return step

    def has_heard(self) -> bool:
        """True once q-1 other members have reported their positions."""
        return len(self._claims) >= self._core.committee.q - 1

    def _get_lead(self, members: Collection[bytes]) -> int:
        """The number of batches by which f+1 of these members claim to be ahead."""
        claims = sorted((self._claims[member] for member in members), reverse=True)
        f = self._core.committee.f
        return claims[f] - self._core.executed if len(claims) > f else 0

    def on_timer(self, now_ms: int) -> Step:
        """Send `Status` when due, handle timeouts, and set the time of the next call."""
        step = Step()
        core = self._core
        if self._fetch is not None:
            source, fetch_deadline_ms = self._fetch
            if now_ms >= fetch_deadline_ms:
                self._give_up_on(source, now_ms)
                put_newest(self._timed_out_peers, source, None, FOLLOWERS_MAX)
                self._fetch = None
        self._seek_state(now_ms, step)
        executed_before = core.executed
        self.transfer.on_timer(now_ms, step)
        self.transfer.ask_certificate(now_ms, step)
        self._fetch_after_transfer(executed_before, now_ms, step)
        progress = (core.executed, core.heads.certified, core.checkpoints.low)
        is_stuck = (
            self._has_pending_work()
            and progress == self._last_progress
            and now_ms >= self._stuck_after_ms
        )
        if is_stuck or progress != self._last_progress:
            self._stuck_after_ms = now_ms + stretch(STATUS_STUCK_MS, core.committee)
        complaint_view = core.view if core.suspicion.has_reason(now_ms) else None
        if is_stuck or now_ms >= self._next_status_ms or complaint_view != self._complaint_view:
            status = self._make_status(is_stuck, now_ms)
            step.sends += [Send(peer, status) for peer in (None, *sorted(self.guides))]
            self._next_status_ms = now_ms + STATUS_IDLE_MS
        self._last_progress = progress
        self._complaint_view = complaint_view
        core.memory.on_timer(now_ms, step)
        if not self.is_behind():
            core.on_timer(now_ms, step)
        step.wake(now_ms + (STATUS_STUCK_MS if self._has_pending_work() else STATUS_IDLE_MS))
        step.wake(core.suspicion.get_due_ms(now_ms))
        deadline = core.application.get_next_deadline_ms()
        if deadline is not None and core.is_primary:
            delay = deadline - core.clock.estimate_ms(now_ms)
            step.wake(now_ms + max(delay, STATUS_STUCK_MS // 6))
        return step

    def on_connected(self, peer: bytes) -> None:
        """Handle a new connection to `peer`. If the peer is the only other member, allow a new
        fetch from it at once: an unanswered fetch may have been lost with the old connection, and
        nobody else could answer."""
        if {*self._core.committee.members} - {self._core.me} != {peer}:
            return
        if self._fetch is not None and self._fetch[0] == peer:
            put_newest(self._timed_out_peers, peer, None, FOLLOWERS_MAX)
            self._fetch = None
        elif peer in self._timed_out_peers:
            self._shunned_until_ms.pop(peer, None)
            self._failed_sources.discard(peer)

    def on_status(self, peer: bytes, status: Status, now_ms: int) -> Step:
        step = Step()
        core = self._core
        if core.committee.is_member(peer):
            self._claims[peer] = status.executed
            self._paused_until_ms[peer] = now_ms + STATUS_VALID_MS if status.paused else 0
            core.clock.compare(peer, status.clock_ms, now_ms)
        else:
            self._followers.record_status(peer, now_ms)
            self._note_follower_ahead(peer, status)
            if peer in self.guides:
                self._note_guide(peer, status.executed)
        epoch = core.committee.epoch
        core.suspicion.on_status(peer, status, now_ms, step)
        if peer in self._claims and status.epoch == epoch:
            self._same_epoch_members.add(peer)
        else:
            self._same_epoch_members.discard(peer)
        if status.executed > core.executed:
            self._peer_ahead = peer, status.executed
        if status.executed > core.executed or status.epoch > epoch:
            self._seek_state(now_ms, step)
            self._start_fetch(peer, now_ms, step)
        elif self._lacks_certificate(status):
            self._start_fetch(peer, now_ms, step, start=core.executed)
        if now_ms < self._resend_after_ms.get(peer, 0):
            return step
        put_newest(self._resend_after_ms, peer, now_ms + RESEND_MS, FOLLOWERS_MAX)
        if self._must_answer(peer, status):
            step.sends.append(Send(peer, self._make_status(is_stuck=False, now_ms=now_ms)))
        if core.committee.is_member(peer) and status.epoch == epoch and status.waiting:
            self._resend(peer, status, step)
        return step

    def _must_answer(self, peer: bytes, status: Status) -> bool:
        """Whether to answer the peer's `Status` at once with this node's own."""
        core = self._core
        if (status.epoch, status.executed) < (core.committee.epoch, core.executed):
            return True
        if core.committee.is_member(peer) or not core.is_member:
            return False  # members hear of each other anyway
        return (
            # Votes go to members only: so a follower is told that there is a certificate to fetch.
            status.certified < status.executed <= core.heads.certified
            or status.executed > core.executed
            or status.head not in (b"", core.application.get_head())
            or status.paused
            or core.memory.is_waiting_alone()
        )

    def _note_follower_ahead(self, peer: bytes, status: Status) -> None:
        """Record a follower's claim to be ahead, if this node is the committee's only member and
        was restored from a backup: then only followers can supply the missing batches."""
        if self._core.memory.is_waiting_alone() and status.executed > self._core.executed:
            put_newest(self._claims, peer, status.executed, FOLLOWERS_MAX)
            self._same_epoch_members.intersection_update(self._claims)
            self._failed_sources.intersection_update(self._claims)

    def _note_guide(self, peer: bytes, executed: int) -> None:
        claims = self._guide_claims | {peer: executed}
        self._failed_sources -= claims.keys() - self.guides - self._claims.keys()
        self._guide_claims = {key: claim for key, claim in claims.items() if key in self.guides}

    def notify_followers(self, now_ms: int, step: Step) -> None:
        """Send this member's `Status` to its followers, after a batch, a pause or its end."""
        if followers := self._followers.prune_and_list(now_ms):
            status = self._make_status(is_stuck=False, now_ms=now_ms)
            step.sends += [Send(peer, status) for peer in followers]

    def _lacks_certificate(self, status: Status) -> bool:
        """True if this node is a follower that lacks the certificate of its last batch, and the
        sender of `status` has that certificate."""
        core = self._core
        is_same = (status.epoch, status.executed) == (core.committee.epoch, core.executed)
        return (
            is_same
            and not core.is_member
            and core.heads.certified < core.executed
            and status.certified == core.executed
        )

    def on_other_epoch(self, peer: bytes, epoch: int, now_ms: int) -> Step:
        """Ignore the content of a message of another epoch, but help the side that is behind."""
        step = Step()
        if epoch > self._core.committee.epoch:
            self._start_fetch(peer, now_ms, step)
        elif now_ms >= self._resend_after_ms.get(peer, 0):
            put_newest(self._resend_after_ms, peer, now_ms + RESEND_MS, FOLLOWERS_MAX)
            step.sends.append(Send(peer, self._make_status(is_stuck=False, now_ms=now_ms)))
        return step

    def follow(self, former: CatchUp, now_ms: int, step: Step) -> None:
        """In a new epoch, continue with the peer that was ahead in the former one."""
        self.guides = former.guides.difference(self._core.committee.members)
        if former._peer_ahead is None:
            return
        peer, claim = former._peer_ahead
        if claim > self._core.executed:
            self._peer_ahead = former._peer_ahead
            self._start_fetch(peer, now_ms, step)

    def on_fetch(self, peer: bytes, fetch: FetchBatches) -> Step:
        step = Step()
        if fetch.start <= self._core.executed:
            step.serve.append(ServeBatches(self._core.committee.id, peer, max(fetch.start, 1)))
        return step

    def on_batches(self, peer: bytes, answer: Batches, load: Load, now_ms: int) -> Step:
        """Execute fetched batches in order, until one lacks a valid proof or the epoch ends. Also
        accept the head certificates that come with the batches."""
        step = Step()
        core = self._core
        if self.transfer.skipped is not None:
            return step  # only the core of the later epoch can check them
        is_awaited = self._fetch is not None and self._fetch[0] == peer
        if is_awaited:
            self._fetch = None
        elif peer in self._timed_out_peers:
            del self._timed_out_peers[peer]
        else:
            return step
        if self._is_other_history(answer):
            put_newest(self._shunned_until_ms, peer, now_ms + SHUN_MS, FOLLOWERS_MAX)
            return step
        before = core.executed, core.heads.certified
        try:
            for batch in answer.batches:
                if core.end is None and batch.seq == core.executed + 1:
                    requests = load(batch.operations)
                    digest = compute_batch_digest(batch.time_ms, [r.digest for r in requests])
                    check_commit_proof(core.committee, batch.seq, digest, batch.proof, core.check)
                    core.execute(batch.seq, batch.time_ms, requests, batch.proof, now_ms, step)
                    core.suspicion.pace.skip(now_ms)
                if batch.seq == core.executed and batch.certificate:
                    core.heads.accept(batch.certificate, step)
        except InvalidBytes as error:
            # The batches executed so far remain valid, and their step must reach the ledger.
            step.faults.append(PeerFault(peer, str(error)))
            self._give_up_on(peer, now_ms)
        if (core.executed, core.heads.certified) != before:
            self._failed_sources.clear()
            if not step.faults and not is_awaited:
                self._shunned_until_ms.pop(peer, None)
            core.execute_ready(now_ms, step)
            if core.suspicion.has_reason(now_ms):
                step.wake(now_ms)
            if core.end is None and core.executed < self._claims.get(peer, 0):
                self._start_fetch(peer, now_ms, step)
        elif is_awaited:
            self._give_up_on(peer, now_ms)
            self._seek_state(now_ms, step)
        return step

    def _is_other_history(self, answer: Batches) -> bool:
        """Whether the batches continue a log that is not this node's. Executing them would confirm
        operations on a state that nobody else has."""
        core = self._core
        is_next = bool(answer.batches) and answer.batches[0].seq == core.executed + 1
        return is_next and answer.previous not in (b"", core.application.get_head())

    def on_chunk(self, peer: bytes, given: GiveState, now_ms: int) -> Step:
        """Handle a chunk of the state being fetched. Once the state is loaded, fetch the batches
        after it."""
        executed_before = self._core.executed
        step = self.transfer.on_chunk(peer, given, now_ms)
        self._fetch_after_transfer(executed_before, now_ms, step)
        return step

    def on_offer(self, peer: bytes, offer: OfferState, now_ms: int) -> Step:
        """Handle a member's offer of a state. Raises InvalidBytes if the offer's proof is
        invalid."""
        executed_before = self._core.executed
        step = self.transfer.on_offer(peer, offer, now_ms)
        self._fetch_after_transfer(executed_before, now_ms, step)
        return step

    def _fetch_after_transfer(self, executed_before: int, now_ms: int, step: Step) -> None:
        """Fetch batches at once if a loaded state has moved this node beyond `executed_before`."""
        if self._core.executed > executed_before:
            self._failed_sources.clear()
            self._shunned_until_ms.clear()
            for member, claim in self._claims.items():
                if claim > self._core.executed:
                    self._start_fetch(member, now_ms, step)

    def _give_up_on(self, peer: bytes, now_ms: int) -> None:
        """Stop asking a peer that did not send the next batch."""
        put_newest(self._shunned_until_ms, peer, now_ms + SHUN_MS, FOLLOWERS_MAX)
        if (
            self._core.committee.is_member(peer)
            or peer in self._claims
            or peer in self._guide_claims
        ):
            self._failed_sources.add(peer)

    def _seek_state(self, now_ms: int, step: Step) -> None:
        """Start a state transfer if this node lacks too many batches, or if none of the members
        that claim to be ahead (at least f+1) has sent the next batch."""
        core = self._core
        lead = self._get_lead(self._claims)
        if self.transfer.skipped is not None:
            return
        if self.guides:
            self._seek_guided_state(now_ms, step)
        is_alone = core.memory.is_waiting_alone()  # then it prefers batches, for its archive
        if core.end is None and lead > self.transfer_batches_min and not is_alone:
            gain_min = min(core.checkpoints.window, self.transfer_batches_min)
            self.transfer.seek(gain_min, now_ms, step)
            return
        ahead = {peer for peer, claim in self._claims.items() if claim > core.executed}
        # Fewer than f+1 claims suffice from members in another epoch: few members of an old epoch
        # may be left, and their answers carry proofs anyway.
        if (lead > 0 or ahead - self._same_epoch_members) and ahead <= self._failed_sources:
            self.transfer.followers = frozenset(ahead if is_alone else self.guides)
            self.transfer.seek(1, now_ms, step)

    def _seek_guided_state(self, now_ms: int, step: Step) -> None:
        """Fetch a state from the guides when they are far ahead, or lack the next batch."""
        core = self._core
        leads = {peer: self._guide_claims.get(peer, 0) - core.executed for peer in self.guides}
        ahead = {peer for peer, lead in leads.items() if lead > 0}
        all_ahead_failed = bool(ahead) and ahead <= self._failed_sources
        if all_ahead_failed or (
            core.end is None and max(leads.values()) > self.transfer_batches_min
        ):
            self.transfer.followers = self.guides
            gain_min = (
                1 if all_ahead_failed else min(core.checkpoints.window, self.transfer_batches_min)
            )
            self.transfer.seek(gain_min, now_ms, step)

    def _defer_fetch_for_claims(self, now_ms: int) -> bool:
        """Whether to delay fetching batches, for at most CLAIMS_WAIT_MS, because f or fewer members
        have reported and one is far ahead. If f+1 turn out to be far ahead, this node fetches a
        state, and batches fetched now would be wasted."""
        claims = self._claims.values()
        core = self._core
        if len(claims) > core.committee.f or not claims:
            return False
        if max(claims) - core.executed <= self.transfer_batches_min:
            return False
        if self._claims_until_ms is None:
            self._claims_until_ms = now_ms + CLAIMS_WAIT_MS
        return now_ms < self._claims_until_ms

    def _start_fetch(
        self, peer: bytes, now_ms: int, step: Step, *, start: int | None = None
    ) -> None:
        """Ask for the batches from `start` on; without it, for those that come next."""
        core = self._core
        if self.transfer.is_active or self._defer_fetch_for_claims(now_ms):
            return
        if self._fetch is not None or now_ms < self._shunned_until_ms.get(peer, 0):
            return
        self._fetch = (peer, now_ms + FETCH_TIMEOUT_MS)
        if start is None:  # at an epoch's end, fetch the last batch again for its certificate
            start = core.executed + 1 if core.end is None else core.end
        fetch = FetchBatches(committee=core.committee.id, start=start)
        step.sends.append(Send(peer, fetch))
        step.wake(now_ms + FETCH_TIMEOUT_MS)

    def _has_pending_work(self) -> bool:
        core = self._core
        if core.end is not None:
            return True
        if not core.is_member:
            return len(core.pool) > 0 or self.is_behind()
        return (
            len(core.pool) > 0
            or not core.views.is_active
            or not core.memory.is_settled
            or core.executed + 1 in core.slots
            or core.heads.certified < core.executed
            or core.checkpoints.is_pending()
            or self.is_behind()
        )

    def _make_status(self, is_stuck: bool, now_ms: int) -> Status:
        core = self._core
        return Status(
            committee=core.committee.id,
            epoch=core.committee.epoch,
            view=core.view,
            active=core.views.is_active,
            stable=core.checkpoints.low,
            executed=core.executed,
            certified=core.heads.certified,
            waiting=is_stuck,
            complains=core.suspicion.has_reason(now_ms),
            clock_ms=core.clock.own.read_wall(now_ms),
            head=core.application.get_head(),
            paused=self.is_paused or core.memory.needs_end_wait(),
        )

    def _resend(self, peer: bytes, status: Status, step: Step) -> None:
        core = self._core
        is_turn = self._turns.take(peer)
        if is_turn or not core.views.is_active:
            core.views.resend(peer, status.view, status.active, step)
        votes: list[bytes] = []
        wanted = range(status.executed + 1, status.executed + 1 + RESEND_SLOTS_MAX)
        for slot in [core.slots[position] for position in sorted(core.slots) if position in wanted]:
            if slot.proposal is None:
                continue
            if is_turn:
                step.sends.append(Send(peer, slot.proposal.hop, is_repeat=True))
            votes += [s.data for s in (slot.own_prepare, slot.own_commit) if s is not None]
        newest = core.heads.get_newest()
        if newest is not None and status.certified < core.executed:
            votes.append(newest)
        if status.stable < core.checkpoints.low or core.checkpoints.low < core.executed:
            votes += core.checkpoints.get_statements()
        if votes:
            statements = tuple(votes[:VOTES_MAX])
            step.sends.append(Send(peer, Votes(committee=core.committee.id, statements=statements)))
