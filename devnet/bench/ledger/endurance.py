"""Runs many operations in one committee, and checks that only the ledger grows with them.

A member other than the primary keeps transfers pending until the given number has been executed.
After each tenth of them, all members report their memory, their files and the lengths of their
queues. The ledger keeps every operation; memory, the vote log and the queues must not grow. The
slope of the memory is fitted to the readings after the first `WARM_UP_READINGS`, because caches,
pools and the allocator's arenas fill up at the start.
"""

import sqlite3
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

import trio

from devnet.bench.ledger.failover import wait_equal
from devnet.bench.ledger.group import MemberProcesses, open_group
from devnet.bench.ledger.member import ACCOUNT_OUTSTANDING_MAX
from devnet.bench.ledger.member_protocol import LoadOrder, MemberReading, ReadingRequest
from devnet.bench.report import BenchReport, FigureRecorder
from node.problem import Problem

OUTSTANDING = 256
READINGS = 10
WARM_UP_READINGS = 2
STALL_SECONDS_MAX = 60.0
POLL_SECONDS = 0.05
_MIB = 1 << 20
_KIB = 1 << 10
SLOPE_OPERATIONS = 10_000


class EnduranceSample:
    """The readings and file sizes of all members at one time."""

    def __init__(self, group: MemberProcesses, readings: Sequence[MemberReading]) -> None:
        homes = [member.home for member in group.members]
        self.readings = readings
        self.operations = max(reading.operations for reading in readings)
        self.ledger_bytes = [count_page_bytes(home.ledger_path) for home in homes]
        self.votes_bytes = [get_file_bytes(home.votes_path) for home in homes]


def measure_endurance(
    nodes: int,
    operations: int,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> BenchReport:
    """Execute `operations` and measure what `nodes` members needed. Raises Problem when nothing is
    executed for STALL_SECONDS_MAX, or a member fails."""
    settings = {"nodes": nodes, "operations": operations, "outstanding": OUTSTANDING}
    recorder = FigureRecorder("endurance", settings)
    samples, seconds = trio.run(_measure, nodes, operations, directory, progress)
    record(recorder, samples, seconds)
    return recorder.finish()


def record(recorder: FigureRecorder, samples: Sequence[EnduranceSample], seconds: float) -> None:
    """Record the figures. A figure that changes over time gets one repetition for each reading."""
    first = samples[0]
    last = samples[-1]
    executed = last.operations - first.operations
    recorder.add("throughput", "operations/s", [executed / seconds])
    for index in range(len(last.readings)):
        series = [sample.readings[index].rss_bytes for sample in samples]
        recorder.add(f"node{index}_rss", "MiB", [value / _MIB for value in series])
        settled = samples[WARM_UP_READINGS:]
        slope = compute_slope(
            [sample.operations for sample in settled], [float(v) for v in series[WARM_UP_READINGS:]]
        )
        unit = f"KiB/{SLOPE_OPERATIONS} operations"
        recorder.add(f"node{index}_rss_slope", unit, [slope * SLOPE_OPERATIONS / _KIB])
    grown = [b - a for a, b in zip(first.ledger_bytes, last.ledger_bytes, strict=True)]
    recorder.add("ledger_growth", "bytes/operation", [size / max(1, executed) for size in grown])
    votes = [max(sample.votes_bytes) / _MIB for sample in samples]
    recorder.add("vote_log_largest", "MiB", votes)
    for name in last.readings[0].queues:
        largest = [
            float(max(reading.queues[name] for reading in sample.readings)) for sample in samples
        ]
        recorder.add(f"queue_{name}", "largest", largest)


def compute_slope(xs: Sequence[float], ys: Sequence[float]) -> float:
    """The slope of the least-squares line; 0 for fewer than two points."""
    if len(xs) < 2 or len(set(xs)) < 2:
        return 0.0
    mean_x = sum(xs) / len(xs)
    mean_y = sum(ys) / len(ys)
    spread = sum((x - mean_x) ** 2 for x in xs)
    return sum((x - mean_x) * (y - mean_y) for x, y in zip(xs, ys, strict=True)) / spread


def get_file_bytes(path: Path) -> int:
    """Size of a database with its write-ahead log."""
    files = (path, path.with_name(path.name + "-wal"))
    return sum(file.stat().st_size for file in files if file.exists())


def count_page_bytes(path: Path) -> int:
    """Size of a database's content. Its files show growth only after the next checkpoint."""
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as database:
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        return int(database.execute(query).fetchone()[0])


async def _measure(
    nodes: int, operations: int, directory: Path | None, progress: Callable[[str], None]
) -> tuple[list[EnduranceSample], float]:
    accounts = -(-OUTSTANDING // ACCOUNT_OUTSTANDING_MAX)
    progress(f"starting {nodes} nodes")
    async with open_group(nodes, accounts, directory) as group:
        samples = [EnduranceSample(group, await group.read())]
        began_s = trio.current_time()
        await group.loaded.ask(LoadOrder(OUTSTANDING))
        for number in range(1, READINGS + 1):
            await _wait_executed(group, samples[0].operations + operations * number // READINGS)
            samples.append(EnduranceSample(group, await group.read()))
            progress(f"{samples[-1].operations} operations")
        seconds = trio.current_time() - began_s
        await group.loaded.ask(LoadOrder(0))
        await wait_equal(group)
    return samples, seconds


async def _wait_executed(group: MemberProcesses, wanted: int) -> None:
    executed = -1
    moved_s = trio.current_time()
    while executed < wanted:
        reading = await group.loaded.ask(ReadingRequest())
        if reading.operations > executed:
            executed = reading.operations
            moved_s = trio.current_time()
        elif trio.current_time() - moved_s > STALL_SECONDS_MAX:
            detail = f"nothing was executed for {STALL_SECONDS_MAX:.0f} s after {executed}"
            raise Problem("bench-stalled", detail)
        await trio.sleep(POLL_SECONDS)
