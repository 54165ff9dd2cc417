"""Keeps the tasks of an Executor within the budget for the whole."""

import threading
from collections.abc import Sequence


class Purse:
    """Counts credits. Without a `budget` there is no limit."""

    def __init__(self, budget: int | None) -> None:
        self.budget, self.spent = budget, 0
        self._reserved: dict[str, int] = {}
        self._item_most, self._lock = 1, threading.Lock()
        self.fee = 0
        """The fee of one request."""

    @property
    def reserved(self) -> int:
        return sum(self._reserved.copy().values())

    @property
    def left(self) -> int | None:
        """The credits that further tasks may reserve."""
        if self.budget is None:
            return None
        return max(0, self.budget - self.spent - self.reserved)

    def count_items(self, wanted: int) -> int:
        """Count how many of the `wanted` calls can be paid now, if they cost like the last ones."""
        left = self.left
        return wanted if left is None else min(wanted, left // self._item_most)

    def note_opened(
        self, tasks: Sequence[str], reserved: Sequence[int], fees: int, items: int
    ) -> None:
        """Record a request that opened tasks with so many `items` in all."""
        self._reserved.update(zip(tasks, reserved, strict=True))
        self.spent, self._item_most = self.spent + fees, -(-(sum(reserved) + fees) // items)

    def note_fees(self, requests: int = 1) -> None:
        """Record requests that opened no task. Several threads cancel at a time."""
        with self._lock:
            self.spent += requests * self.fee

    def note_ended(self, task: str, paid: int | None) -> None:
        """Record what a task cost; None if that is unknown. An earlier program's task costs this
        one nothing."""
        if (reserved := self._reserved.pop(task, None)) is not None:
            self.spent += reserved if paid is None else paid
