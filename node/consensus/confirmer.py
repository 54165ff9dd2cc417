"""Tells the cores what the ledger has synced, so that they sign it.

A sync, a signature and a certificate for each batch would cost a third of all that a small batch
costs. A head covers everything before it, so batches that follow each other closely share them. A
certificate needs a quorum to sign one position: which ones are signed under load follows from the
log alone, so all members choose the same.
"""

import math
from collections.abc import Callable

import trio

from crdt.facts import AuctionEnded, Exported
from crdt.tasks import get_task
from node.ledger.ledger import Ledger
from protocols.pbft.core import Core
from protocols.step import Executed, Transferred

SHARING_BATCHES = 16
"""At most so many share a certificate."""
QUIET_SECONDS = 0.05
"""A batch that no other follows for so long gets its own."""
TASKS_QUIET_SECONDS = 0.2
"""The wait before a batch about tasks gets its own certificate. Agents answer it without one."""
AWAITED = frozenset({AuctionEnded, Exported})
"""Facts whose certificate somebody usually waits for."""


def is_due(executed: Executed, core: Core) -> bool:
    """Whether the head of this batch is signed at once. `core` has executed it."""
    position = executed.position
    return (
        position % SHARING_BATCHES == 0
        or position % core.checkpoints.interval == 0
        or position == core.end
        or not AWAITED.isdisjoint(map(type, executed.facts))
    )


def choose_quiet_s(event: Executed | Transferred) -> float:
    """How long the head of a batch that is not due waits for a later one."""
    has_tasks = isinstance(event, Executed) and any(map(get_task, event.facts))
    return TASKS_QUIET_SECONDS if has_tasks else QUIET_SECONDS


class Confirmer:
    """`tell` gets a committee, and a position up to which the ledger holds its log for good."""

    def __init__(self, ledger: Ledger, tell: Callable[[bytes, int], None]) -> None:
        self._ledger, self._tell = ledger, tell
        self._due: dict[bytes, int] = {}
        self._waiting: dict[bytes, tuple[int, float]] = {}
        """By committee: its newest position, and when that is due."""
        self._alarm = trio.CancelScope()

    def note(
        self, committee: bytes, position: int, *, is_due: bool, quiet_s: float = QUIET_SECONDS
    ) -> None:
        """The ledger has queued the committee's log up to `position`."""
        if is_due:
            self._due[committee] = position
            self._waiting.pop(committee, None)
        else:
            self._waiting[committee] = position, trio.current_time() + quiet_s
        self._set_alarm()

    async def run(self) -> None:
        """Until cancelled. Raises LedgerError."""
        while True:
            with self._alarm:
                await trio.sleep_forever()
            now, reached, self._due = trio.current_time(), self._due, {}
            for committee, (position, at) in list(self._waiting.items()):
                if at <= now and committee not in reached:
                    reached[committee] = position
                    del self._waiting[committee]
            self._alarm = trio.CancelScope()
            self._set_alarm()
            await self._ledger.flush()
            for committee, position in reached.items():
                self._tell(committee, position)

    def _set_alarm(self) -> None:
        if self._due:
            self._alarm.cancel()
        else:
            self._alarm.deadline = min((at for _, at in self._waiting.values()), default=math.inf)
