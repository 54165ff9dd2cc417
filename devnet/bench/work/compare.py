"""Runs the same tasks on Econode, Ray and Dask in turn, and records all figures.

The work and the measuring functions are in `others.py`. An item is one input; an empty item's
function only returns it.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import econode
from devnet.bench.actors.calls import ISOLATED, find_ray_obstacle
from devnet.bench.compare import take_turns
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import open_village, wait_connected
from devnet.bench.trading.tasks import run_batches, wait_offered
from devnet.bench.work import others
from econode.node import Node
from econode.work import Terms
from node.client.client import connect
from node.home.folder import Home
from node.problem import Problem

CAPABILITIES = "".join(
    f'\n[[capability]]\nname = "{name}"\nkind = "python"\ntarget = "{others.__name__}:{name}"\n'
    for name in ("empty", "busy")
)
OWN_TASKS = 1_000
"""The number of empty items that get a task each on Econode. It is lower than for the other
systems, because Econode is slower at this.
"""
UNITS = {
    "empty_items": "items/s",
    "empty_tasks": "tasks/s",
    "work_share": "%",
    "work_share_all_checked": "%",
    "lone_task": "ms",
    "lone_task_cpu": "ms",
}


def choose_systems(ray: Path | None) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Find the other systems (Ray, Dask) that can run here. `ray` is a Python that has Ray.

    Returns the command that starts each one's Python, and for the report whether each system is
    measured or why not.
    """
    commands = {"ray": [*ISOLATED, str(ray)], "dask": [sys.executable]}
    obstacles = {
        "ray": find_ray_obstacle() if ray else "no --ray",
        "dask": "" if find_spec("distributed") else "the extra `dask` is not installed",
    }
    told = {name: f"skipped: {why}" if why else "measured" for name, why in obstacles.items()}
    return {name: commands[name] for name in commands if not obstacles[name]}, told


def add_work(
    recorder: FigureRecorder,
    systems: dict[str, list[str]],
    nodes: int,
    scale: float,
    rounds: int,
    directory: Path | None,
    progress: Callable[[str], None],
) -> None:
    """Measure all systems in turns; `scale` multiplies the numbers of items. Raises Problem."""
    sides: dict[str, Callable[[], BenchReport]] = {
        "Econode's tasks": partial(_measure_own, nodes, scale, directory),
        **{name: partial(_measure_other, name, python, scale) for name, python in systems.items()},
    }
    ours, *theirs = take_turns(sides, rounds, progress)
    for suffix, reports in zip(
        ["", *(f"_{name}" for name in systems)], [ours, *theirs], strict=True
    ):
        for figure in reports[0].figures:
            recorder.add(figure.name + suffix, figure.unit, [r.get(figure.name) for r in reports])
    for name, reports in zip(systems, theirs, strict=True):
        pairs = zip(ours, reports, strict=True)
        ratios = [own.get("empty_items") / other.get("empty_tasks") for own, other in pairs]
        recorder.add(f"empty_items_over_tasks_of_{name}", "ratio", ratios)


def _measure_own(nodes: int, scale: float, directory: Path | None) -> BenchReport:
    with open_village(nodes, directory, CAPABILITIES) as homes:
        clients = [wait_connected(home, nodes - 1) for home in homes]
        wait_offered(clients[-1], 2 * nodes)
        for client in clients:
            client.close()
        with econode.connect(homes[-1].path) as node:
            checked = partial(_map, node, {})
            spot = partial(_map, node, {"checks": "spot"})
            checked(others.busy, others.make_inputs(16))  # starts the workers
            lone_ms, lone_cpu_ms = others.measure_lone(partial(_run, node), others.LONE_TASKS)
            return _make_report(
                empty_items=others.measure_rate(checked, scale * others.EMPTY_ITEMS),
                work_share=others.measure_share(spot, scale * others.BUSY_ITEMS),
                work_share_all_checked=others.measure_share(checked, scale * others.BUSY_ITEMS / 4),
                empty_tasks=others.measure_rate(partial(_run_apart, homes[-1]), scale * OWN_TASKS),
                lone_task=lone_ms,
                lone_task_cpu=lone_cpu_ms,
            )


def _map(node: Node, terms: Terms, work: others.Work, inputs: Sequence[bytes]) -> None:
    for done in node.map(work.__name__, inputs, **terms):
        if done.outcome != done.input:
            raise Problem("bench-peers", f"input {done.number} ended as {done.outcome!r}")


def _run_apart(home: Home, work: others.Work, inputs: Sequence[bytes]) -> None:
    with connect(home) as client:
        results = run_batches(client, work.__name__, inputs)
    if missing := len(set(inputs) - set(results)):
        raise Problem("bench-peers", f"expected each input as a result, but {missing} are missing")


def _run(node: Node, work: others.Work, inputs: Sequence[bytes]) -> None:
    node.run(work.__name__, inputs[0])


def _measure_other(name: str, python: list[str], scale: float) -> BenchReport:
    command = [*python, "-P", others.__file__, name, str(scale)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Problem("bench-peers", f"{name} failed: {done.stderr[-300:]}", where=python[-1])
    return _make_report(**json.loads(done.stdout.splitlines()[-1]))


def _make_report(**figures: float) -> BenchReport:
    recorder = FigureRecorder("", {})
    for name, value in figures.items():
        recorder.add(name, UNITS[name], [value])
    return recorder.finish()
