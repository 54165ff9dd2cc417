"""Compares Econode with other systems: consensus with PySyncObj, tasks with Ray and Dask, and an
Executor's functions with Dask and a process pool."""

import importlib.metadata
import tempfile
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

import trio

from devnet.bench.compare import add_ratios, take_turns
from devnet.bench.ledger import consensus
from devnet.bench.ledger.group import open_group
from devnet.bench.report import BenchReport, FigureRecorder, Setting
from devnet.bench.work.compare import add_work, choose_systems
from devnet.bench.work.functions import add_functions
from node.problem import Problem

PHASES = {name: consensus.PHASES[name] for name in ("single", "outstanding_64", "saturated")}
FULL_SECONDS = 4


def measure_peers(
    nodes: int,
    seconds: float,
    rounds: int,
    directory: Path | None,
    progress: Callable[[str], None],
    parts: Collection[str] = ("transfers",),
    ray: Path | None = None,
) -> BenchReport:
    """Run the comparisons named in `parts`, one side at a time. Raises Problem.

    `seconds` is the length of one phase of "transfers"; the other parts scale with it, and have
    their full size at `FULL_SECONDS`. `ray` is a Python that has Ray.
    """
    settings: dict[str, Setting] = {"nodes": nodes, "seconds": seconds}
    if "transfers" in parts:
        settings["other"] = _describe_raft()
    systems, told = choose_systems(ray) if {"tasks", "functions"} & {*parts} else ({}, {})
    recorder = FigureRecorder("peers", settings | told)
    if "transfers" in parts:
        sides: dict[str, Callable[[], BenchReport]] = {
            "Econode": lambda: trio.run(_measure_own, nodes, seconds, directory),
            "PySyncObj": partial(_measure_raft, nodes, seconds, directory),
        }
        add_ratios(recorder, *take_turns(sides, rounds, progress))
    if "tasks" in parts:
        add_work(recorder, systems, nodes, seconds / FULL_SECONDS, rounds, directory, progress)
    if "functions" in parts:
        scale = seconds / FULL_SECONDS
        add_functions(recorder, "dask" in systems, scale, rounds, directory, progress)
    return recorder.finish()


def _describe_raft() -> str:
    try:
        version = importlib.metadata.version("pysyncobj")
    except importlib.metadata.PackageNotFoundError:
        remedy = "`make setup-dev` in a clone, or `pip install pysyncobj`"
        raise Problem("bench-peers", "PySyncObj is not installed", remedy=remedy) from None
    return f"PySyncObj {version}: crash faults only; it signs, encrypts and syncs nothing"


async def _measure_own(nodes: int, seconds: float, directory: Path | None) -> BenchReport:
    recorder = FigureRecorder("", {})
    async with open_group(nodes, consensus.ACCOUNTS, directory) as group:
        for phase, outstanding in PHASES.items():
            readings = await consensus.run_phase(group, outstanding, seconds, together=True)
            _add(recorder, phase, consensus.evaluate(*readings))
    return recorder.finish()


def _measure_raft(nodes: int, seconds: float, directory: Path | None) -> BenchReport:
    from devnet.bench.ledger import raft

    recorder = FigureRecorder("", {})
    for phase, outstanding in PHASES.items():
        with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
            _add(recorder, phase, raft.measure_raft(nodes, outstanding, seconds, Path(folder)))
    return recorder.finish()


def _add(recorder: FigureRecorder, phase: str, figures: dict[tuple[str, str], float]) -> None:
    for (name, unit), value in figures.items():
        recorder.add(f"{phase}_{name}", unit, [value])
