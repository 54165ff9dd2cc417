"""Decides when to sync the ledger, and tells the consensus cores which position they may sign.

A committee's members order operations in batches, and each batch becomes one entry of its log. A
certificate is a quorum's signatures over the head (the newest entry) of that log. A member signs
the head only once it is on disk.

A sync, a signature and a certificate for each batch would be a third of the cost of a small batch.
A head covers all earlier entries, so batches in quick succession share one certificate. A quorum
must sign the same position, so under load the positions to sign depend only on the log, and not on
any member's timing.
"""

import math
from collections.abc import Callable

import trio

from crdt.facts import AuctionEnded, Exported
from crdt.tasks import get_task
from node.ledger.ledger import Ledger
from protocols.pbft.core import Core
from protocols.step import BatchToStore, Transferred

SHARING_BATCHES = 16
"""The most batches that share one certificate."""
QUIET_SECONDS = 0.05
"""A batch gets its own certificate if no other batch follows within this time."""
TASKS_QUIET_SECONDS = 0.2
"""Replaces QUIET_SECONDS for a batch with events about tasks. The wait can be longer, because
sellers act on such a batch without waiting for its certificate.
"""
AWAITED = frozenset({AuctionEnded, Exported})
"""The facts (ledger events) whose certificate somebody usually waits for."""


def is_due(executed: BatchToStore, core: Core) -> bool:
    """Whether this batch needs its certificate at once, rather than sharing a later batch's.

    `core` is the consensus state machine that has executed the batch.
    """
    position = executed.position
    return (
        position % SHARING_BATCHES == 0
        or position % core.checkpoints.interval == 0
        or position == core.end
        or not AWAITED.isdisjoint(map(type, executed.facts))
    )


def choose_quiet_s(event: BatchToStore | Transferred) -> float:
    """How long a batch that is not signed at once waits to share a later one's certificate."""
    has_tasks = isinstance(event, BatchToStore) and any(map(get_task, event.facts))
    return TASKS_QUIET_SECONDS if has_tasks else QUIET_SECONDS


class Confirmer:
    """Syncs the ledger when a signature is due, then calls `tell(committee, synced position)`."""

    def __init__(self, ledger: Ledger, tell: Callable[[bytes, int], None]) -> None:
        self._ledger = ledger
        self._on_synced = tell
        self._due: dict[bytes, int] = {}
        self._waiting: dict[bytes, tuple[int, float]] = {}
        """By committee: its newest unsynced position, and the time at which to sync it."""
        self._alarm = trio.CancelScope()

    def note(
        self, committee: bytes, position: int, *, is_due: bool, quiet_s: float = QUIET_SECONDS
    ) -> None:
        """Record that the ledger has queued the committee's log up to `position`."""
        if is_due:
            self._due[committee] = position
            self._waiting.pop(committee, None)
        else:
            self._waiting[committee] = position, trio.current_time() + quiet_s
        self._set_alarm()

    async def run(self) -> None:
        """Sync and report positions as they become due, until cancelled. Raises LedgerError."""
        while True:
            with self._alarm:
                await trio.sleep_forever()
            now = trio.current_time()
            to_sync = self._due
            self._due = {}
            for committee, (position, sync_at) in list(self._waiting.items()):
                if sync_at <= now and committee not in to_sync:
                    to_sync[committee] = position
                    del self._waiting[committee]
            self._alarm = trio.CancelScope()
            self._set_alarm()
            await self._ledger.flush()
            for committee, position in to_sync.items():
                self._on_synced(committee, position)

    def _set_alarm(self) -> None:
        if self._due:
            self._alarm.cancel()
        else:
            self._alarm.deadline = min(
                (sync_at for _, sync_at in self._waiting.values()), default=math.inf
            )
