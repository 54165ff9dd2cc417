"""Implements `econode ledger prune`, which frees disk space by deleting old history from the
database of a stopped node."""

import sqlite3
import time
from contextlib import closing
from typing import Any

from node.home.config_file import load_config
from node.home.folder import Home
from node.ledger.audit.loading import run_with_loop
from node.ledger.audit.prune import Pruned, find_hindrance, find_target, open_chains, prune
from node.ledger.ledger import Ledger
from node.ledger.states import StoredState
from node.machine.clock import read_clock_ms
from node.network.replication.blob_store import BlobAbsent, BlobStore
from node.problem import Problem
from protocols.ledger.chain import Chain


def prune_home(
    home: Home,
    committee: bytes,
    *,
    keep_ms: int | None,
    before: int | None,
    with_blobs: bool,
) -> dict[str, Any]:
    """Prune the log of `committee` in `home`, whose lock the caller holds; returns a summary.

    Raises Problem if nothing can be deleted. The proofs of membership changes are always kept.
    """
    bytes_before = home.ledger_path.stat().st_size
    pruned: list[Pruned] = []
    expired_counts: list[int] = []

    async def run() -> None:
        genesis = home.load_genesis()
        network = genesis.compute_network_id()
        async with Ledger.open(home.ledger_path, network) as ledger:
            chains = await open_chains(ledger, home.ledger_path, genesis)
            cutoff_ms = None if keep_ms is None else time.time_ns() // 1_000_000 - keep_ms
            target = await find_target(ledger, committee, before=before, until_ms=cutoff_ms)
            if target is None:
                raise await _explain_nothing_to_prune(ledger, home, committee)
            await _check_prunable(ledger, chains, home, target)
            pruned.append(await prune(ledger, target))
            if with_blobs and keep_ms is not None:
                expired_counts.append(_expire_blobs(home, chains, keep_ms))

    run_with_loop(run)
    _compact(home)
    return {
        "committee": committee.hex(),
        "verified_from": pruned[0].position,
        "batches": pruned[0].batches,
        "blobs": sum(expired_counts),
        "bytes_before": bytes_before,
        "bytes_after": home.ledger_path.stat().st_size,
    }


async def _check_prunable(
    ledger: Ledger,
    chains: dict[bytes, Chain],
    home: Home,
    target: StoredState,
) -> None:
    states = {id_: chain.state for id_, chain in chains.items()}
    hindrance = await find_hindrance(ledger, states, target.committee, target.position)
    if hindrance:
        raise Problem(
            "still-needed",
            f"nothing was deleted: {hindrance}",
            where=str(home.ledger_path),
            remedy="start the node and let it complete its transfers and updates with other"
            " committees, which still need the old log entries, then stop it and prune again",
            status=409,
        )


async def _explain_nothing_to_prune(ledger: Ledger, home: Home, committee: bytes) -> Problem:
    states = await ledger.read_snapshots(committee)
    positions = ", ".join(str(state.position) for state in reversed(states)) or "none"
    return Problem(
        "nothing-to-prune",
        "nothing can be deleted from the ledger: history can be deleted only up to a certified"
        " snapshot of the state, and the ledger has no snapshot that is old enough",
        where=str(home.ledger_path),
        remedy=f"certified states are held at positions: {positions}; with [ledger]"
        " retention_hours the node also keeps older ones for pruning",
        status=409,
    )


def _expire_blobs(home: Home, chains: dict[bytes, Chain], keep_ms: int) -> int:
    """Delete the blobs unused for `keep_ms`, except those of open tasks; returns their number."""
    storage = load_config(home.config_path).storage
    store = BlobStore(home.blobs_path, bytes_max=storage.blob_store_bytes_max)
    for chain in chains.values():
        for task in chain.list_tasks():
            for digest in filter(None, (task.input, task.output)):
                try:
                    store.pin(digest)
                except BlobAbsent:
                    continue  # not held here
    return store.expire(read_clock_ms() / 1_000, keep_ms / 1_000)


def _compact(home: Home) -> None:
    """Shrink the ledger's file with VACUUM, unless the disk is too full for that."""
    with closing(sqlite3.connect(home.ledger_path, isolation_level=None)) as ledger:
        try:
            ledger.execute("VACUUM")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_FULL:
                raise
        ledger.execute("PRAGMA wal_checkpoint(TRUNCATE)")
