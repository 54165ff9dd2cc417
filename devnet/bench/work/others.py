"""Baselines for the task benchmark: `python others.py ray|dask SCALE` prints their figures.

It imports nothing of Econode, so it runs in whichever environment has Ray or Dask. Econode's side
of the benchmark takes its work and its measurements from here, too.

An item is one input. A pack is one task that runs many items.
"""

import contextlib
import importlib
import json
import os
import runpy
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from statistics import median

EMPTY_ITEMS, EMPTY_TASKS, PACK_ITEMS = 100_000, 5_000, 2_000
"""EMPTY_ITEMS items that do no work are run in packs, and EMPTY_TASKS such items get a task each.
On Ray and Dask a pack has PACK_ITEMS items.
"""
BUSY_ITEMS = 4_000
BUSY_S = 0.01
LONE_TASKS = 30

Work = Callable[[bytes], bytes]
Map = Callable[[Work, Sequence[bytes]], object]


def empty(data: bytes) -> bytes:
    return data


def busy(data: bytes) -> bytes:
    """Computes for `BUSY_S` of this thread's CPU time."""
    end = time.thread_time() + BUSY_S
    while time.thread_time() < end:
        sum(range(1_000))
    return data


def make_inputs(count: float) -> list[bytes]:
    """Make `count` unique inputs, so that no system can answer from a cache."""
    stamp = time.time_ns()
    return [b"%d %d" % (stamp, number) for number in range(max(1, int(count)))]


def read_cpu_s() -> float:
    """The CPU time of this process and of all below it, so far (proc(5), /proc/PID/stat)."""
    children: dict[int, list[int]] = {}
    ticks: dict[int, int] = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # the process has ended
            pid = int(path.parent.name)
            fields = path.read_text().rpartition(")")[2].split()
            children.setdefault(int(fields[1]), []).append(pid)
            ticks[pid] = sum(map(int, fields[11:15]))
    found = [os.getpid()]
    for pid in found:
        found += children.get(pid, ())
    return sum(ticks[pid] for pid in found) / os.sysconf("SC_CLK_TCK")


def measure_rate(run: Map, count: float) -> float:
    """Run `count` items that do no work, and return the items per second."""
    inputs = make_inputs(count)
    began = time.perf_counter()
    run(empty, inputs)
    return len(inputs) / (time.perf_counter() - began)


def measure_share(run: Map, count: float) -> float:
    """Run `count` busy items, and return the percentage of all CPU time that was useful work.

    Only one run of each item counts as useful.
    """
    inputs = make_inputs(count)
    before_s = read_cpu_s()
    run(busy, inputs)
    return 100 * BUSY_S * len(inputs) / (read_cpu_s() - before_s)


def measure_lone(run: Map, count: float) -> tuple[float, float]:
    """Run empty tasks one at a time; return their median latency and mean CPU time, in ms."""
    taken = []
    before_s = read_cpu_s()
    for data in make_inputs(count):
        began = time.perf_counter()
        run(empty, [data])
        taken.append(time.perf_counter() - began)
    return 1_000 * median(taken), 1_000 * (read_cpu_s() - before_s) / len(taken)


def _run_pack(work: Work, items: Sequence[bytes]) -> list[bytes]:
    return [work(item) for item in items]


def _measure(run: Map, scale: float) -> dict[str, float]:
    def run_packed(work: Work, inputs: Sequence[bytes]) -> object:
        packs = [inputs[at : at + PACK_ITEMS] for at in range(0, len(inputs), PACK_ITEMS)]
        return run(partial(_run_pack, work), packs)  # type: ignore[arg-type]

    run(busy, make_inputs(16))  # starts the workers
    lone_ms, lone_cpu_ms = measure_lone(run, LONE_TASKS)
    return {
        "empty_tasks": measure_rate(run, scale * EMPTY_TASKS),
        "empty_items": measure_rate(run_packed, scale * EMPTY_ITEMS),
        "work_share": measure_share(run, scale * BUSY_ITEMS),
        "lone_task": lone_ms,
        "lone_task_cpu": lone_cpu_ms,
    }


def _measure_ray(scale: float) -> dict[str, float]:
    ray = runpy.run_path(str(Path(__file__).parents[1] / "actors" / "others.py"))["start_ray"]()
    remote = ray.remote(lambda work, data: work(data))
    return _measure(lambda work, inputs: ray.get([remote.remote(work, x) for x in inputs]), scale)


@contextlib.contextmanager
def open_dask() -> Iterator[Map]:
    """A Dask cluster on this machine, with a worker for each core."""
    distributed = importlib.import_module("distributed")
    settings = {"host": "127.0.0.1", "dashboard_address": None, "threads_per_worker": 1}
    with distributed.LocalCluster(**settings) as cluster, distributed.Client(cluster) as client:
        yield lambda work, inputs: client.gather(client.map(work, inputs, pure=False))


def _measure_dask(scale: float) -> dict[str, float]:
    with open_dask() as run:
        return _measure(run, scale)


if __name__ == "__main__":
    chosen = _measure_ray if sys.argv[1] == "ray" else _measure_dask
    print(json.dumps(chosen(float(sys.argv[2]))))
