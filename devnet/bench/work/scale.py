"""Measures how well an Executor fills big partners, and its overhead on the own machine.

Each row runs `scale_program.py` on a new network made by `econode up` and `econode join`. The calls
sleep, so a small machine can stand in for many workers. The ideal time is the work divided by all
slots.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from devnet.bench.jobs.functions import require
from devnet.bench.jobs.lab import LOOPBACK, Lab
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.work import scale_program
from devnet.bench.work.functions import time_lone_call
from devnet.manifest import choose_ports
from econode.node import Node
from node.problem import Problem

_BUYER = "buyer"
_Figures = Iterator[tuple[str, str, float]]
"""The name, the unit and the value of each figure."""


class _Size(NamedTuple):
    workers: tuple[int, ...]
    """The workers of each partner."""
    calls: int
    call_ms: int


_FULL = {
    "big": _Size((64,), 256, 20_000),
    "four": _Size((16,) * 4, 256, 20_000),
    "brief": _Size((64,), 640, 1_000),
    "arguments": _Size((), 60, 50),
    "submit": _Size((), 100_000, 1_000),
}
_SHORT = {
    "big": _Size((4,), 8, 500),
    "four": _Size((1,) * 4, 8, 500),
    "brief": _Size((2,), 8, 100),
    "arguments": _Size((), 4, 50),
    "submit": _Size((), 500, 100),
}


def measure_scale(
    rows: Sequence[str],
    is_short: bool,
    rounds: int,
    directory: Path | None,
    progress: Callable[[str], None],
) -> BenchReport:
    """Measure each row `rounds` times. Raises Problem."""
    require()
    has_dask = find_spec("distributed") is not None
    settings = {"size": "short" if is_short else "full"}
    if not has_dask:
        settings["dask"] = "the extra `dask` is not installed"
    recorder = FigureRecorder("scale", settings)
    found: dict[tuple[str, str], list[float]] = {}
    for number in range(rounds):
        for row in rows:
            progress(f"round {number + 1} of {rounds}: {row}")
            for name, unit, value in _measure_row(row, is_short, has_dask, directory):
                found.setdefault((name, unit), []).append(value)
    for (name, unit), values in found.items():
        recorder.add(name, unit, values)
    return recorder.finish()


def _measure_row(row: str, is_short: bool, has_dask: bool, directory: Path | None) -> _Figures:
    if row == "lone":
        yield from _measure_lone(0.02 if is_short else 1, has_dask, directory)
        return
    size = (_SHORT if is_short else _FULL)[row]
    with _open_network(size.workers, directory) as folder:
        if not size.workers:
            yield from _measure_at_home(row, size, folder)
            return
        yield from _measure_share(row, "econode", size, folder)
        if row == "brief":
            yield from _measure_share("brief_known", "econode", size, folder)
    if row == "brief" and has_dask:
        yield from _measure_share("brief_dask", "dask", size, None)


def _measure_share(name: str, system: str, size: _Size, folder: Path | None) -> _Figures:
    slots = sum(size.workers)
    found = _run(folder, system, "sleep", slots, size.calls, size.call_ms)
    ideal_s = size.calls * size.call_ms / 1_000 / slots
    yield name, "s", found["seconds"]
    yield f"{name}_share", "ratio", ideal_s / found["seconds"]
    if system == "econode":
        yield f"{name}_check_rate", "ratio", found["check_rate"]


def _measure_at_home(row: str, size: _Size, folder: Path) -> _Figures:
    own_s = _run(folder, "econode", row, size.calls, size.call_ms)["seconds"]
    pool_s = _run(None, "pool", row, size.calls, size.call_ms)["seconds"]
    yield row, "s", own_s
    yield f"{row}_pool", "s", pool_s
    yield f"{row}_over_pool", "ratio", own_s / pool_s


def _measure_lone(scale: float, has_dask: bool, directory: Path | None) -> _Figures:
    own_ms = time_lone_call("econode", scale, directory)
    yield "lone", "ms", own_ms
    if has_dask:
        dask_ms = time_lone_call("dask", scale, directory)
        yield "lone_dask", "ms", dask_ms
        yield "lone_over_dask", "ratio", own_ms / dask_ms


@contextmanager
def _open_network(workers: Sequence[int], directory: Path | None) -> Iterator[Path]:
    """Start a founder that only buys, and a partner for each number of workers. Yields the folder
    of their homes."""
    partners = [f"partner{number}" for number in range(len(workers))]
    own, *others = (f"/ip4/127.0.0.1/tcp/{port}" for port in choose_ports(1 + len(workers)))

    def sees_all_slots(node: Node) -> bool:
        found = node.ask("POST", "/v1/functions/sellers", body={"capability": "native"})
        return bool(sum(each["slots"] for each in found["sellers"]) == sum(workers))

    with (
        tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder,
        closing(Lab(Path(folder), [_BUYER, *partners])) as lab,
    ):
        lab.start(_BUYER, "up", "--no-share", "--no-open-port", "--listen", own)
        lab.wait(_BUYER, lambda node: bool(node.ask("GET", "/v1/status")), "start")
        lines = [lab.type(_BUYER, "invite")["line"] for _ in partners]
        for name, line, address, count in zip(partners, lines, others, workers, strict=True):
            size = {"ECONODE_AGENT_WORKERS": str(count), "ECONODE_AGENT_CORES": str(count)}
            lab.environment = LOOPBACK | size
            lab.start(name, "join", line, "--share", "--listen", address)
        lab.wait(_BUYER, sees_all_slots, f"see {sum(workers)} slots")
        yield lab.folder


def _run(folder: Path | None, system: str, work: str, *numbers: int) -> dict[str, float]:
    command = [sys.executable, "-P", scale_program.__file__, system, work, *map(str, numbers)]
    environment = dict(os.environ)
    if folder is not None:
        environment["ECONODE_HOME"] = str(folder / _BUYER)
        environment["ECONODE_CACHE"] = str(folder / "cache")
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    if done.returncode:
        raise Problem("bench-peers", f"{system} failed: {done.stderr[-300:]}")
    return dict(json.loads(done.stdout.splitlines()[-1]))
