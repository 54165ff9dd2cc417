"""Measures how long a graph of dependent tasks takes on real nodes, against the ideal schedule."""

import math
import time
from collections.abc import Callable
from pathlib import Path

import econode
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import Settings, open_village, wait_connected
from devnet.bench.trading.tasks import wait_offered
from node.problem import Problem
from protocols.genesis import Parameters

NODES = 4
AGENTS = 3
RULES = Parameters(work_phase_ms=1_000_000, bid_phase_ms=30_000, reveal_phase_ms=30_000)
"""Long deadlines, so that a busy machine makes no node late. They cost no time, because a task's
phase ends as soon as all parties have acted.
"""
LAST_STEPS = ("one", "other")
RUNS = {"accepted": 1, "exact": 2}
"""How many consecutive runs a task needs, by verification mode."""
CAPABILITY = """
[[capability]]
name = "wait-{0}"
kind = "python"
target = "devnet.bench.trading.waiting:wait"
verification = "{0}"
"""


def measure_graphs(
    width: int, wait_s: float, workers: int, tell: Callable[[str], None]
) -> BenchReport:
    """Measure a graph of three levels. Raises Problem.

    The first level has `width` tasks. The second has one task for each of their results, and the
    third has two tasks that depend on the whole second level.
    """
    tasks = 2 * width + len(LAST_STEPS)
    recorder = FigureRecorder("graphs", {"tasks": tasks, "wait_s": wait_s, "workers": workers})
    offered = "".join(map(CAPABILITY.format, RUNS))
    settings: Settings = {("agent", "workers"): workers, ("limits", "wall_s"): wait_s + 60.0}
    with open_village(NODES, None, offered, settings=settings, rules=RULES) as homes:
        with wait_connected(homes[-1], AGENTS) as client:
            wait_offered(client, NODES * len(RUNS))
        for how, runs in RUNS.items():
            tell(f"{tasks} tasks, {how}")
            path = _write_graph(homes[-1].path.parent, f"wait-{how}", width, wait_s)
            try:
                with econode.connect(homes[-1].path) as node:
                    began = time.monotonic()
                    node.run_graph(path)
                    took_s = time.monotonic() - began
            except econode.Error as error:
                raise Problem("bench-graphs", str(error)) from None
            least_s = wait_s * count_turns(width, runs, AGENTS * workers)
            recorder.add(f"{how}_took", "s", [took_s])
            recorder.add(f"{how}_least", "s", [least_s])
            recorder.add(f"{how}_ratio", "ratio", [took_s / least_s])
    return recorder.finish()


def count_turns(width: int, runs: int, workers: int) -> int:
    """The least number of consecutive runs that any schedule needs.

    The first two levels take the longest of three bounds: their critical path; their runs divided
    among all worker processes; and their tasks divided by the number that the sellers may hold at
    once, where a task is held until it is checked. The last level begins after them.
    """
    waves = max(2, math.ceil(2 * width / (AGENTS * RULES.awards_active_max)))
    return max(waves * runs, math.ceil(2 * width * runs / workers)) + runs


def _write_graph(folder: Path, capability: str, width: int, wait_s: float) -> Path:
    (folder / "lines").write_text("".join(f"{wait_s} {number}\n" for number in range(width)))
    steps = {
        "first": f'file = "lines"\neach = "line"\nmost = {width}',
        "second": 'from = "first"\neach = "output"',
        **dict.fromkeys(LAST_STEPS, 'from = "second"'),
    }
    work = f'capability = "{capability}"\nseconds = 86400'
    path = folder / "graph.toml"
    path.write_text("".join(f"[step.{name}]\n{work}\n{text}\n" for name, text in steps.items()))
    return path
