"""Shares a seller's worker processes fairly among buyers.

Buyers send packs (batches of function calls). A turn is a stretch of time in which one pack has a
worker. A pack that is asked to end its turn does so between two calls, and queues for another.
"""

from collections import Counter, deque

import trio

from node.machine.turn import Turn


class Turns:
    """Grants turns at the worker processes to buyers' packs.

    Ordinary tasks use the same worker processes, so a task waits for at most one turn. The next
    turn goes to the waiting buyer with the fewest running packs. While such a buyer waits, the
    buyers with the most running packs are asked to end their turns, if they have more than it.
    """

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self._running: dict[Turn, bytes] = {}
        self._waiting: dict[bytes, deque[tuple[Turn, trio.Event]]] = {}
        """The waiting packs by buyer; the buyer that was served most recently comes last."""

    async def enter(self, buyer: bytes, turn: Turn, *, has_begun: bool = False) -> None:
        """Wait until the pack is granted a turn. The caller must call `leave` afterwards, even if
        the wait is cancelled. A pack that has had a turn before (`has_begun`) goes ahead of its
        buyer's other packs.
        """
        turn.must_end = trio.Event()
        granted = trio.Event()
        queue = self._waiting.setdefault(buyer, deque())
        queue.insert(0 if has_begun else len(queue), (turn, granted))
        self._grant()
        if not granted.is_set():
            await granted.wait()

    def leave(self, buyer: bytes, turn: Turn) -> None:
        """End a turn, or the wait for it."""
        self._running.pop(turn, None)
        waiting = self._waiting.pop(buyer, ())
        if queue := deque((other, granted) for other, granted in waiting if other is not turn):
            self._waiting[buyer] = queue
        self._grant()

    def _grant(self) -> None:
        running_counts = Counter(self._running.values())
        while self._waiting and len(self._running) < self.slots:
            buyer = min(self._waiting, key=running_counts.__getitem__)
            queue = self._waiting.pop(buyer)
            turn, granted = queue.popleft()
            if queue:
                self._waiting[buyer] = queue
            self._running[turn] = buyer
            running_counts[buyer] += 1
            granted.set()
        if self._waiting:
            fewest = min(running_counts[buyer] for buyer in self._waiting)
            most = max(running_counts.values())
            for turn, buyer in self._running.items():  # ask all its packs: one may be busy
                if most > fewest and running_counts[buyer] == most:
                    turn.must_end.set()
