"""Measures run times and the workers' backlog, so that the node bids only for work that fits."""

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import trio

from protocols.agents.workload import CapabilityLoad

RUNS_KEPT = 16
"""Newest run times that are kept for each capability."""
RUN_KEPT_SECONDS = 600.0
"""Run times older than this are ignored: they say little about the current inputs."""


@dataclass(slots=True, eq=False)
class TrackedRun:
    """A run that waits for a worker of `pool`, or has had one since `began_s` (trio's clock)."""

    capability: bytes
    pool: trio.CapacityLimiter
    began_s: float | None = None


class RunTracker:
    """Tracks the current runs and recent run times of one executor."""

    def __init__(self) -> None:
        self._runs: set[TrackedRun] = set()
        self._times: dict[bytes, deque[tuple[float, int]]] = {}
        """By capability: when each run ended, and its milliseconds."""

    @contextmanager
    def hold(self, capability: bytes, pool: trio.CapacityLimiter) -> Iterator[TrackedRun]:
        """Count a run in the backlog during the block, including its wait for a worker."""
        run = TrackedRun(capability, pool)
        self._runs.add(run)
        try:
            yield run
        finally:
            self._runs.remove(run)

    def record_run_time(self, run: TrackedRun) -> None:
        """Record the time of a successful run. Failures are not timed: most come at once."""
        assert run.began_s is not None
        now = trio.current_time()
        times = self._times.setdefault(run.capability, deque(maxlen=RUNS_KEPT))
        times.append((now, round(1_000 * (now - run.began_s))))

    def forget(self, capability: bytes) -> None:
        self._times.pop(capability, None)

    def get_load(
        self, capability: bytes, pool: trio.CapacityLimiter, input_bytes_max: int
    ) -> CapabilityLoad:
        now = trio.current_time()
        runs = [run for run in self._runs if run.pool is pool]
        means_ms = {id_: self._get_mean_ms(id_, now) for id_ in {run.capability for run in runs}}
        backlog_ms = 0
        for run in runs:
            spent_ms = 0 if run.began_s is None else round(1_000 * (now - run.began_s))
            # A run that has outlasted the mean is expected to go on for as long as it has already.
            mean_ms = means_ms[run.capability]
            backlog_ms += mean_ms - spent_ms if spent_ms < mean_ms else spent_ms
        times_ms = self._list_times_ms(capability, now)
        return CapabilityLoad(
            int(pool.total_tokens), times_ms, len(runs), backlog_ms, input_bytes_max
        )

    def _list_times_ms(self, capability: bytes, now: float) -> tuple[int, ...]:
        times = self._times.get(capability, ())
        return tuple(run_ms for ended_s, run_ms in times if now < ended_s + RUN_KEPT_SECONDS)

    def _get_mean_ms(self, capability: bytes, now: float) -> int:
        return CapabilityLoad(1, self._list_times_ms(capability, now)).mean_ms
