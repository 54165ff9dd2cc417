"""Runs the inputs ("items") of a pack, a task with many, so that a bad item spoils no other."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from econode.agents.calling import RunFailed
from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    REJECTED,
    ItemResult,
    count_result_overhead,
)
from node.agents.work.context import NO_FILE
from node.agents.work.run_logs import RunLog
from protocols.ledger.operations.operation import BLOB_BYTES_MAX

FIRST_ITEMS, GROWTH = 64, 4
"""The first call of the program is given up to FIRST_ITEMS items. Each later call is given GROWTH
times as many as the previous call completed, and at least FIRST_ITEMS.
"""
FAILURES_MAX = 8
"""If more items than this fail (rejected inputs aside), the remaining items are skipped: failing
runs take time and are not paid.
"""
_DETAIL_CHARS_MAX = 300
_PPM = 1_000_000

RunResult = bytes | RunFailed
RunOne = Callable[[bytes], Awaitable[RunResult]]
RunSome = Callable[[Sequence[bytes]], Awaitable[list[RunResult]]]
"""Runs a prefix of the items in one call. Returns [] if it cannot tell which item failed."""


@dataclass(slots=True)
class ItemsRun:
    """The results of a pack's items, the first failure among them, and how long they all took."""

    results: list[ItemResult] = field(default_factory=list)
    failure: RunFailed | None = None
    run_us: int = 0


async def run_items(
    items: Sequence[bytes], run_one: RunOne, run_some: RunSome, log: RunLog
) -> ItemsRun:
    """Run all items. Items whose outputs no longer fit into one blob are left out. Raises RunFailed
    if the capability or a file cannot be reached, since that is no item's fault."""
    pack_run = ItemsRun()
    bytes_left = BLOB_BYTES_MAX - count_result_overhead(len(items))
    batch_size = FIRST_ITEMS
    # After a batch has failed as a whole, its items run singly to find the bad one.
    singles_left = 0
    failures = 0
    while (start := len(pack_run.results)) < len(items):
        if singles_left:
            outcomes = [await run_one(items[start])]
            is_bad_item = not isinstance(outcomes[0], bytes) and not outcomes[0].rejection
            singles_left = 0 if is_bad_item else singles_left - 1
        else:
            outcomes = await run_some(items[start : start + batch_size])
            singles_left = 0 if outcomes else batch_size
            batch_size = max(FIRST_ITEMS, GROWTH * len(outcomes))
        for number, outcome in enumerate(outcomes, start):
            result = (
                (OUTPUT, outcome)
                if isinstance(outcome, bytes)
                else _record_failure(pack_run, number, outcome, log)
            )
            status, data = result
            bytes_left -= len(data)
            if status == LEFT_OUT:
                failures += 1
            if bytes_left < 0 or failures > FAILURES_MAX:
                pack_run.results += [(LEFT_OUT, b"")] * (len(items) - number)
                return pack_run
            pack_run.results.append(result)
        log.progress_ppm = _PPM * len(pack_run.results) // len(items)
    return pack_run


def _record_failure(pack_run: ItemsRun, number: int, failed: RunFailed, log: RunLog) -> ItemResult:
    """Record a failed item, and return its entry for the pack's result. The error's text goes only
    to the log, because it differs between machines.
    """
    if failed.reason in ("unreachable", NO_FILE):
        raise failed
    pack_run.failure = pack_run.failure or failed
    detail = " ".join(failed.detail[:_DETAIL_CHARS_MAX].split())
    log.errors.write(f"\nitem {number}: {detail}\n".encode(errors="replace"))
    if failed.rejection:
        return (REJECTED, failed.rejection.encode())
    return (LEFT_OUT, b"")
