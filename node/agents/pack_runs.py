"""Runs a pack (a task with many inputs, its "items") and builds the result to commit to.

A seller first submits only a hash of its result (it commits to it, or "seals" it), and reveals the
result later. A `Duty` is the action that the task expects of this node.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

import trio

from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    RESULT_LABEL,
    InvalidPack,
    decode_items,
    decode_results,
)
from node.agents.work.context import NO_TASK, RunContext
from node.agents.work.executor import CapabilityExecutor, FailedRun, FailureReason, convert_failure
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobAbsent
from protocols.agents.findings import HeldOutput
from protocols.agents.plan import Planner
from protocols.ledger.duties import Duty
from protocols.tasks.packs import encode_pack_output

NOT_A_PACK = "InvalidPack"
"""The rejection code for an input that is not a pack with the task's number of items."""


async def run_pack(
    executor: CapabilityExecutor, duty: Duty, data: bytes, context: RunContext = NO_TASK
) -> tuple[bytes, HeldOutput] | FailedRun:
    """Run all items; returns the result's bytes with their digest and Merkle root.

    Returns Failed if no item has a result.
    """
    try:
        items = decode_items(data, duty.items)
    except InvalidPack as error:
        return FailedRun(FailureReason.REFUSED, str(error), rejection=NOT_A_PACK)
    outcome = await executor.execute_items(
        duty.capability, items, duty.task, duty.lease_ms, context
    )
    if isinstance(outcome, FailedRun):
        return outcome
    results = outcome.results
    if duty.check_fee is None:  # without checkers, rejected inputs are not paid: leave them out
        results = [
            (status, value) if status == OUTPUT else (LEFT_OUT, b"") for status, value in results
        ]
    if all(status == LEFT_OUT for status, _ in results):
        too_large = FailedRun(
            FailureReason.OUTPUT, "the first item's result does not fit into a pack"
        )
        if outcome.failure is None:
            return too_large
        return convert_failure(outcome.failure)
    blob, output = await trio.to_thread.run_sync(encode_pack_output, items, results)
    return blob, replace(output, run_us=outcome.run_us)


async def find_committed_pack(
    store: AsyncBlobStore, planner: Planner, duty: Duty, blobs: Iterable[tuple[bytes, int]]
) -> HeldOutput | None:
    """Find the pack result that this node committed to before a restart.

    `blobs` are the digests and sizes of the stored blobs to search.
    """
    head = RESULT_LABEL + duty.items.to_bytes(4)
    for digest, size in blobs:
        with suppress(BlobAbsent, InvalidPack):
            if size > len(head) and await store.read(digest, 0, len(head)) == head:
                items = decode_items(await store.get(duty.input), duty.items)
                results = decode_results(await store.get(digest), duty.items)
                _, output = await trio.to_thread.run_sync(encode_pack_output, items, results)
                if planner.has_sealed(duty, output):
                    return output
    return None
