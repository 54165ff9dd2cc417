"""Limits the rate of log records, and removes tracebacks from those of network libraries.

libp2p logs a traceback for each peer that disconnects in the middle of a frame, so any peer could
fill the disk. The libraries' records therefore lose their traceback and share one rate limit.
Records over the limit are counted, and the next one that passes reports the count. The node's own
records have a separate limit for each event.
"""

import logging
import time
from collections.abc import Callable

from node.logger.lines import FIELDS, read_event

RECORDS_PER_MINUTE_MAX = 30
EVENTS_MAX = 512
"""The most events whose dropped lines are counted. The program has fewer events than this."""
FOREIGN = ("libp2p", "multiaddr", "hypercorn")


class ForeignRecords(logging.Filter):
    """Limits and shortens the records of the libraries in `FOREIGN`. Others pass unchanged."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock_s = clock_s
        self._window_start_s = float("-inf")
        self._passed = 0
        self._dropped = 0

    def filter(self, record: logging.LogRecord) -> bool:
        if record.name.partition(".")[0] not in FOREIGN:
            return True
        now_s = self._clock_s()
        if now_s - self._window_start_s >= 60:
            self._window_start_s = now_s
            self._passed = 0
        if self._passed >= RECORDS_PER_MINUTE_MAX:
            self._dropped += 1
            return False
        self._passed += 1
        record.exc_info = None
        record.exc_text = None
        record.stack_info = None
        if self._dropped:
            record.msg = f"{record.getMessage()} ({self._dropped} such messages before it dropped)"
            record.args = None
            self._dropped = 0
        return True


class OwnRecords(logging.Filter):
    """Limits the node's own lines per event, so that a frequent event cannot flood the log.

    Dropped lines are counted, and the event's next line reports the count. Records of the libraries
    in `FOREIGN` pass unchanged.
    """

    def __init__(
        self, lines_per_minute_max: int, clock_s: Callable[[], float] = time.monotonic
    ) -> None:
        """A `lines_per_minute_max` of 0 means no limit."""
        super().__init__()
        self._lines_max = lines_per_minute_max
        self._clock_s = clock_s
        self._window_start_s = float("-inf")
        self._passed: dict[str, int] = {}
        self._dropped: dict[str, int] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        if not self._lines_max or record.name.partition(".")[0] in FOREIGN:
            return True
        event = read_event(record)
        if self.drop(event):
            return False
        self._passed[event] = self._passed.get(event, 0) + 1
        if event in self._dropped:
            fields = dict(record.__dict__.get(FIELDS, {}))
            record.__dict__[FIELDS] = fields | {"dropped": self._dropped.pop(event)}
        return True

    def drop(self, event: str) -> bool:
        """Whether a line of this event is over the limit. If so, it is counted as dropped."""
        now_s = self._clock_s()
        if now_s - self._window_start_s >= 60:
            self._window_start_s = now_s
            self._passed.clear()
        is_over = 0 < self._lines_max <= self._passed.get(event, 0)
        if is_over and (event in self._dropped or len(self._dropped) < EVENTS_MAX):
            self._dropped[event] = self._dropped.get(event, 0) + 1
            return True
        return False


def find_bound() -> OwnRecords:
    """Find the filter that limits the rate of this process's log.

    Code that logs a lot asks it whether a line would be dropped, before building the line.
    """
    for handler in logging.root.handlers:
        for log_filter in handler.filters:
            if isinstance(log_filter, OwnRecords):
                return log_filter
    return OwnRecords(0)
