"""Counts what an Executor's tasks cost, also while its node is away."""

import threading
from collections.abc import Sequence


class Purse:
    def __init__(self) -> None:
        self.spent = 0
        self._reserved: dict[str, int] = {}
        self._lock = threading.Lock()
        self.fee = 0
        """The fee of one request."""

    @property
    def reserved(self) -> int:
        return sum(self._reserved.copy().values())

    def note_opened(self, tasks: Sequence[str], reserved: Sequence[int], fees: int) -> None:
        self._reserved.update(zip(tasks, reserved, strict=True))
        self.spent += fees

    def note_fees(self, requests: int = 1) -> None:
        """Record requests that opened no task. Several threads cancel at a time."""
        with self._lock:
            self.spent += requests * self.fee

    def note_ended(self, task: str, paid: int | None) -> None:
        """Record what a task cost; None if that is unknown. An earlier program's task costs this
        one nothing."""
        if (reserved := self._reserved.pop(task, None)) is not None:
            self.spent += reserved if paid is None else paid
