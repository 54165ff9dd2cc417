"""Folds the log's task records into statistics for each capability: durations, failures and demand.

Anybody can fake history by buying from itself. So a node bases payments only on its own tasks,
prefers those in all forecasts, and counts only a limited share of any one buyer's.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field

from crdt.facts import Awarded, Fact, TaskEnded, TaskOpened, WorkCommitted
from econode.formats.pack_format import compute_item_bytes
from protocols.bounded import put_newest
from protocols.pbft.clock import STALE_MS_MAX
from protocols.tasks.forecast.demand import DemandForecaster
from protocols.tasks.forecast.durations import KEPT, OUTCOMES_MAX, Durations

CAPABILITIES_MAX = 128
OPEN_TASKS_MAX = 65_536
INTERVAL_MS = 300_000
GAP_INTERVALS_MAX = 48
"""After a gap of more intervals than this, the demand forecast starts afresh."""
BUYER_WINDOW_MS = 3_600_000
BUYER_SAMPLES_MAX = 25
"""The most of the retained samples that one buyer may supply within that window."""
RUNS_MIN = 3
_PROGRESS_FACTS = (Awarded, WorkCommitted, TaskEnded)
KINDS = (TaskOpened, *_PROGRESS_FACTS)


def cap_reported_run_us(committed: WorkCommitted, passed_ms: int) -> int:
    """The run time that a seller reports, capped at the time that has passed plus the usual lag."""
    return min(committed.run_us or 0, 1_000 * (passed_ms + 2 * STALE_MS_MAX))


@dataclass(slots=True)
class _OpenTask:
    opened: TaskOpened
    first_award_ms: int = 0
    awarded_ms: int = 0
    committed_ms: int = 0
    executor: bytes = b""
    run_us: int = 0


class TaskStats:
    """Statistics of one capability's ended tasks. A duration runs from the first award to a seller
    until the task's end, so it includes failed attempts. Packs (tasks with many inputs) count only
    towards run times and failures.
    """

    def __init__(self) -> None:
        self.median = Durations(0.5)
        self.p90 = Durations(0.9)
        self.run = Durations(0.9)
        """Forecasts the time from the first award until the seller commits to its result."""
        self.failed: deque[bool] = deque(maxlen=OUTCOMES_MAX)
        self._runs: dict[int | None, deque[tuple[int, int]]] = {}

    def record(self, task: _OpenTask, outcome: str, now_ms: int) -> None:
        items = task.opened.terms.items or 1
        size = compute_item_bytes(task.opened.input_bytes, items)
        took_ms = max(now_ms, task.committed_ms) - task.first_award_ms
        if outcome != "cancelled":
            self.failed.append(outcome == "failed")
        # A task that ended without a result counts only if it took unusually long: an early failure
        # does not show that the work is quick.
        is_informative = outcome == "settled" or took_ms > (self.p90.forecast(size) or took_ms)
        if task.first_award_ms and items == 1 and is_informative:
            self.median.record(size, took_ms)
            self.p90.record(size, took_ms)
            self.run.record(size, (task.committed_ms or now_ms) - task.first_award_ms)
        if outcome == "settled" and task.run_us:
            for group in (None, size.bit_length()):
                self._runs.setdefault(group, deque(maxlen=KEPT)).append((task.run_us, items))

    def find_run_us(self, size: int | None = None) -> int:
        """The mean run time of an input of about this size, or of any; 0 if too few are known."""
        size_classes = [None] if size is None else [size.bit_length() + step for step in (0, -1, 1)]
        groups = (self._runs.get(group, ()) for group in size_classes)
        runs = next((samples for samples in groups if len(samples) >= RUNS_MIN), ())
        if not runs:
            return 0
        return max(1, sum(run_us for run_us, _ in runs) // sum(items for _, items in runs))


@dataclass(slots=True)
class CapabilityStats:
    """The statistics of one capability: of this node's `own` tasks, and of all buyers' (`public`).
    `demand` forecasts the number of inputs in an interval, and `count` is their number so far in
    the current interval.
    """

    own: TaskStats = field(default_factory=TaskStats)
    public: TaskStats = field(default_factory=TaskStats)
    requesters: deque[tuple[bytes, int]] = field(default_factory=lambda: deque(maxlen=KEPT))
    demand: DemandForecaster = field(default_factory=lambda: DemandForecaster(INTERVAL_MS))
    count: int = 0

    def choose_stats(self) -> TaskStats:
        has_own = self.own.p90.forecast(0) or len(self.own.failed) >= len(self.public.failed)
        return self.own if has_own else self.public


class TaskStatistics:
    """The statistics of the capabilities that were asked for most recently."""

    def __init__(self, me: bytes) -> None:
        self._me = me
        self._interval = 0
        self._open_tasks: dict[bytes, _OpenTask] = {}
        self.stats: dict[bytes, CapabilityStats] = {}

    def pass_time(self, now_ms: int) -> None:
        if (intervals := now_ms // INTERVAL_MS - self._interval) > 0:
            self._interval += intervals
            for stats in self.stats.values():
                if intervals > GAP_INTERVALS_MAX:
                    stats.demand = DemandForecaster(INTERVAL_MS)
                    stats.count = 0
                    continue
                for _ in range(intervals):
                    stats.demand.record(stats.count)
                    stats.count = 0

    def apply(self, facts: Iterable[Fact], now_ms: int) -> None:
        """Count the log records (facts) of one batch. Only those of the types in KINDS matter."""
        self.pass_time(now_ms)
        for fact in facts:
            if isinstance(fact, TaskOpened):
                stats = self.stats.get(fact.capability) or CapabilityStats()
                stats.count += fact.terms.items or 1
                put_newest(self.stats, fact.capability, stats, CAPABILITIES_MAX)
                put_newest(self._open_tasks, fact.task, _OpenTask(fact), OPEN_TASKS_MAX)
            elif (
                not isinstance(fact, _PROGRESS_FACTS)
                or (task := self._open_tasks.get(fact.task)) is None
            ):
                continue
            elif isinstance(fact, Awarded):
                task.first_award_ms = task.first_award_ms or now_ms
                task.awarded_ms = now_ms
                task.executor = fact.winner
                task.run_us = 0
            elif isinstance(fact, TaskEnded):
                self._record_ended(self._open_tasks.pop(fact.task), fact.outcome, now_ms)
            elif fact.party == task.executor:
                task.run_us = cap_reported_run_us(fact, now_ms - task.awarded_ms)
                task.committed_ms = max(now_ms, task.awarded_ms + task.run_us // 1_000)

    def _record_ended(self, task: _OpenTask, outcome: str, now_ms: int) -> None:
        requester = task.opened.requester
        stats = self.stats.get(task.opened.capability)
        if stats is None:
            return
        if requester == self._me:
            stats.own.record(task, outcome, now_ms)
        recent_buyers = [
            buyer for buyer, time_ms in stats.requesters if time_ms > now_ms - BUYER_WINDOW_MS
        ]
        if recent_buyers.count(requester) < BUYER_SAMPLES_MAX:
            stats.requesters.append((requester, now_ms))
            stats.public.record(task, outcome, now_ms)
