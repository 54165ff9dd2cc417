"""Checks sellers' capacity in a simulated market: their current runs, heartbeats, and waiting.

A seller states its slots: how many runs of a capability (task type) it takes at once. Its room is
the number of tasks that it may still win, and open auctions that invited it claim a part of that. A
party that misses a heartbeat is paused. A fact is one record of the log, and `fold` is the state
that the referee rebuilds from facts. Codes such as A2 or W5 name the invariants of
docs/development/testing.md.
"""

from collections import Counter
from dataclasses import dataclass
from fractions import Fraction
from typing import TYPE_CHECKING

from crdt.facts import (
    Accepted,
    AgreementCancelled,
    Awarded,
    BidCommitted,
    BiddingOpened,
    DeliveryBegan,
    Fact,
    InputRejected,
    Offered,
    OutputHeld,
    Paused,
    Progressed,
    Settled,
    TaskEnded,
    TaskOpened,
    Undecided,
    Unsold,
    VerifiersDrawn,
    WorkClosed,
    WorkCommitted,
    WorkFailed,
    WorkRevealed,
)
from devnet.sim.market.referee.fold import MILLION, Breach, LogFold, LoggedTask

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

ROOM = "W1 nobody is overbooked"
BEATS = "W2 heartbeats"
DRAWN = "W8 few bidders are drawn"
BIDDERS_MAX = 5
PREFETCH_MS = 2_000
"""An honest seller queues at most this much run time for each worker process, besides the current
run.
"""
REFUSAL_MS = 600_000
OVERTAKEN_MS = 60_000
STAGE_ENDS = (
    VerifiersDrawn,
    WorkClosed,
    Accepted,
    InputRejected,
    Undecided,
    Settled,
    Unsold,
    AgreementCancelled,
    TaskEnded,
)
"""The facts that end a stage of a task, after which it no longer waits for that stage's parties."""

Span = tuple[int, int]
"""The lower and upper bound of a count or a time. The referee cannot always know the exact value: a
silent checker that is already paused is dropped from a task without a fact in the log.
"""


@dataclass
class AwaitedRun:
    """A run that a task waits for. Its next heartbeat is due at `due_ms`, or None if it
    needs none.
    """

    capability: bytes
    is_check: bool
    due_ms: int | None
    late_ms: int | None = None
    """The time of the first batch at which that heartbeat was missing."""
    was_paused: bool = False

    def is_late(self, now_ms: int) -> bool:
        return self.due_ms is not None and now_ms >= self.due_ms


class Room:
    """The part of the referee that counts runs. Its methods raise Breach. Call `check` and then
    `apply` with each fact, before `fold.apply`."""

    def __init__(self, world: MarketWorld, fold: LogFold) -> None:
        self.world = world
        self.fold = fold
        self._held: dict[bytes, dict[bytes, AwaitedRun]] = {}
        """The runs that tasks wait for, by task and party."""
        self._delivering: set[bytes] = set()
        """Tasks whose seller has finished its run and is sending the result to the members. It may
        still send heartbeats, but the task takes none of its slots, so it is not in `_held`."""
        self._slots: dict[tuple[bytes, bytes], int] = {}
        """The stated slots, by seller and capability."""
        self._refused: dict[bytes, Span] = {}
        """For each checker, bounds on the time at which it last failed to give a result."""
        self._unopened: dict[bytes, set[bytes]] = {}
        """By task, the checkers that have sealed a result and not opened it."""
        self._dropped: dict[bytes, set[bytes]] = {}
        """By task, the checkers that did not reveal their result in time: that counts as a
        failure."""
        self._opening: set[bytes] = set()
        self._opened_ms: dict[bytes, int] = {}
        self._bidding: set[bytes] = set()
        """The tasks with an open auction, among those opened under version 5 of the
        rules or later.
        """

    # --- queries from other parts of the referee -----------------------------------------------

    def count_room(self, key: bytes, capability: bytes) -> Span:
        """Bounds on how many more tasks of the capability the seller may be awarded."""
        if key in self.fold.paused or capability not in self.fold.offers.get(key, ()):
            return 0, 0
        cap = self.fold.count_awards_max(key)
        slots = self._get_slots(key, capability)
        least, most = self._count_runs(key, capability)
        left = cap - self.fold.active[key]
        return min(slots - most, left), min(slots - least, left)

    def count_room_for(self, key: bytes, job: LoggedTask) -> Span:
        """Like `count_room`, but 0 if the seller's runs leave too little hardware for this task."""
        least, most = self.count_room(key, job.capability)
        runs = {task: held[key] for task, held in self._held.items() if key in held}
        sure = [task for task, run in runs.items() if not run.is_late(self._now())]
        needs = self.fold.needs
        is_young = self._now() < self._opened_ms[job.id] + OVERTAKEN_MS
        is_ruled_out = is_young and not needs.has_left(key, job.id, sure)
        return (least if needs.has_left(key, job.id, runs) else 0), (0 if is_ruled_out else most)

    def rank(self, key: bytes, capability: bytes) -> tuple[tuple[bool, int], tuple[bool, int]]:
        """The best and the worst rank that a member can have in a draw of checkers; lower ranks
        win.

        A rank is a pair: whether the member recently gave no result as a checker, and its number of
        runs divided by its slots.
        """
        now_ms = self._now()
        slots = self._get_slots(key, capability)
        least, most = self._count_runs(key, capability)
        first_ms, last_ms = self._refused.get(key, (-REFUSAL_MS, -REFUSAL_MS))
        runs = (held[key] for held in self._held.values() if key in held)
        is_silent = any(run.is_check and run.is_late(now_ms) for run in runs)
        return (
            (now_ms < first_ms + REFUSAL_MS, least // slots),
            (now_ms < last_ms + REFUSAL_MS or is_silent, most // slots),
        )

    def is_hurried(self, key: bytes) -> bool:
        """Whether the party has a run for a task whose lease or heartbeat interval is too short to
        be met reliably."""
        jobs = self.fold.jobs
        return any(key in held and jobs[task].is_hurried for task, held in self._held.items())

    def _get_slots(self, key: bytes, capability: bytes) -> int:
        return self._slots.get((key, capability), self.world.state.parameters.awards_active_max)

    def _count_runs(self, key: bytes, capability: bytes) -> Span:
        runs = [held[key] for held in self._held.values() if key in held]
        runs = [run for run in runs if run.capability == capability]
        return sum(not (run.is_check and run.is_late(self._now())) for run in runs), len(runs)

    def _now(self) -> int:
        return self.world.state.time_ms

    # --- checks --------------------------------------------------------------------------------

    def check(self, fact: Fact) -> None:
        match fact:
            case BiddingOpened() if self.fold.jobs[fact.task].under_v5:
                self._check_invited(fact, self.fold.jobs[fact.task])
            case BidCommitted() if fact.slots and self.world.by_key[fact.bidder].is_honest:
                self._check_slots(fact.bidder, self.fold.jobs[fact.task].capability, fact.slots)
            case Progressed():
                self._check_beat(fact, self.fold.jobs[fact.task])

    def _check_invited(self, fact: BiddingOpened, job: LoggedTask) -> None:
        """Check that at most five sellers are invited to bid. Each must advertise a price within
        the budget, and have room that other auctions have not claimed. If a task's first auction
        invites fewer than five, it must invite every such seller.
        """
        if len(fact.bidders) > BIDDERS_MAX:
            raise Breach(DRAWN, f"{len(fact.bidders)} agents are invited")
        for key in fact.bidders:
            if self.count_room_for(key, job)[1] <= 0:
                raise Breach(ROOM, "an agent without room is invited")
            if self.fold.compute_cap(key, job) > job.budget:
                raise Breach(DRAWN, "an agent is invited whose quote is above the budget")
            if self._count_unclaimed(key, job)[1] <= 0:
                raise Breach(DRAWN, "an agent is invited whose room other auctions claim")
        if fact.round > 1 or job.audit_ppm < MILLION or len(fact.bidders) == BIDDERS_MAX:
            return
        # A task with hardware requirements may leave out a seller that has a free slot.
        if self.fold.needs.tasks[job.id].terms.needs:
            return
        bond_min = self.world.state.parameters.bond_min
        for key in self.fold.list_fitting(bond_min, job):
            fits = self.fold.compute_cap(key, job) <= job.budget
            if key not in fact.bidders and fits and self._count_unclaimed(key, job)[0] > 0:
                raise Breach("A2 recomputed", "an agent with room is not invited")

    def _count_unclaimed(self, key: bytes, job: LoggedTask) -> tuple[Fraction, Fraction]:
        """Bounds on the seller's room that open auctions have not claimed.

        Each auction claims room for one task, split equally among its invited bidders. An auction
        that has been open for a quarter of the bidding time may have stalled, and may then claim
        nothing.
        """
        rules = self.world.state.parameters
        now_ms = self._now()
        sure = Counter[bytes]()
        possible = Counter[bytes]()
        for task in self._bidding:
            other = self.fold.jobs[task]
            if key in other.round.weights:
                part = 60 // len(other.round.weights)
                possible[other.capability] += part
                opened_ms = other.round.commit_deadline_ms - rules.bid_phase_ms
                if now_ms < opened_ms + rules.bid_phase_ms // 4:
                    sure[other.capability] += part
        if key in self.fold.paused:
            return Fraction(0), Fraction(0)
        slots = self._get_slots(key, job.capability)
        left = self.fold.count_awards_max(key)
        left -= self.fold.active[key]
        fewest, runs = self._count_runs(key, job.capability)

        def count(runs: int, held: Counter[bytes]) -> Fraction:
            own = Fraction(held[job.capability], 60)
            all_ = Fraction(held.total(), 60)
            return min(slots - runs - own, left - all_)

        return count(runs, possible), count(fewest, sure)

    def _check_slots(self, key: bytes, capability: bytes, slots: int) -> None:
        """Check that an honest seller states no more slots than its worker processes can serve
        soon."""
        party = self.world.by_key[key]
        shortest_ms = party.machine.shortest_ms.get(capability)
        ahead = 0 if shortest_ms is None else PREFETCH_MS // max(1, shortest_ms)
        if slots > party.machine.workers * (1 + ahead):
            workers = party.machine.workers
            raise Breach(ROOM, f"{party.name} takes {slots} runs for {workers} workers")

    def _check_beat(self, fact: Progressed, job: LoggedTask) -> None:
        """Check that a heartbeat comes from a party that the task waits for, and extends the
        deadline by at most one interval."""
        if job.mode == "votes":
            return
        interval_ms = job.beat_ms
        if fact.task in self._delivering and not fact.party:
            interval_ms = max(interval_ms, self.world.state.parameters.delivery_phase_ms)
        elif (fact.party or job.round.executor) not in self._held.get(fact.task, {}):
            raise Breach(BEATS, "a heartbeat of a party that nobody waits for")
        if fact.deadline_ms > self._now() + interval_ms:
            raise Breach(BEATS, "a heartbeat that lasts longer than its interval")

    def check_batch(self) -> None:
        """Check that a task stops waiting for a party whose heartbeat is missing.

        The members first get time to report the operations that they still hold (their
        inventories). Another checker's heartbeat may restart that time, so it is allowed once for
        each run of the task.
        """
        now_ms = self._now()
        wait_ms = self.world.state.parameters.inventory_phase_ms
        for held in self._held.values():
            for key, run in held.items():
                if not run.is_late(now_ms):
                    continue
                run.late_ms = run.late_ms or now_ms
                run.was_paused |= key in self.fold.paused or key in self.fold.banned
                is_dropped = run.is_check and run.was_paused
                if not is_dropped and now_ms > run.late_ms + wait_ms * (len(held) + 1):
                    name = self.world.by_key[key].name
                    run.due_ms = None
                    raise Breach(BEATS, f"{name} is silent, and is still waited for")

    # --- following the log ---------------------------------------------------------------------

    def apply(self, fact: Fact) -> None:  # noqa: C901 (one branch for each type)
        if isinstance(fact, STAGE_ENDS):
            self._end_stage(self.fold.jobs[fact.task], is_opening=isinstance(fact, WorkClosed))
        if isinstance(fact, Awarded | Unsold | TaskEnded):
            self._bidding.discard(fact.task)
        if isinstance(fact, (OutputHeld, *STAGE_ENDS)):
            self._delivering.discard(fact.task)
        match fact:
            case TaskOpened():
                self._opened_ms[fact.task] = self._now()
            case DeliveryBegan() if self.fold.jobs[fact.task].under_v5:
                self._delivering.add(fact.task)
            case Progressed() if fact.task in self._delivering:
                pass
            case BiddingOpened() if self.fold.jobs[fact.task].under_v5:
                self._bidding.add(fact.task)
            case Offered():
                kept = {each.id for each in fact.capabilities}
                gone = [k for k in self._slots if k[0] == fact.agent and k[1] not in kept]
                for offer in gone:
                    del self._slots[offer]
            case BidCommitted() if fact.slots and self.fold.jobs[fact.task].under_v5:
                self._slots[fact.bidder, self.fold.jobs[fact.task].capability] = fact.slots
            case Paused():
                for held in self._held.values():
                    if fact.agent in held and held[fact.agent].is_late(self._now()):
                        held[fact.agent].was_paused = True
            case Awarded():
                self._unopened.pop(fact.task, None)
                self._dropped.pop(fact.task, None)
                self._hold(self.fold.jobs[fact.task], (fact.winner,), is_check=False)
            case VerifiersDrawn() if not self.fold.is_voted_on(fact.task):
                self._hold(self.fold.jobs[fact.task], fact.verifiers, is_check=True)
            case Progressed() if not self.fold.is_voted_on(fact.task):
                job = self.fold.jobs[fact.task]
                self._hold(job, (fact.party or job.round.executor or b"",), bool(fact.party))
            case WorkCommitted() | WorkFailed():
                self._hear(fact)
            case Accepted() | InputRejected():
                job = self.fold.jobs[fact.task]
                for key in job.round.failed.intersection(job.round.verifiers):
                    self._note_refusal(job, key, self._now())
                for key in self._dropped.pop(fact.task, ()):
                    self._note_refusal(job, key, self._now())
            case WorkRevealed():
                self._unopened.get(fact.task, set()).discard(fact.party)

    def _hold(self, job: LoggedTask, parties: tuple[bytes, ...], is_check: bool) -> None:
        needs_beats = job.beat_ms and (job.under_v5 or not is_check)
        due_ms = self._now() + job.beat_ms if needs_beats else None
        held = self._held.setdefault(job.id, {})
        held |= {key: AwaitedRun(job.capability, is_check, due_ms) for key in parties}

    def _hear(self, fact: WorkCommitted | WorkFailed) -> None:
        run = self._held.get(fact.task, {}).pop(fact.party, None)
        if run is None or not run.is_check:
            return
        if isinstance(fact, WorkCommitted):
            self._unopened.setdefault(fact.task, set()).add(fact.party)

    def _end_stage(self, job: LoggedTask, *, is_opening: bool) -> None:
        """End a task's stage, and note a refusal for each checker that it still waited for."""
        now_ms = self._now()
        for key, run in self._held.pop(job.id, {}).items():
            if run.is_check:
                self._note_refusal(job, key, min(now_ms, run.due_ms or now_ms))
        if job.id in self._opening:
            self._opening.remove(job.id)
            for key in self._unopened.pop(job.id, ()):
                self._note_refusal(job, key, now_ms)
                self._dropped.setdefault(job.id, set()).add(key)
        if is_opening:
            self._opening.add(job.id)

    def _note_refusal(self, job: LoggedTask, key: bytes, since_ms: int) -> None:
        if job.under_v5 and job.mode == "exact":
            first_ms, _ = self._refused.get(key, (since_ms, since_ms))
            self._refused[key] = (max(first_ms, since_ms), self._now())
