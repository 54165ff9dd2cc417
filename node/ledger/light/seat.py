"""A stand-in for the consensus state machine (`Seat`) on a light node.

It tracks the committee's members, but never votes, and ignores consensus messages.
"""

from collections.abc import Callable, Iterable

from protocols.ledger.semantics import SUPPORTED
from protocols.messages import CommitteeMessage
from protocols.pbft.catch_up import CatchUp
from protocols.pbft.committee import Committee
from protocols.pbft.core import Core
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.restore import make_core
from protocols.router import Seat
from protocols.step import Persist, Step


class _LightCatchUp(CatchUp):
    def __init__(self, core: Core, is_current: Callable[[], bool]) -> None:
        super().__init__(core)
        self._is_current = is_current

    def is_behind(self) -> bool:
        return not self._is_current()

    def has_heard(self) -> bool:
        return self._is_current()


class LightSeat(Seat):
    """A seat that only answers services' questions. `is_current` says if the node is up to date."""

    def __init__(self, core: Core, is_current: Callable[[], bool]) -> None:
        super().__init__(core)
        self._is_current = is_current
        self.enter(core.committee)

    def enter(self, committee: Committee) -> None:
        """Switch to the committee of a new epoch (membership period)."""
        self.core = make_core(self.core, committee)
        self.catch_up = _LightCatchUp(self.core, self._is_current)
        self.is_halted = committee.semantics > SUPPORTED

    def restore(self, rows: Iterable[Persist], now_ms: int) -> Step:
        return Step()

    def on_timer(self, now_ms: int) -> Step:
        return Step()

    def on_link(self, peer: bytes, is_up: bool, now_ms: int) -> Step:
        return Step()

    def on_refused(self, peer: bytes, now_ms: int) -> Step:
        return Step()

    def resign(self, now_ms: int) -> Step:
        return Step()

    def on_own_requests(self, requests: Iterable[VerifiedOperation], now_ms: int) -> Step:
        return Step()

    def handle(self, peer: bytes, message: CommitteeMessage, now_ms: int) -> Step:
        return Step()
