"""Runs the benchmark `hiring`: an agent that echoes, on two nodes made by `up` and `join`."""

import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from importlib.util import find_spec
from itertools import product
from pathlib import Path
from subprocess import PIPE
from typing import Any

from devnet.bench.actors.calls import ISOLATED, find_ray_obstacle
from devnet.bench.compare import TREE, unpack
from devnet.bench.jobs.lab import Lab
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.processes import NodeProcess
from node.machine.memory import read_rss_bytes
from node.problem import Problem
from protocols.genesis import Parameters

_BUYER, _SELLER = "buyer", "seller"
_PROGRAMS = str(Path(__file__).with_name("programs.py"))
_OTHERS = str(Path(__file__).with_name("others.py"))
_EARLIER = "earlier"
_PREFIXES = {
    "plain": "",
    "typed": "typed_",
    "large": "large_",
    "threads": "threads_",
    "memory": "memory_",
}
_SAMPLE_S = 1.0
_RATIOS = (
    *((f"call {x}rate", f"ray {x}rate") for x in ("", "large_")),
    *((f"call {x}lone", f"a2a {x}lone") for x in ("", "large_")),
    *((f"{way} {x}", f"{_EARLIER} {way} {x}") for way in ("call", "run") for x in ("rate", "lone")),
)


def measure_hiring(
    ways: Sequence[str],
    rows: Sequence[str],
    seconds: float,
    rounds: int,
    ray: Path | None,
    commit: str | None,
    progress: Callable[[str], None],
) -> BenchReport:
    """Measure all systems in turns. `ray` is a Python that has Ray, and `commit` an earlier
    release, which runs only the plain row. Raises Problem."""
    others = {"ray": [*ISOLATED, str(ray)], "a2a": [sys.executable]}
    obstacles = {
        "ray": find_ray_obstacle() if ray else "no --ray",
        "a2a": "" if find_spec("a2a") else "the extra `a2a` is not installed",
    }
    told = {name: f"skipped: {why}" if why else "measured" for name, why in obstacles.items()}
    recorder = FigureRecorder("hiring", {"seconds": seconds, _EARLIER: commit or "none", **told})
    sides: dict[str, Callable[[], dict[str, float]]] = {
        f"{name} ": partial(_read_figures, [*python, "-P", _OTHERS, name, str(seconds)])
        for name, python in others.items()
        if "call" in ways and not obstacles[name]
    }
    sides[""] = partial(_measure_tree, TREE, ways, rows, seconds)
    figures = defaultdict[str, list[float]](list)
    with tempfile.TemporaryDirectory(prefix="econode-bench-") as earlier:
        if commit:
            unpack(commit, Path(earlier))
            sides[f"{_EARLIER} "] = partial(_measure_tree, Path(earlier), ways, ["plain"], seconds)
        for number in range(rounds):
            for side in sorted(sides, reverse=bool(number % 2)):
                progress(f"round {number + 1} of {rounds}: {side.strip() or 'this checkout'}")
                for name, value in sides[side]().items():
                    figures[side + name].append(value)
    for name, values in figures.items():
        unit = "MiB" if name.endswith("MiB") else "ms" if name.endswith("lone") else "1/s"
        recorder.add(name.removesuffix(" MiB"), unit, values)
    for ours, theirs in _RATIOS:
        if ours in figures and theirs in figures:
            pairs = zip(figures[ours], figures[theirs], strict=True)
            recorder.add(f"{ours} over {theirs.split()[0]}", "ratio", [a / b for a, b in pairs])
    return recorder.finish()


def _measure_tree(
    tree: Path, ways: Sequence[str], rows: Sequence[str], seconds: float
) -> dict[str, float]:
    with open_shop(tree, ["echo", *(["typed"] if "typed" in rows else [])]) as lab:
        home = str(lab.folder / _BUYER)
        figures: dict[str, float] = {}
        for way, row in product(ways, rows):
            command = [sys.executable, "-P", _PROGRAMS, way, home, row, str(seconds)]
            watched = {f"{name}'s node": node.pid for name, node in lab.nodes.items()}
            watched["agent"] = lab.sellers[_SELLER].pid
            found = _read_figures(command, tree, watched if row == "memory" else None)
            figures |= {f"{way} {_PREFIXES[row]}{name}": value for name, value in found.items()}
        return figures


@contextmanager
def open_shop(tree: Path, agents: Sequence[str]) -> Iterator[Lab]:
    """A buyer who has typed `up`, and a seller who has joined and offers the `agents`."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="econode-bench-")))
        variables = {"PYTHONPATH": str(tree)}
        lab = stack.enter_context(closing(Lab(folder, (_BUYER, _SELLER), variables)))
        lab.pair(share=False)
        lab.type(_SELLER, "stake", "bond", str(Parameters().bond_min))
        command = [sys.executable, "-P", _PROGRAMS, "sell", str(folder / _SELLER), *agents]
        lab.sellers[_SELLER] = NodeProcess("the agent", command, folder / "agent.log", variables)
        lab.sellers[_SELLER].start()
        with lab.visit(_SELLER) as node:
            seller = node.ask("GET", "/v1/status")["peer_id"]
        for agent in agents:
            lab.wait_offer(_BUYER, agent, seller)
        yield lab


def _read_figures(
    command: Sequence[str], tree: Path | None = None, watched: Mapping[str, Any] | None = None
) -> dict[str, float]:
    """Run a program, and return its figures. With `watched`, which has processes' ids by name, also
    report their memory and the program's, after a quarter of its time and at its end."""
    environment = os.environ | ({"PYTHONPATH": str(tree)} if tree else {})
    samples = []
    with subprocess.Popen(command, stdout=PIPE, stderr=PIPE, text=True, env=environment) as program:
        pids = {**watched, "buyer": program.pid} if watched else {}
        while True:
            with suppress(subprocess.TimeoutExpired):
                out, error = program.communicate(timeout=_SAMPLE_S if watched else None)
                break
            samples.append({name: read_rss_bytes(pid) / 2**20 for name, pid in pids.items()})
    if program.returncode:
        raise Problem("bench-hiring", f"a program failed: {error[-600:]}")
    figures = dict(json.loads(out.splitlines()[-1]))
    if samples := [sample for sample in samples if sample["buyer"]]:  # it had not ended yet
        for when, sample in (("early", samples[len(samples) // 4]), ("late", samples[-1])):
            figures |= {f"{name} {when} MiB": size for name, size in sample.items()}
    return figures
