"""Keeps the standard error, the progress and the failure of this node's latest runs, in memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from econode.agents.runs import Tail

LOGS_MAX = 512
"""The number of ended runs whose logs are kept. A silent, successful run leaves none."""


@dataclass(slots=True)
class RunLog:
    """The log of all runs of one task on this node. `failure` and `limit` are the last run's."""

    errors: Tail = field(default_factory=Tail)
    progress_ppm: int = 0
    """The progress that a program under `econode serve` has reported, in parts per million."""
    running: int = 0
    failure: str = ""
    limit: str = ""


class RunLogs:
    """The logs of current and recent runs, by task id."""

    def __init__(self) -> None:
        self._running: dict[bytes, RunLog] = {}
        self._ended: dict[bytes, RunLog] = {}

    def get(self, name: bytes) -> RunLog | None:
        return self._running.get(name) or self._ended.get(name)

    @contextmanager
    def open(self, name: bytes | None) -> Iterator[RunLog]:
        """Yield the log of the task `name` during a run. Without a name the log is not kept."""
        if name is None:
            yield RunLog()
            return
        log = self._running[name] = self._running.get(name) or self._ended.pop(name, RunLog())
        log.running += 1
        log.failure = ""
        log.limit = ""
        log.progress_ppm = 0
        try:
            yield log
        finally:
            log.running -= 1
            if not log.running:
                del self._running[name]
                wrote_to_stderr = log.errors.end > 0
                if log.failure or wrote_to_stderr:
                    self._ended[name] = log
                if len(self._ended) > LOGS_MAX:
                    del self._ended[next(iter(self._ended))]
