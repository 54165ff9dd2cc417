"""Records the checkpoints that a node passes while it replays its ledger after a restart.

Votes for a checkpoint are kept in memory until it is stable. If all members restart before that,
they must vote again, also on positions that their ledgers have passed, or no checkpoint becomes
stable again and ordering stops.
"""

from dataclasses import dataclass

from protocols.messages import Checkpoint
from protocols.pbft.application import Application
from protocols.state_tree import digest_state

WINDOW_CHECKPOINTS = 2
"""A primary may propose at most this many checkpoint intervals (one "window") beyond the last
stable checkpoint."""


@dataclass(frozen=True, slots=True)
class Passed:
    """A checkpoint that execution has reached, and the encoded state at that position."""

    checkpoint: Checkpoint
    state: bytes

    @classmethod
    def make(cls, application: Application) -> Passed:
        """The checkpoint at the application's present position."""
        state = application.dump_state()
        head = application.get_head()
        return cls(Checkpoint(application.get_position(), head, digest_state(state)), state)


class Trail:
    """Collects the checkpoints that a replay passes and that may not be stable yet. There is one
    every `interval` batches; only those less than a window before `last`, the replay's final
    position, are kept."""

    def __init__(self, interval: int, last: int) -> None:
        self._interval = interval
        self._window_start = last - WINDOW_CHECKPOINTS * interval
        self.passed: list[Passed] = []

    def note(self, application: Application) -> None:
        """Call after each replayed batch: records a checkpoint if one is due at this position."""
        position = application.get_position()
        if position % self._interval == 0 and position > self._window_start:
            self.passed.append(Passed.make(application))
