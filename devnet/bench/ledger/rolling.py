"""Measures a rolling upgrade under load: each committee member is restarted in turn.

Members pay each other all the time, each through its own node. The gap of a restart is the longest
time in which no payment was executed anywhere, from the stop until the node is ready again. Before
each stop, tasks are submitted through the node that is about to stop, and all of them must still
succeed.
"""

import itertools
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from devnet import manifest
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.manifest import NodePlan
from devnet.orchestrator import compute_budget
from devnet.processes import stop_all
from devnet.soak.town import SoakNode, make_process, wait_ready
from node import file_stats
from node.client.client import NodeClient, connect
from node.problem import Problem
from node.routes import core as routes
from node.schemas.tasks import TaskRequest

NODES = 4
TASKS = 4
"""The number of tasks that are submitted before each stop."""
DURATION_MS = 300_000
REST_S = 3.0
"""How long the load runs before the first stop and after each restart."""
RETRY_S = 0.02


class RollingPayer:
    """Pays a credit to the next member, again and again, through its own node."""

    def __init__(self, node: SoakNode, to: str) -> None:
        self.done_s: list[float] = []
        """When each payment was executed."""
        self._node = node
        self._to = to
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stopping.is_set():
            try:
                with connect(self._node.home) as client:
                    while not self._stopping.is_set():
                        client.transfer(self._to, 1)
                        self.done_s.append(time.monotonic())
            except Problem:  # its node is being restarted
                time.sleep(RETRY_S)


def measure_rolling(
    rounds: int, directory: Path | None = None, progress: Callable[[str], None] = lambda _: None
) -> BenchReport:
    """Restart every member `rounds` times. Raises Problem when a node fails or a task is lost."""
    recorder = FigureRecorder("upgrade", {"nodes": NODES, "rounds": rounds, "tasks": TASKS})
    with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
        plan = manifest.create(Path(folder), NODES, (), None)
        nodes = [_make_node(Path(folder), each) for each in plan.nodes]
        payers: list[RollingPayer] = []
        try:
            for node in nodes:
                node.process.start()
            wait_ready(nodes, NODES)
            payers += [
                RollingPayer(a, b.peer_id)
                for a, b in zip(nodes, nodes[1:] + nodes[:1], strict=True)
            ]
            time.sleep(REST_S)
            spans: list[tuple[float, float]] = []
            tasks: list[str] = []
            for number in range(rounds):
                for node in nodes:
                    progress(f"round {number + 1} of {rounds}: {node.name}")
                    tasks += node.ask(_request_tasks)
                    spans.append(_restart(node))
            nodes[0].wait(lambda client: _are_settled(client, tasks), "all tasks settled")
        finally:
            for payer in payers:
                payer.stop()
            faults = stop_all([node.process for node in nodes])
        if faults:
            raise Problem("bench-node", "; ".join(faults))
    done_s = sorted(at for payer in payers for at in payer.done_s)
    gaps = [find_gap(done_s, *span) for span in spans]
    recorder.add("gap", "ms", [1000 * gap for gap in gaps])
    recorder.add("gap_max", "ms", [1000 * max(gaps)])
    recorder.add("restart", "ms", [1000 * (end - start) for start, end in spans])
    recorder.add("payments", "1/s", [len(done_s) / (done_s[-1] - done_s[0])])
    recorder.add("tasks", "settled", [len(tasks)])
    return recorder.finish()


def find_gap(done_s: Sequence[float], start_s: float, end_s: float) -> float:
    """The longest pause between payments that overlaps `start_s` to `end_s`; `done_s` is sorted."""
    pairs = itertools.pairwise(done_s)
    return max((b - a for a, b in pairs if b >= start_s and a <= end_s), default=end_s - start_s)


def _make_node(folder: Path, plan: NodePlan) -> SoakNode:
    home = manifest.get_home(folder, plan)
    return SoakNode(plan.name, home, plan.peer_id, make_process(home))


def _request_tasks(client: NodeClient) -> tuple[str, ...]:
    text = f"a task of {time.time_ns()}\n".encode()
    wanted = TaskRequest(capability=file_stats.NAME, input=client.put_blob(text).digest)
    return client.submit_tasks([wanted] * TASKS, compute_budget(len(text)), DURATION_MS).tasks


def _restart(node: SoakNode) -> tuple[float, float]:
    """Restart a node; return the times when it was told to stop, and when it was ready again."""
    start_s = time.monotonic()
    stop_all([node.process])
    node.process.start()
    node.wait(lambda client: client.call(routes.READY).ready, "ready")
    end_s = time.monotonic()
    time.sleep(REST_S)
    return start_s, end_s


def _are_settled(client: NodeClient, tasks: Sequence[str]) -> bool:
    states = {client.task(task).state for task in tasks}
    if states & {"failed", "cancelled"}:
        raise Problem("bench-tasks", f"tasks ended otherwise than settled: {sorted(states)}")
    return states == {"settled"}
