"""Runs `program.py` through `econode.Executor`, Dask and `ProcessPoolExecutor` in turn."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from devnet.bench.compare import take_turns
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.lab import Lab
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.work import program
from devnet.chaos.wires import Weather, Wires
from devnet.manifest import choose_ports
from node.problem import Problem

ROUND_TRIP_MS = 30
DELAYED = ("lone_call", "long_map")
"""The figures that are also measured with a round trip of ROUND_TRIP_MS between the two nodes."""
_SELLER = "founder"
_BUYER = "partner"


def add_functions(
    recorder: FigureRecorder,
    has_dask: bool,
    scale: float,
    rounds: int,
    directory: Path | None,
    progress: Callable[[str], None],
) -> None:
    """Measure all systems in turns; `scale` multiplies the calls and bytes. Raises Problem."""
    require()
    sides = {
        "": partial(_measure_own, scale, directory),
        "_delayed": partial(_measure_own, scale, directory, *DELAYED, delay_ms=ROUND_TRIP_MS / 2),
        "_pool": partial(_measure, "pool", scale, {}),
        **({"_dask": partial(_measure, "dask", scale, {})} if has_dask else {}),
    }
    named = {f"functions{suffix}": run for suffix, run in sides.items()}
    found = dict(zip(sides, take_turns(named, rounds, progress), strict=True))
    for name, (unit, _) in program.FIGURES.items():
        for suffix, reports in found.items():
            if suffix != "_delayed" or name in DELAYED:
                recorder.add(name + suffix, unit, [each.get(name) for each in reports])
        if has_dask:
            pairs = zip(found[""], found["_dask"], strict=True)
            recorder.add(
                f"{name}_over_dask", "ratio", [a.get(name) / b.get(name) for a, b in pairs]
            )


def time_lone_call(system: str, scale: float, directory: Path | None) -> float:
    """The milliseconds of one call on a warm system, "econode" or "dask". Raises Problem."""
    if system == "econode":
        return _measure_own(scale, directory, "lone_call").get("lone_call")
    return _measure(system, scale, {}, "lone_call").get("lone_call")


def _measure_own(
    scale: float, directory: Path | None, *figures: str, delay_ms: float = 0
) -> BenchReport:
    with _open_pair(directory, delay_ms) as lab:
        places = {"ECONODE_HOME": lab.folder / _BUYER, "ECONODE_CACHE": lab.folder / "cache"}
        return _measure("econode", scale, {x: str(path) for x, path in places.items()}, *figures)


@contextmanager
def _open_pair(directory: Path | None, delay_ms: float) -> Iterator[Lab]:
    """Start two nodes by `econode up` and `econode join`. With `delay_ms`, the founder is dialled
    through a proxy that adds that delay in each direction."""
    with ExitStack() as stack:
        folder = stack.enter_context(
            tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory)
        )
        ports = choose_ports(3)
        if delay_ms:
            wires = stack.enter_context(closing(Wires({(1, 0): ports[2]}, {0: ports[0]}, 0)))
            wires.set_weather(dict.fromkeys([(0, 1), (1, 0)], Weather(delay_ms=delay_ms)))
        lab = stack.enter_context(closing(Lab(Path(folder), [_SELLER, _BUYER])))
        lab.pair(ports[:2], f"127.0.0.1:{ports[2]}" if delay_ms else "")
        yield lab


def _measure(system: str, scale: float, variables: dict[str, str], *figures: str) -> BenchReport:
    command = [sys.executable, "-P", program.__file__, system, str(scale), *figures]
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | variables)
    if done.returncode:
        raise Problem("bench-peers", f"{system} failed: {done.stderr[-300:]}")
    recorder = FigureRecorder("", {})
    for name, value in json.loads(done.stdout.splitlines()[-1]).items():
        recorder.add(name, program.FIGURES[name][0], [value])
    return recorder.finish()
