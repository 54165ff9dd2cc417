"""Bans peers and addresses for some minutes when they keep breaking the protocol.

Each fault adds to a score that halves every minute. The clock is monotonic and nothing survives a
restart, so no mistaken ban lasts. `node/network/links/transport.py` decides which faults count.
"""

import time
from collections.abc import Callable
from typing import Any

FAULT = 1
"""Points for a fault that an honest peer on another release of Econode might cause. Even two such
faults a second never add up to `SCORE_MAX`, the score that starts a ban.
"""
VIOLATION = 10
"""Points for a fault that no release of Econode causes."""
SCORE_MAX = 200
HALF_LIFE_SECONDS = 60.0
KEPT_OUT_SECONDS = 300.0
"""The length of a ban."""
KNOWN_MAX = 1_024


class Bans:
    """Scores of peers, by key, and of addresses."""

    def __init__(self, read_seconds: Callable[[], float] = time.monotonic) -> None:
        self._read_seconds = read_seconds
        self._scores: dict[bytes | str, tuple[float, float]] = {}  # score, and its time
        self._ends: dict[bytes | str, tuple[float, str]] = {}

    def add(self, who: bytes | str, points: int) -> bool:
        """Add points to the score of `who`. Returns True if that starts a ban."""
        if self.is_out(who):
            return False  # messages that were in flight when the ban began
        now = self._read_seconds()
        score, scored_at = self._scores.pop(who, (0.0, now))
        score = score * 0.5 ** ((now - scored_at) / HALF_LIFE_SECONDS) + points
        if score < SCORE_MAX:
            _put_newest(self._scores, who, (score, now))
            return False
        end_text = time.strftime("%H:%M:%S UTC", time.gmtime(time.time() + KEPT_OUT_SECONDS))
        _put_newest(self._ends, who, (now + KEPT_OUT_SECONDS, end_text))
        return True

    def is_out(self, who: bytes | str) -> bool:
        """Whether the peer or address is banned now."""
        if who not in self._ends:
            return False
        ends_at, _ = self._ends[who]
        return self._read_seconds() < ends_at

    def list_out(self) -> dict[bytes | str, str]:
        """The banned peers and addresses, each with the time of day at which its ban ends."""
        return {who: end_text for who, (_, end_text) in self._ends.items() if self.is_out(who)}


def _put_newest(entries: dict[Any, Any], key: bytes | str, value: object) -> None:
    """Insert an entry as the newest, and evict the oldest beyond KNOWN_MAX."""
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > KNOWN_MAX:
        del entries[next(iter(entries))]
