"""Tracks which applicants for membership are steadily connected, and which members are absent.

A member uses these observations to decide its votes on seats (`seating.py`).
"""

from collections.abc import Collection, Container, Mapping

DAY_MS = 86_400_000
STEADY_MS = DAY_MS
"""How long an applicant must be connected. A machine that is off every night never qualifies."""
SILENT_MS = 3 * DAY_MS
"""A member that has been absent for this long (more than a weekend) counts as silent."""
SHORT_ABSENCE_MS = 600_000
"""Absences up to this length are ignored: a restart or a change of address takes less time."""


class UptimeRecord:
    """One member's record of who was connected.

    The member observes nothing while it is off itself, so callers also check an applicant's own
    report of its running time.
    """

    def __init__(self, silent_since: Mapping[bytes, int]) -> None:
        self.silent_since = dict(silent_since)
        """When the absence of each absent member began. The caller keeps this over restarts."""
        self._missed_since: dict[bytes, int] = {}
        """When each absent member or applicant was first missed. Unlike `silent_since`, this is
        cleared whenever this node sleeps or is cut off.
        """
        self._last_long_absence_ms: dict[bytes, int] = {}
        """The last moment of each account's last long absence."""
        self._outage_since_ms: int | None = None

    def record_connected(
        self,
        now_ms: int,
        members: Collection[bytes],
        applicants: Collection[bytes],
        connected: Container[bytes],
    ) -> None:
        """Record who is connected now.

        Call this only while a quorum of members is connected: otherwise this node may be the one
        that is cut off.
        """
        self._discount_outage(now_ms)
        watched = {*members, *applicants}
        self._last_long_absence_ms = {
            key: min(ms, now_ms) for key, ms in self._last_long_absence_ms.items() if key in watched
        }
        self._last_long_absence_ms |= {
            key: now_ms for key in watched if self._is_long_absent(key, now_ms)
        }
        absent = (key for key in watched if key not in connected)
        self._missed_since = {
            key: min(self._missed_since.get(key, now_ms), now_ms) for key in absent
        }
        self.silent_since = {
            key: self.silent_since.get(key, self._missed_since[key])
            for key in members
            if key not in connected
            and (key in self.silent_since or self._is_long_absent(key, now_ms))
        }

    def note_outage(self, now_ms: int) -> None:
        """Record that no quorum is connected now. Such time counts towards nobody's silence."""
        self.forget_current_absences()
        if self._outage_since_ms is None or now_ms - self._outage_since_ms > SHORT_ABSENCE_MS:
            self._discount_outage(now_ms)  # in parts, so that a restart forgets little of it
            self._outage_since_ms = now_ms

    def _discount_outage(self, now_ms: int) -> None:
        outage_ms = 0 if self._outage_since_ms is None else max(0, now_ms - self._outage_since_ms)
        self.silent_since = {
            key: min(since_ms + outage_ms, now_ms) for key, since_ms in self.silent_since.items()
        }
        self._outage_since_ms = None

    def forget_current_absences(self) -> None:
        """Forget the absences in progress: this node slept or was cut off, and observed nothing."""
        self._missed_since = {}

    def is_steady(self, applicant: bytes, applied_ms: int, now_ms: int) -> bool:
        """Whether this node has seen no long absence of the applicant for a day."""
        return now_ms - max(applied_ms, self._last_long_absence_ms.get(applicant, 0)) >= STEADY_MS

    def list_silent(self, now_ms: int) -> list[bytes]:
        """The members that have not been seen for days, ascending."""
        return sorted(
            key
            for key, since_ms in self.silent_since.items()
            if now_ms - since_ms >= SILENT_MS and self._is_long_absent(key, now_ms)
        )

    def _is_long_absent(self, key: bytes, now_ms: int) -> bool:
        return now_ms - self._missed_since.get(key, now_ms) > SHORT_ABSENCE_MS
