"""Limits the rate of log records, and removes tracebacks from those of libp2p.

libp2p logs a traceback for each peer that cuts off in the middle of a frame. Whoever connects could
fill the disk that way, so its records lose their traceback and share a budget; records over it are
counted, and the next record that passes tells how many. The node's own have a budget for each
event.
"""

import logging
import time
from collections.abc import Callable

from node.logger.lines import FIELDS, read_event

RECORDS_PER_MINUTE_MAX = 30
EVENTS_MAX = 512
"""Events whose dropped lines are counted: more than the program has."""
FOREIGN = ("libp2p", "multiaddr", "hypercorn")


class ForeignRecords(logging.Filter):
    """Records of other loggers pass untouched."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock_s = clock_s
        self._window_s = float("-inf")
        self._passed = 0
        self._dropped = 0

    def filter(self, record: logging.LogRecord) -> bool:
        if record.name.partition(".")[0] not in FOREIGN:
            return True
        now_s = self._clock_s()
        if now_s - self._window_s >= 60:
            self._window_s, self._passed = now_s, 0
        if self._passed >= RECORDS_PER_MINUTE_MAX:
            self._dropped += 1
            return False
        self._passed += 1
        record.exc_info, record.exc_text, record.stack_info = None, None, None
        if self._dropped:
            record.msg = f"{record.getMessage()} ({self._dropped} such messages before it dropped)"
            record.args, self._dropped = None, 0
        return True


class OwnRecords(logging.Filter):
    """Bounds the node's own lines by event, so that one that repeats pushes nothing else out of the
    log; lines over it are counted, and the event's next line tells how many. Other loggers' records
    pass untouched."""

    def __init__(
        self, lines_per_minute_max: int, clock_s: Callable[[], float] = time.monotonic
    ) -> None:
        """0: no bound."""
        super().__init__()
        self._max = lines_per_minute_max
        self._clock_s = clock_s
        self._window_s = float("-inf")
        self._passed: dict[str, int] = {}
        self._dropped: dict[str, int] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        if not self._max or record.name.partition(".")[0] in FOREIGN:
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
        """Whether a line of this event is over the bound; it is counted then."""
        now_s = self._clock_s()
        if now_s - self._window_s >= 60:
            self._window_s = now_s
            self._passed.clear()
        is_over = 0 < self._max <= self._passed.get(event, 0)
        if is_over and (event in self._dropped or len(self._dropped) < EVENTS_MAX):
            self._dropped[event] = self._dropped.get(event, 0) + 1
            return True
        return False


def find_bound() -> OwnRecords:
    """That of the process's log. Who writes many lines asks it before making one."""
    filters = (each for handler in logging.root.handlers for each in handler.filters)
    return next((each for each in filters if isinstance(each, OwnRecords)), None) or OwnRecords(0)
