"""Computes from the ledger how long each phase of the tasks took.

Times are agreed time, the committee's median clock in milliseconds. Each record has the time of its
batch, so two records of one batch are 0 ms apart.
"""

from collections.abc import Collection, Iterator

import msgspec

from crdt import facts
from crdt.tasks import get_task
from devnet.history import CommitteeHistory

PHASES = ("auction", "execution", "verification", "settlement", "total")


class Latency(msgspec.Struct, frozen=True, kw_only=True):
    """Milliseconds of agreed time over `count` tasks; None if there are none."""

    p50_ms: int | None
    p99_ms: int | None
    count: int


def measure_phases(history: CommitteeHistory, tasks: Collection[bytes]) -> dict[str, Latency]:
    """Latency by phase, over those of `tasks` that were settled.

    `auction` lasts from the auction's opening to the award, `execution` from there until the seller
    commits to a result, `verification` from there to the result's acceptance, and `settlement` from
    there to the task's end. These four are measured in a task's last round (attempt). `total` lasts
    from the task's opening to its end, including earlier rounds and waiting.
    """
    spans: dict[str, list[int]] = {phase: [] for phase in PHASES}
    for marks in _collect_marks(history, tasks):
        ends = [marks.get(name) for name in ("auction", "award", "work", "accept", "end")]
        for phase, start, end in zip(PHASES, ends, ends[1:], strict=False):
            if start is not None and end is not None:
                spans[phase].append(end - start)
        spans["total"].append(marks["end"] - marks["open"])
    return {phase: _summarise(values) for phase, values in spans.items()}


def compute_percentile(values: Collection[int], percent: int) -> int | None:
    """The nearest-rank percentile: the smallest value that at least `percent` % of all do not
    exceed."""
    if not values:
        return None
    rank = -(-percent * len(values) // 100)
    return sorted(values)[max(rank, 1) - 1]


def _summarise(values: list[int]) -> Latency:
    return Latency(
        p50_ms=compute_percentile(values, 50),
        p99_ms=compute_percentile(values, 99),
        count=len(values),
    )


def _collect_marks(history: CommitteeHistory, tasks: Collection[bytes]) -> Iterator[dict[str, int]]:
    """Yield the times of each settled task's milestones; a retry's times replace earlier ones."""
    marks: dict[bytes, dict[str, int]] = {}
    executors: dict[bytes, bytes] = {}
    for entry, fact in history.facts():
        task = get_task(fact)
        if task not in tasks or task is None:
            continue
        mine = marks.setdefault(task, {})
        match fact:
            case facts.TaskOpened():
                mine["open"] = entry.time_ms
            case facts.BiddingOpened():
                for name in ("award", "work", "accept"):
                    mine.pop(name, None)
                mine["auction"] = entry.time_ms
            case facts.Awarded(winner=winner):
                mine["award"] = entry.time_ms
                executors[task] = winner
            case facts.WorkCommitted(party=party) if party == executors.get(task):
                mine["work"] = entry.time_ms
            case facts.Accepted():
                mine["accept"] = entry.time_ms
            case facts.TaskEnded(outcome="settled") if "open" in mine:
                mine["end"] = entry.time_ms
                yield mine
