"""Measures tasks per second in a committee of real nodes.

Tasks are submitted alternately through the API's route for batches and through `map` of the package
`econode`.
"""

import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import econode
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import open_village, read_cpu_ms, wait_connected
from node import file_stats
from node.client.client import NodeClient
from node.home.folder import Home
from node.problem import Problem
from node.schemas.tasks import TASKS_PER_REQUEST_MAX, TaskRequest

BUDGET = 100
DURATION_MS = 600_000
OFFERED_S_MAX = 60.0
POLL_S = 0.1
CAPABILITY = f"""
[[capability]]
name = "{file_stats.NAME}"
kind = "python"
target = "node.file_stats:stats"
"""


def measure_tasks(
    nodes: int,
    tasks: int,
    repetitions: int,
    directory: Path | None,
    progress: Callable[[str], None],
) -> BenchReport:
    """Run the benchmark. Raises Problem when a node or a task fails."""
    settings: dict[str, int | float | str] = {"nodes": nodes, "tasks": tasks}
    recorder = FigureRecorder("tasks", settings)
    rates: dict[str, list[float]] = {"batches": [], "map": []}
    progress(f"starting {nodes} nodes")
    with open_village(nodes, directory, CAPABILITY) as homes:
        client = [wait_connected(home, nodes - 1) for home in homes][-1]
        wait_offered(client, nodes)
        ways: dict[str, Callable[[Sequence[bytes]], object]] = {
            "batches": partial(run_batches, client, file_stats.NAME),
            "map": partial(_run_map, homes[-1]),
        }
        cpu_ms = []
        for number in range(repetitions):
            for how, run in ways.items():
                inputs = [f"{how} {number} {each}".encode() for each in range(tasks)]
                before_ms = read_cpu_ms(homes)
                begun = time.monotonic()
                run(inputs)
                rates[how].append(tasks / (time.monotonic() - begun))
                if how == "batches":  # only here is each input one task
                    cpu_ms.append((read_cpu_ms(homes) - before_ms) / tasks)
            progress(f"{number + 1} of {repetitions}: {rates['batches'][-1]:.1f} tasks/s")
        client.close()
    recorder.add("batches", "tasks/s", rates["batches"])
    recorder.add("map", "tasks/s", rates["map"])
    pairs = zip(rates["batches"], rates["map"], strict=True)
    recorder.add("time_of_map", "ratio", [batch / mapped for batch, mapped in pairs])
    recorder.add("cpu_per_task", "ms", cpu_ms)
    return recorder.finish()


def wait_offered(client: NodeClient, agents: int) -> None:
    deadline = time.monotonic() + OFFERED_S_MAX
    while time.monotonic() < deadline:
        if sum(len(each.agents) for each in client.capabilities().capabilities) == agents:
            return
        time.sleep(POLL_S)
    raise Problem("bench-tasks", "not all nodes offered their capability in time")


def run_batches(client: NodeClient, capability: str, inputs: Sequence[bytes]) -> list[bytes]:
    """Run a task for each input, as `econode task submit --wait` does. Returns the results in the
    order in which the tasks end."""
    start = client.status().position + 1
    waiting: set[str] = set()
    for first in range(0, len(inputs), TASKS_PER_REQUEST_MAX):
        part = inputs[first : first + TASKS_PER_REQUEST_MAX]
        digests = [client.put_blob(data).digest for data in part]
        requests = [TaskRequest(capability=capability, input=digest) for digest in digests]
        waiting.update(client.submit_tasks(requests, BUDGET, DURATION_MS).tasks)
    events = client.events(start)
    results = []
    while waiting:
        for fact in next(events).facts:
            if fact["kind"] == "task_ended" and fact["task"] in waiting:
                waiting.discard(fact["task"])
                results.append(client.result(fact["task"]))
    events.close()  # type: ignore[attr-defined]
    return results


def _run_map(home: Home, inputs: Sequence[bytes]) -> None:
    with econode.connect(home.path) as node:
        for done in node.map(file_stats.NAME, inputs, budget=BUDGET, seconds=DURATION_MS / 1_000):
            done.result  # noqa: B018 - raises why a task failed
