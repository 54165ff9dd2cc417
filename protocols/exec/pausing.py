"""When a seller pauses an array, so that a bad machine does not use up a sweep's inputs.

A pause keeps the waiting runs from starting. It gives their buyer the time to take them elsewhere.
"""

from dataclasses import dataclass

from econode.exec.formats.queue_messages import FAILURES_MAX, PAUSE_SECONDS, Pause

FAULTS_MAX = 60
"""After so many pauses for a fault, with no exit code between them, the waiting runs fail."""


@dataclass
class Brake:
    """One array's pause. It is not stored, since a restart may well have cured the machine."""

    reason: str = ""
    _cause: Pause | None = None
    _until_s: float = 0.0
    _faults: int = 0
    _has_paused_for_failures: bool = False

    @property
    def is_hopeless(self) -> bool:
        return self._faults > FAULTS_MAX

    def find_pause(self, now_s: float) -> Pause | None:
        return self._cause if now_s < self._until_s else None

    def note_fault(self, reason: str, now_s: float) -> None:
        """The machine has failed a run. Runs that had their turn together count as one fault."""
        if self.find_pause(now_s) is not Pause.FAULT:
            self._faults += 1
            self._begin(Pause.FAULT, reason, now_s)

    def note_exit(self) -> None:
        """A command has ended by itself, so the machine has worked."""
        self._faults = 0

    def note_totals(self, done: int, failed: int, now_s: float) -> None:
        """Pause once if nothing succeeds. With its buyer away, the array then runs to its end."""
        if done and self._cause is Pause.FAILURES:
            self._cause = None
        is_due = not done and failed >= FAILURES_MAX and not self._has_paused_for_failures
        if is_due and self.find_pause(now_s) is None:
            self._has_paused_for_failures = True
            self._begin(
                Pause.FAILURES, f"{failed} inputs have failed there, and none has succeeded", now_s
            )

    def set_rest(self, seconds: int, now_s: float) -> None:
        """Prolong or end the present pause, as the buyer asks."""
        if self.find_pause(now_s) is not None:
            self._until_s = now_s + seconds

    def _begin(self, cause: Pause, reason: str, now_s: float) -> None:
        self._cause = cause
        self.reason = reason
        self._until_s = now_s + PAUSE_SECONDS
