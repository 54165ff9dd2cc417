"""Runs a default network through a year in hours, on real nodes whose clocks jump ahead by days.

Four members, with the credits that `econode genesis new` gives them, buy work from each other. Once
all tasks that belong to a day have ended, every clock is set ahead. So everything that depends on
the date (prices, bonds, retention) goes through a year, while the machine only needs the time for
the tasks. Nodes delete expired data only every few minutes of real time, so the faster the days
pass, the more days' data is on the disk at once.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from devnet import manifest
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import read_cpu_ms
from devnet.manifest import NodePlan
from devnet.orchestrator import compute_budget
from devnet.processes import stop_all
from devnet.soak import growth
from devnet.soak.changes import type_command
from devnet.soak.town import SoakNode, make_process, wait_ready
from econode.machine.syncing import write_atomic
from node import file_stats
from node.client.client import NodeClient, connect
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.membership.commands.genesis import FREE_DEFAULT
from node.problem import Problem
from node.schemas.credits import Stake
from node.schemas.tasks import TaskRequest

NODES = 4
DAY_S = 86_400
INPUT_BYTES = 1_024
BUYERS = 2
AT_ONCE = 64
"""Tasks per request."""
DURATION_MS = 900_000
STALL_S_MAX = 600.0
POLL_S = 0.2
READINGS = 24
UNDER_WAY = ("opened", "bidding", "working", "verifying", "delivered")
_MIB = 1 << 20


def measure_year(
    tasks: int,
    days: int,
    jump: int,
    minutes: float,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> BenchReport:
    """Run `tasks` tasks over `days` simulated days; the clocks jump `jump` days at a time.

    The run ends early after `minutes` of real time. Raises Problem when a node fails, tasks do not
    end, nobody can pay any more, or a ledger is invalid.
    """
    settings = {"nodes": NODES, "tasks": tasks, "days": days, "jump": jump, "minutes": minutes}
    recorder = FigureRecorder("year", settings)
    with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
        year = YearBench(Path(folder), jump)
        with year.run():
            year.live(tasks, -(-days // jump), 60 * minutes, progress)
        progress("proving every ledger")
        for node in year.nodes:
            type_command(node, "ledger", "verify")
    year.record(recorder)
    return recorder.finish()


class YearBench:
    """The benchmark's network, and the readings of its disk use and credits over time."""

    def __init__(self, folder: Path, jump: int) -> None:
        plan = manifest.create(folder, NODES, (), None, free=FREE_DEFAULT)
        self._clock = folder / "clock"
        self._ahead_s = 0
        self._jump = jump
        self._set_clocks()
        self.nodes = [self._make_node(folder, each) for each in plan.nodes]
        self._clients: list[NodeClient] = []
        self._done = 0
        self._failed: set[str] = set()
        self._seconds = self._cpu_ms = 0.0
        self._readings: list[list[growth.ResourceReading]] = []
        self._databases: list[int] = []
        """Bytes of the largest ledger.sqlite3 at each reading, without its write-ahead log, whose
        size is bounded and which is reused."""
        self._credits: list[Stake] = []

    def _make_node(self, folder: Path, plan: NodePlan) -> SoakNode:
        home = manifest.get_home(folder, plan)
        process = make_process(home, {CLOCK_FILE_VARIABLE: str(self._clock)})
        return SoakNode(plan.name, home, plan.peer_id, process)

    @contextmanager
    def run(self) -> Iterator[None]:
        """Run the nodes until the block ends; it begins once they are connected and offer work.

        Raises Problem.
        """
        try:
            for node in self.nodes:
                node.process.start()
            wait_ready(self.nodes, NODES)
            self._clients = [connect(node.home) for node in self.nodes]
            yield
        finally:
            for client in self._clients:
                client.close()
            faults = stop_all([node.process for node in self.nodes])
        if faults:
            raise Problem("bench-node", "; ".join(faults))

    # --- days ----------------------------------------------------------------------------------

    def live(self, tasks: int, jumps: int, seconds: float, progress: Callable[[str], None]) -> None:
        """Alternate between running an equal share of `tasks` and moving the clocks ahead.

        This ends after `jumps` jumps, or after `seconds` of real time.
        """
        homes = [node.home for node in self.nodes]
        began_s = time.monotonic()
        cpu_ms = read_cpu_ms(homes)
        self._read()
        for number in range(1, jumps + 1):
            self._work(tasks * number // jumps - tasks * (number - 1) // jumps)
            self._sleep()
            self._seconds = time.monotonic() - began_s
            if number * READINGS // jumps > (number - 1) * READINGS // jumps:
                self._read()
                progress(self._describe())
            if self._seconds > seconds:
                break
        self._cpu_ms = read_cpu_ms(homes) - cpu_ms

    def _describe(self) -> str:
        ledger = self._databases[-1]
        free = self._list_free()
        blobs = max(each.blobs for each in self._readings[-1])
        return (
            f"day {self._ahead_s // DAY_S}: {self._done} tasks in {self._seconds:.0f} s, "
            f"ledgers up to {ledger / _MIB:.1f} MiB, blobs {blobs / _MIB:.1f} MiB, "
            f"free credits {min(free)} to {max(free)}"
        )

    def _work(self, count: int) -> None:
        """Let the richest members submit `count` tasks in parallel, and wait until all have
        ended."""
        numbers = range(self._done, self._done + count)
        with ThreadPoolExecutor(BUYERS) as pool:
            for start in range(0, count, BUYERS * AT_ONCE):
                now = numbers[start : start + BUYERS * AT_ONCE]
                free = self._list_free()
                richest = sorted(self._clients, key=lambda each: -free[self._clients.index(each)])
                shares = filter(None, (now[first::BUYERS] for first in range(BUYERS)))
                list(pool.map(self._submit, richest, shares))
        deadline = time.monotonic() + STALL_S_MAX
        while any(self._clients[0].tasks(state, 1).tasks for state in UNDER_WAY):
            if time.monotonic() > deadline:
                raise Problem("bench-stalled", f"tasks do not end within {STALL_S_MAX:.0f} s")
            time.sleep(POLL_S)
        self._done += count
        self._failed |= {each.id for each in self._clients[0].tasks("failed", 500).tasks}

    def _submit(self, client: NodeClient, numbers: range) -> None:
        wanted = []
        for number in numbers:
            data = f"task {number} of a year\n".encode()
            digest = client.put_blob(data * (INPUT_BYTES // len(data))).digest
            wanted.append(TaskRequest(capability=file_stats.NAME, input=digest))
        client.submit_tasks(wanted, compute_budget(INPUT_BYTES), DURATION_MS)

    def _sleep(self) -> None:
        """Move the clocks ahead, and make payments until the committee's agreed time has
        followed.
        """
        client = self._clients[0]
        other = self.nodes[1]
        before_ms = client.status().agreed_time_ms
        self._ahead_s += self._jump * DAY_S
        self._set_clocks()
        while client.status().agreed_time_ms < before_ms + DAY_S * 500:
            client.transfer(other.peer_id, 1)

    def _set_clocks(self) -> None:
        write_atomic(self._clock, str(self._ahead_s).encode())

    # --- what is seen --------------------------------------------------------------------------

    def _list_free(self) -> list[int]:
        """The free credits of each node."""
        held = {each.peer_id: each.free for each in self._clients[0].stake().accounts}
        return [held[node.peer_id] for node in self.nodes]

    def _read(self) -> None:
        self._readings.append([growth.read(node) for node in self.nodes])
        self._databases.append(max(node.home.ledger_path.stat().st_size for node in self.nodes))
        self._credits.append(self._clients[0].stake())

    def record(self, recorder: FigureRecorder) -> None:
        """Record the figures. One that changes over time gets one repetition for each reading."""
        recorder.add("tasks", "ended", [self._done])
        recorder.add("failed", "tasks", [len(self._failed)])
        recorder.add("days", "days", [self._ahead_s // DAY_S])
        recorder.add("rate", "tasks/minute", [60 * self._done / self._seconds])
        recorder.add("cpu_per_task", "ms, all nodes", [self._cpu_ms / max(1, self._done)])
        self._record_size(recorder, "ledger", self._databases)
        for name in ("votes", "blobs", "other", "memory"):
            largest = [max(getattr(each, name) for each in now) for now in self._readings]
            self._record_size(recorder, name, largest)
        for name in ("treasury", "burned"):
            recorder.add(name, "credits", [getattr(each, name) for each in self._credits])
        poorest = [min(each.free for each in now.accounts) for now in self._credits]
        recorder.add("poorest", "free credits", poorest)

    def _record_size(self, recorder: FigureRecorder, name: str, largest: list[int]) -> None:
        recorder.add(name, "MiB, largest", [size / _MIB for size in largest])
        recorder.add(f"{name}_late_growth", "ratio", [compare_thirds(largest)])


def compare_thirds(series: Sequence[float]) -> float:
    """The maximum of the series' last third divided by that of its middle third.

    The result is 1 if the values no longer grow.
    """
    third = len(series) // 3
    if not third or not any(series[third:-third]):
        return 1.0
    return max(series[-third:]) / max(series[third:-third])
