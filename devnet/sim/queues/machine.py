"""A simulated seller: it runs the jobs that its queue chooses, and can be switched off."""

import math
import random
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from crdt.facts.resources import Amounts
from econode.exec.formats.queue_messages import NO_BID
from econode.exec.formats.states import NEXT_STATES, RunState, choose_after_stop
from protocols.sharing.queue import FairQueue, ResourceClaim

HOUR_S = 3_600.0
DAY_S = 24 * HOUR_S
WEEK_S = 7 * DAY_S


def draw_length(chance: random.Random, least_s: float, most_s: float) -> float:
    """A length for which each order of magnitude is equally likely."""
    return math.exp(chance.uniform(math.log(least_s), math.log(most_s)))


@dataclass(eq=False)
class SimulatedJob:
    """`left_s` is its remaining work, in seconds on a machine of speed 1."""

    buyer: bytes
    cores: int
    left_s: float
    submitted_at: float
    may_retry: bool = False
    state: RunState = RunState.QUEUED
    starts: int = 0
    started_at: float = inf
    ended_at: float = inf
    core_s: float = 0.0

    def change_state(self, state: RunState) -> None:
        assert state is self.state or state in NEXT_STATES[self.state]
        self.state = state


class ArrivalQueue(FairQueue):
    """The order of release 0.4.0, as a control: strictly by arrival."""

    def _start_next(self, now: float) -> list[ResourceClaim]:
        first = min(self.list_next(), key=lambda claim: claim.number, default=None)
        if first is None or self.find_obstacle(first, self.count_free()):
            return []
        return [self._start(first, [], now)]


class QueueMachine:
    """`on_start` and `on_end` receive each job. They may add and withdraw waiting jobs."""

    def __init__(self, cores: int, speed: float = 1.0, kind: type[FairQueue] = FairQueue) -> None:
        self.cores = cores
        self.speed = speed
        self.queue = kind(Amounts(0, cores, 0))
        self.jobs: dict[ResourceClaim, SimulatedJob] = {}
        self.now = 0.0
        self.next_event_at = inf
        self.on_start: Callable[[SimulatedJob], None] = lambda _: None
        self.on_end: Callable[[SimulatedJob], None] = lambda _: None

    def add(self, job: SimulatedJob, bid: int = NO_BID) -> ResourceClaim:
        claim = ResourceClaim(job.buyer, Amounts(0, job.cores, 0), may_suspend=True, bid=bid)
        self.jobs[claim] = job
        self.queue.add(claim, self.now)
        return claim

    def remove(self, claim: ResourceClaim) -> SimulatedJob:
        self.queue.remove(claim)
        return self.jobs.pop(claim)

    def advance(self, now: float) -> None:
        """Let time pass, at most until `next_event_at`. Call `decide` next."""
        passed_s = now - self.now
        self.now = now
        for claim in [claim for claim in self.queue.started if claim.has_cores]:
            job = self.jobs[claim]
            job.left_s -= passed_s * self.speed
            job.core_s += passed_s * job.cores
            if job.left_s < 1e-6:
                self._end(self.remove(claim))

    def _end(self, job: SimulatedJob) -> None:
        job.change_state(RunState.ENDED)
        job.ended_at = self.now
        self.on_end(job)

    def decide(self) -> None:
        for claim in self.queue.decide(self.now):
            job = self.jobs[claim]
            if job.state is RunState.QUEUED:
                job.change_state(RunState.PREPARING)
                job.change_state(RunState.RUNNING)
                job.starts += 1
                job.started_at = min(job.started_at, self.now)
                self.on_start(job)
            job.change_state(RunState.RUNNING if claim.has_cores else RunState.FROZEN)
        running = [self.jobs[claim] for claim in self.queue.started if claim.has_cores]
        assert sum(job.cores for job in running) <= self.cores
        ends = [self.now + job.left_s / self.speed for job in running]
        due = [claim.due_at for claim in self.queue.list_next() if claim.due_at > self.now]
        self.next_event_at = min([inf, *ends, *due])

    def restart(self, off_s: float) -> None:
        """Stop the node, and start it later with what it has stored: the jobs and the use."""
        jobs = list(self.jobs.values())
        use = self.queue.use.by_buyer
        self.now += off_s
        self.jobs = {}
        self.queue = type(self.queue)(self.queue.capacity)
        self.queue.use.by_buyer = use
        for job in jobs:
            job.change_state(choose_after_stop(job.state, job.starts, job.may_retry))
            if job.state is RunState.QUEUED:
                self.add(job)
        for job in jobs:
            if job.state is RunState.ENDED:
                self._end(job)
