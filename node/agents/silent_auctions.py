"""Gives the bidders of an auction more time if none of them has answered.

After a bid's deadline, the members' inventories close the phase, and that pauses each silent
bidder. If all are silent, the likely cause is one that they share: a slow primary, network or
machine. Closing the phase would then pause them together, and award nothing. So a member holds its
inventory back for a second bid phase. The phase still ends as soon as all have answered.
"""

import trio

from protocols.ledger.books import Books
from protocols.ledger.operations.operation import Inventory
from protocols.ledger.task_model import Task


class SilentAuctions:
    """The overdue auctions of one committee for which this member withholds its inventory."""

    def __init__(self) -> None:
        self._until_s: dict[tuple[bytes, int], float] = {}
        """By task and round, the end of the extra time on trio's clock."""

    def look(self, books: Books) -> None:
        """Begin the extra time of the auctions that are newly overdue without any answer."""
        known, self._until_s = self._until_s, {}
        for task in books.list_overdue():
            if not isinstance(task, Task) or task.stage != "bid_commit":
                continue
            key = (task.id, task.round)
            if key in known:
                self._until_s[key] = known[key]
            elif not task.bids:
                extra_ms = books.get_parameters(task).bid_phase_ms
                self._until_s[key] = trio.current_time() + extra_ms / 1_000

    def drop_early(self, inventory: Inventory) -> Inventory | None:
        """The inventory without the auctions whose extra time still runs; None if it is empty."""
        now = trio.current_time()
        held = tuple(x for x in inventory.held if self._until_s.get((x.task, x.round), now) <= now)
        return Inventory(held) if held else None

    def get_wait_s(self, longest_s: float) -> float:
        """Seconds until the next extra time ends, at most `longest_s`."""
        now = trio.current_time()
        return min([longest_s, *(until - now for until in self._until_s.values() if until > now)])
