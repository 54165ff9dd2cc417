"""A background service that keeps the disk from filling up.

It prunes the ledger and the blob store by the retention periods in config.toml (`[ledger]`,
`[storage]`), and removes the database copies that migrations left.
"""

import contextlib
import logging
import time
from collections.abc import Iterator
from pathlib import Path

import trio

from node.home.folder import Home
from node.ledger.audit.prune import find_hindrance, find_target, prune, prune_excerpts
from node.ledger.states import StoredState
from node.logger.lines import about
from node.pbft.driver import read_clock_ms
from node.place import NodeContext

logger = logging.getLogger("econode.pruner")

LOOK_SECONDS = 300.0
HOUR_MS = 3_600_000
HELD_RETENTIONS = 4
"""Rows that prove a pending cross-committee transfer are pruned only after this many retention
periods.
"""
COPY_DAYS = 30
"""How long the copy made before a migration is kept."""


class Pruner:
    """Prunes the ledger, blobs and old copies, every LOOK_SECONDS."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._ledger_retention_ms = node.config.ledger.retention_hours * HOUR_MS
        self._blob_retention_ms = node.config.storage.blob_retention_hours * HOUR_MS

    async def run(self) -> None:
        """Prune until cancelled. Raises LedgerError."""
        while True:
            await trio.to_thread.run_sync(tidy, self._node.home)
            if self._ledger_retention_ms:
                for committee in list(self._node.places):
                    await self._prune(committee)
            if self._blob_retention_ms:
                store = self._node.blobs.store
                count = await store.expire(read_clock_ms() / 1_000, self._blob_retention_ms / 1_000)
                if count:
                    logger.info(
                        "%d blobs were older than the retention",
                        count,
                        extra=about("blobs_pruned", count=count),
                    )
            await trio.sleep(LOOK_SECONDS)

    async def _prune(self, committee: bytes) -> None:
        node = self._node
        if node.ledger.is_light:
            await prune_excerpts(
                node.ledger, committee, read_clock_ms() - self._ledger_retention_ms
            )
            return
        target = await self._find_snapshot(committee, retentions=1)
        if target is None:
            return
        states = {id_: place.chain.state for id_, place in node.places.items()}
        obstacle = await find_hindrance(node.ledger, states, committee, target.position)
        if obstacle:
            target = await self._find_snapshot(committee, HELD_RETENTIONS)
            logger.log(
                logging.INFO if target is None else logging.WARNING,
                "committee %s is not pruned up to its retention: %s%s",
                committee.hex()[:8],
                obstacle,
                "" if target is None else f"; what is {HELD_RETENTIONS} times as old goes",
                extra=about("prune_hindered"),
            )
        if target is None:
            return
        pruned = await prune(node.ledger, target)
        logger.info(
            "committee %s: %d batches up to position %d were older than the retention",
            committee.hex()[:8],
            pruned.batches,
            pruned.position,
            extra=about("ledger_pruned", position=pruned.position),
        )

    async def _find_snapshot(self, committee: bytes, retentions: int) -> StoredState | None:
        until_ms = read_clock_ms() - retentions * self._ledger_retention_ms
        return await find_target(self._node.ledger, committee, before=None, until_ms=until_ms)


def tidy(home: Home) -> None:
    """Remove old copies from migrations. A failed removal is tried again next time."""
    for copy in _list_old_copies(home):
        with contextlib.suppress(OSError):
            copy.unlink()
            logger.info(
                "%s is removed: the migration was %d days ago",
                copy.name,
                COPY_DAYS,
                extra=about("copy_removed"),
            )


def _list_old_copies(home: Home) -> Iterator[Path]:
    for path in (home.ledger_path, home.votes_path):
        for copy in path.parent.glob(f"{path.name}.schema-*"):
            with contextlib.suppress(OSError):
                if time.time() - copy.stat().st_mtime > COPY_DAYS * 86_400:
                    yield copy
