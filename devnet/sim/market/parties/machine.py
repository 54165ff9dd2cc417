"""Simulates the worker processes of one seller in the market simulator.

All the seller's runs, including its checks of others' results, wait in one queue for a free worker
process. Nothing is computed: a run only takes simulated time.
"""

from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Literal

from protocols.agents.findings import RunFailure
from protocols.agents.workload import CapabilityLoad

RUNS_KEPT = 16
"""How many recent run times a seller remembers for each capability (task type), as a node does."""
OUT_OF_TIME = RunFailure("deadline")
"""The failure that a seller reports for a run that would miss its deadline."""

RunKey = tuple[str, bytes, int]
"""Identifies a run: the kind of work (such as "work" or "judge"), the task, and its round."""
Ending = Literal["done", "late"]


@dataclass(slots=True)
class SimulatedRun:
    """A run that takes `run_ms` once it has a worker process, and is given up at `give_up_ms`.

    `pay` is called when the run begins, to charge its cost to the seller. Only `timed` runs count
    towards the seller's estimates of run times.
    """

    capability: bytes
    run_ms: int
    give_up_ms: int
    pay: Callable[[], None]
    timed: bool = True
    began_ms: int | None = None

    @property
    def end_ms(self) -> int:
        if self.began_ms is None:
            return self.give_up_ms
        return min(self.began_ms + self.run_ms, self.give_up_ms)


class SellerQueue:
    """A seller's queue: runs begin in the order of their addition, as worker processes become
    free."""

    def __init__(self, workers: int) -> None:
        self.workers = workers
        self.runs: dict[RunKey, SimulatedRun] = {}
        self.ended: dict[RunKey, Ending] = {}
        self.times_ms: dict[bytes, deque[int]] = {}
        """The measured run times, by capability."""
        self.shortest_ms: dict[bytes, int] = {}
        """The shortest of all runs so far, by capability."""

    def add(self, key: RunKey, run: SimulatedRun, now_ms: int) -> None:
        self.runs[key] = run
        self._fill(now_ms)

    def keep_only(self, wanted: Collection[RunKey], now_ms: int) -> None:
        """Drop the runs that no task waits for any more."""
        self.runs = {key: run for key, run in self.runs.items() if key in wanted}
        self._fill(now_ms)

    def advance(self, now_ms: int) -> None:
        """End the runs that are over by `now_ms`, and start a waiting run at the moment each one
        ends.
        """
        while self.runs:
            key, run = min(self.runs.items(), key=lambda item: item[1].end_ms)
            if run.end_ms > now_ms:
                return
            del self.runs[key]
            is_done = run.began_ms is not None and run.end_ms == run.began_ms + run.run_ms
            self.ended[key] = "done" if is_done else "late"
            if is_done and run.timed:
                self.times_ms.setdefault(run.capability, deque(maxlen=RUNS_KEPT)).append(run.run_ms)
                shortest_ms = self.shortest_ms.get(run.capability, run.run_ms)
                self.shortest_ms[run.capability] = min(shortest_ms, run.run_ms)
            self._fill(run.end_ms)

    def get_next_ms(self) -> int | None:
        """The time at which the next run ends; None if there are no runs."""
        return min((run.end_ms for run in self.runs.values()), default=None)

    def get_load(self, capability: bytes, now_ms: int) -> CapabilityLoad:
        """The seller's current load, as a node would report it to its bidding code. The backlog is
        estimated from the times of past runs.
        """
        backlog_ms = 0
        for run in self.runs.values():
            spent_ms = 0 if run.began_ms is None else now_ms - run.began_ms
            mean_ms = CapabilityLoad(1, tuple(self.times_ms.get(run.capability, ()))).mean_ms
            backlog_ms += mean_ms - spent_ms if spent_ms < mean_ms else spent_ms
        times_ms = tuple(self.times_ms.get(capability, ()))
        return CapabilityLoad(self.workers, times_ms, len(self.runs), backlog_ms)

    def _fill(self, now_ms: int) -> None:
        idle = self.workers - sum(run.began_ms is not None for run in self.runs.values())
        for run in self.runs.values():
            if idle and run.began_ms is None and now_ms < run.give_up_ms:
                run.began_ms = now_ms
                idle = idle - 1
                run.pay()
