"""Shares a seller's worker processes fairly among buyers.

Buyers send packs (batches of function calls). A turn is a stretch of time in which one pack has a
worker. A pack that is asked to end its turn does so between two calls, and queues for another.
"""

from collections import Counter

import trio

from node.machine.turn import PackTurns
from protocols.sharing.queue import ResourceClaim
from protocols.sharing.slots import ONE_SLOT, SlotQueue


class WorkerTurns:
    """Grants turns at the worker processes to buyers' packs.

    Ordinary tasks use the same worker processes, so a task waits for at most one turn. The next
    turn goes to the waiting buyer with the fewest running packs. While such a buyer waits, the
    buyers with the most running packs are asked to end their turns, if they have more than it.
    """

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self._queue = SlotQueue()
        self._claims: dict[PackTurns, ResourceClaim] = {}
        self._grants: dict[ResourceClaim, tuple[PackTurns, trio.Event]] = {}

    async def enter(self, buyer: bytes, turn: PackTurns, *, has_begun: bool = False) -> None:
        """Wait until the pack is granted a turn. The caller must call `leave` afterwards, even if
        the wait is cancelled. A pack that has had a turn before (`has_begun`) goes ahead of its
        buyer's other packs.
        """
        turn.must_end = trio.Event()
        granted = trio.Event()
        claim = self._claims[turn] = ResourceClaim(buyer, ONE_SLOT, is_bulk=not has_begun)
        self._grants[claim] = turn, granted
        self._queue.enter(claim)
        self._grant()
        if not granted.is_set():
            await granted.wait()

    def leave(self, turn: PackTurns) -> None:
        """End a turn, or the wait for it."""
        if claim := self._claims.pop(turn, None):
            del self._grants[claim]
            self._queue.leave(claim)
            self._grant()

    def _grant(self) -> None:
        for claim in self._queue.assign(self.slots):
            _, granted = self._grants[claim]
            granted.set()
        if waiting := self._queue.list_next():
            running_counts = Counter(claim.buyer for claim in self._queue.started)
            fewest = min(running_counts[claim.buyer] for claim in waiting)
            most = max(running_counts.values())
            for claim in self._queue.started:  # ask all its packs: one may be busy
                if most > fewest and running_counts[claim.buyer] == most:
                    turn, _ = self._grants[claim]
                    turn.must_end.set()
