"""Runs the inputs ("items") of a pack, a task with many, so that a bad item spoils no other."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    REJECTED,
    ItemResult,
    count_result_overhead,
)
from econode.selling.calling import RunFailed
from node.work.context import NO_FILE
from node.work.run_logs import RunLog
from protocols.economy.operations.operation import BLOB_BYTES_MAX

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

Ran = bytes | RunFailed
RunOne = Callable[[bytes], Awaitable[Ran]]
RunSome = Callable[[Sequence[bytes]], Awaitable[list[Ran]]]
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
    done = ItemsRun()
    room = BLOB_BYTES_MAX - count_result_overhead(len(items))
    at_once = FIRST_ITEMS
    alone = 0
    failures = 0
    while (start := len(done.results)) < len(items):
        if alone:
            ran = [await run_one(items[start])]
            alone = max(0, alone - 1) if isinstance(ran[0], bytes) or ran[0].rejection else 0
        else:
            ran = await run_some(items[start : start + at_once])
            alone = 0 if ran else at_once
            at_once = max(FIRST_ITEMS, GROWTH * len(ran))
        for number, each in enumerate(ran, start):
            result = (OUTPUT, each) if isinstance(each, bytes) else _note(done, number, each, log)
            room = room - len(result[1])
            failures = failures + (result[0] == LEFT_OUT)
            if room < 0 or failures > FAILURES_MAX:
                done.results += [(LEFT_OUT, b"")] * (len(items) - number)
                return done
            done.results.append(result)
        log.progress_ppm = _PPM * len(done.results) // len(items)
    return done


def _note(done: ItemsRun, number: int, failed: RunFailed, log: RunLog) -> ItemResult:
    """Record a failed item, and return its entry for the pack's result. The error's text goes only
    to the log, because it differs between machines.
    """
    if failed.reason in ("unreachable", NO_FILE):
        raise failed
    done.failure = done.failure or failed
    detail = " ".join(failed.detail[:_DETAIL_CHARS_MAX].split())
    log.errors.write(f"\nitem {number}: {detail}\n".encode(errors="replace"))
    if failed.rejection:
        return (REJECTED, failed.rejection.encode())
    return (LEFT_OUT, b"")
