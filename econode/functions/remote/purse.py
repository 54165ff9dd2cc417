"""Counts what an Executor's tasks and direct calls cost, without having to ask the node.

A task is auctioned: credits are reserved when it opens, and paid when it ends. Direct calls go
straight to a seller, and are billed in fractions of a credit. Each request to the committee, which
keeps the ledger, also costs a fee.
"""

import threading
from collections.abc import Sequence
from math import ceil

from econode.formats.direct_packs import MICRO


class ExecutorPurse:
    """The credits that one Executor has spent, and has reserved for its open tasks."""

    def __init__(self) -> None:
        self.spent = self._billed_millionths = 0
        self._reserved: dict[str, int] = {}
        self._lock = threading.Lock()
        self.fee = 0
        """The fee of one request."""

    @property
    def reserved(self) -> int:
        return sum(self._reserved.copy().values())

    def note_opened(self, tasks: Sequence[str], reserved: Sequence[int], fees: int) -> None:
        self._reserved.update(zip(tasks, reserved, strict=True))
        with self._lock:
            self.spent += fees

    def note_fees(self, requests: int = 1) -> None:
        """Add the fees of requests that opened no task, such as cancellations. Thread-safe."""
        with self._lock:
            self.spent += requests * self.fee

    def note_billed(self, millionths: int) -> None:
        """Add the bill of a batch of direct calls. Only the sum is rounded up to whole credits."""
        with self._lock:
            before = self._billed_millionths
            self._billed_millionths = self._billed_millionths + millionths
            self.spent += ceil(self._billed_millionths / MICRO) - ceil(before / MICRO)

    def note_ended(self, task: str, paid: int | None) -> None:
        """Add a task's cost: `paid`, or all that was reserved for it if `paid` is None.

        A task that an earlier run of the program opened adds nothing.
        """
        if (reserved := self._reserved.pop(task, None)) is not None:
            with self._lock:
                self.spent += reserved if paid is None else paid
