"""Measures how long a real node that was down needs to catch up with the other members.

A member other than the primary is killed, the others order a number of operations and become idle,
and it is restarted. The time counts from the start of its process, so it includes importing the
program, opening the ledger and finding its peers.
"""

from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import trio

from devnet.bench.ledger.group import MemberProcesses, open_group
from devnet.bench.ledger.member import ACCOUNT_OUTSTANDING_MAX, BATCHES_ONLY
from devnet.bench.ledger.member_protocol import MemberReading, ReadingRequest
from devnet.bench.report import BenchReport, FigureRecorder, Setting
from node.problem import Problem

WAYS: dict[str, tuple[str, ...]] = {"usual": (), "batches": (BATCHES_ONLY,)}
VICTIM = 1
"""The index of the member that is killed. Member 0 is the primary, and the last one generates the
load.
"""
POLL_SECONDS = 0.02
ORDER_SECONDS_MAX = 3_600.0
RECOVER_SECONDS_MAX = 600.0
_MIB = 1 << 20


def measure_recovery(
    operations: int,
    outstanding: int,
    nodes: int,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> BenchReport:
    """Measure catching up with `operations`, both as usual and by fetching batches only.

    Raises Problem when a node fails, or does not recover within RECOVER_SECONDS_MAX.
    """
    settings: dict[str, Setting] = {
        "nodes": nodes,
        "operations": operations,
        "outstanding": outstanding,
    }
    recorder = FigureRecorder("recovery", settings)
    samples = trio.run(_measure, operations, outstanding, nodes, directory, progress)
    for (name, unit), values in samples.items():
        recorder.add(name, unit, values)
    return recorder.finish()


async def _measure(
    operations: int,
    outstanding: int,
    nodes: int,
    directory: Path | None,
    progress: Callable[[str], None],
) -> dict[tuple[str, str], list[float]]:
    samples: dict[tuple[str, str], list[float]] = defaultdict(list)
    accounts = -(-outstanding // ACCOUNT_OUTSTANDING_MAX)
    progress(f"starting {nodes} nodes")
    async with open_group(nodes, accounts, directory) as group:
        for way, flags in WAYS.items():
            before = await group.loaded.ask(ReadingRequest())
            await group.members[VICTIM].kill()
            progress(f"{way}: ordering {operations} operations while a member is down")
            after = await _order(group, operations, outstanding)
            progress(f"{way}: starting it again")
            figures = await _recover(group, after.position, flags)
            samples[f"{way}_backlog", "batches"].append(after.position - before.position)
            for key, value in figures.items():
                samples[f"{way}_{key[0]}", key[1]].append(value)
    return samples


async def _order(group: MemberProcesses, operations: int, outstanding: int) -> MemberReading:
    """Execute `operations` more operations; then stop the load, and return the reading of the
    member that generated it.
    """
    start = await group.loaded.ask(ReadingRequest())
    await group.set_load(outstanding)
    with trio.move_on_after(ORDER_SECONDS_MAX):
        while (await group.loaded.ask(ReadingRequest())).operations < start.operations + operations:
            await trio.sleep(POLL_SECONDS)
        await group.set_load(0)
        return await group.loaded.ask(ReadingRequest())
    raise Problem("bench-recovery", f"{operations} operations took over {ORDER_SECONDS_MAX:.0f} s")


async def _recover(
    group: MemberProcesses, position: int, flags: tuple[str, ...]
) -> dict[tuple[str, str], float]:
    member = await group.restart(VICTIM, *flags)
    first = reading = await member.ask(ReadingRequest())
    with trio.move_on_after(RECOVER_SECONDS_MAX):
        while (reading := await member.ask(ReadingRequest())).position < position:
            await trio.sleep(POLL_SECONDS)
    if reading.position < position:
        raise Problem("bench-recovery", f"it stands at {reading.position} instead of {position}")
    return {
        ("recovery", "s"): reading.at_s - member.started_at_s,
        ("start", "s"): first.at_s - member.started_at_s,
        ("transfers", "states"): float(reading.transfers),
        ("cpu", "s CPU"): reading.cpu_s,
        ("rss", "MiB"): reading.rss_bytes / _MIB,
    }
