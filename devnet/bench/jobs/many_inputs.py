"""The benchmark scenario `inputs`: in a sweep ten times as large, an input costs no more CPU.

The CPU is that of the buyer's commands, of both nodes, and of the containers that they wait for.
"""

import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.night import ANN, BOB, Night
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import Loopback
from devnet.bench.work.others import read_cpu_s

_NAMES = ANN, BOB
_CORES = 4
_RATIO_MAX = 1.2
_WAIT_S_MAX = 3_600.0


def run_inputs(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """With `full`, the sweeps have 1,000 and 10,000 inputs, else 100 and 1,000. Raises Problem."""
    require()
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name,
        closing(Night(Path(name).resolve(), Loopback(_NAMES), _NAMES, {BOB: _CORES})) as night,
    ):
        night.gather([BOB])
        _run_sweep(night, 10)  # the seller prepares its environment only once
        count = 1_000 if full else 100
        progress(f"inputs, {count:,}")
        small, small_cpu_s = _run_sweep(night, count)
        yield small
        progress(f"inputs, {10 * count:,}")
        large, large_cpu_s = _run_sweep(night, 10 * count)
        if (ratio := large_cpu_s / small_cpu_s) > _RATIO_MAX:
            large = large.add_fault(f"each input costs {ratio:.2f} times as much CPU")
        yield large


def _run_sweep(night: Night, count: int) -> tuple[ScenarioPart, float]:
    """Detach, await and fetch a sweep of `true`. Also returns the CPU time for each input."""
    (night.find_project(ANN) / "inputs").write_text("\n".join(map(str, range(count))))
    began_s, began_cpu_s = time.monotonic(), read_cpu_s()
    night.type(ANN, "exec", "-y", "--each", "inputs", "--detach", "--", "true")
    id_ = night.ask(ANN, "/v1/jobs")["jobs"][0]["id"]
    night.type(ANN, "job", "wait", id_, seconds_max=_WAIT_S_MAX)
    night.type(ANN, "job", "fetch", id_, seconds_max=_WAIT_S_MAX)
    cpu_s = (read_cpu_s() - began_cpu_s) / count
    seconds = time.monotonic() - began_s
    job = night.ask(ANN, f"/v1/jobs/{id_}")
    failed = count - job["done"]
    part = ScenarioPart(
        job="inputs",
        name=f"{1_000 * cpu_s:.0f} ms of CPU each",
        tasks=count,
        seconds=seconds,
        least_s=seconds,  # the work takes no time, so the CPU is judged instead
        cost=job["paid"],
        failed=failed,
        burned=night.lab.count_burned(),
        faults=(f"{failed} inputs have failed",) * bool(failed),
    )
    return part, cpu_s
