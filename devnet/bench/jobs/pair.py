"""The benchmark scenario `pair`: two nodes run each other's functions.

They are set up with `econode up` and `econode join`, and compared with `ProcessPoolExecutor`.
"""

import math
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, as_completed, wait
from contextlib import closing
from multiprocessing import get_context
from pathlib import Path

import econode
from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import adopt, require
from devnet.bench.jobs.lab import Lab
from devnet.bench.jobs.result import ScenarioPart
from econode.machine.machine_size import count_cores
from node.problem import Problem

FOUNDER, PARTNER = NAMES = "founder", "partner"
RATIO_MAX, EXTRA_S_MAX = 1.15, 3.0
"""A job may take at most RATIO_MAX times its time in a process pool, plus EXTRA_S_MAX."""
GAIN_MIN = 1.7
"""The least speed-up that one equal partner must bring to two minutes of work."""
CALL_S = 1.0
_JOINING_S_MAX = 180


def run_pair(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario: each node buys from a partner that has run nothing yet, and from one that
    freezes during the job.

    Only a `full` run is timed from a cold start. Any other may share a busy machine, where a job
    ends at home before the partner is ready, so it first waits for the partner to join in.

    Raises Problem if the network does not start.
    """
    require("numpy")
    from devnet.bench.jobs import darts

    progress("pair: econode up, and econode join")
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as folder,
        closing(Lab(Path(folder), NAMES)) as lab,
    ):
        lab.pair()
        function = adopt(lab, darts).estimate_pi
        alone_s = dict[int, float]()
        for name, buyer, seconds in (
            ("short", FOUNDER, 10),
            ("long", PARTNER, 120 if full else 10),
            ("partner stalls", FOUNDER, 10),
            ("founder stalls", PARTNER, 10),
        )[0 if full else 1 :]:
            calls = [CALL_S] * round(seconds / CALL_S * count_cores())
            progress(f"pair, {name}: {len(calls)} calls of {CALL_S:.0f} s")
            if seconds not in alone_s:
                alone_s[seconds] = _time_alone(function, calls)
            part = _run(lab, name, buyer, function, calls, alone_s[seconds], is_cold=full)
            most_s = RATIO_MAX * part.least_s + EXTRA_S_MAX
            most_s = part.least_s / GAIN_MIN if name == "long" else most_s
            is_late = full and part.seconds > most_s
            yield part.add_fault(f"it may take {most_s:.1f} s") if is_late else part


def _time_alone(function: Callable[[float], float], calls: list[float]) -> float:
    began_s = time.monotonic()
    with ProcessPoolExecutor(count_cores(), get_context("fork")) as pool:
        list(pool.map(function, calls))
    return time.monotonic() - began_s


def _wait_for_partner(pool: econode.Executor, function: Callable[[float], float]) -> None:
    """Keep the pool busy until a result has come from the partner. Raises Problem."""
    count = round(_JOINING_S_MAX / CALL_S * count_cores())
    futures = [pool.submit(function, CALL_S) for _ in range(count)]
    has_joined = any(pool.checks.keys() - {"own"} for _ in as_completed(futures))
    wait([future for future in futures if not future.cancel()])
    if not has_joined:
        raise Problem("bench-jobs", f"the partner ran none of {count} calls")


def _run(
    lab: Lab,
    name: str,
    buyer: str,
    function: Callable[[float], float],
    calls: list[float],
    alone_s: float,
    *,
    is_cold: bool,
) -> ScenarioPart:
    other = lab.nodes[PARTNER if buyer == FOUNDER else FOUNDER]
    stalls = name.endswith("stalls")
    burned = lab.count_burned()
    found = list[float]()
    began_s = time.monotonic()
    try:
        with econode.Executor(node=lab.connect(buyer)) as pool:
            if not is_cold:
                _wait_for_partner(pool, function)
                began_s = time.monotonic()
            for estimate in pool.map(function, calls):
                found.append(estimate)
                if stalls and len(found) == len(calls) // 4:
                    other.send(signal.SIGSTOP)
        seconds = time.monotonic() - began_s
    finally:
        other.send(signal.SIGCONT)
    cost = pool.spent
    burned = lab.count_burned() - burned
    failed = len(calls) - len({each for each in found if abs(each - math.pi) < 0.1})
    faults = [f"{failed} estimates are wrong, or repeat another"] * bool(failed)
    faults += [f"{burned} credits burned"] * bool(burned and not stalls)
    faults += ["the partner got no task"] * (not (cost or stalls))
    return ScenarioPart(
        job="pair",
        name=name,
        tasks=len(calls),
        seconds=seconds,
        least_s=alone_s,
        cost=cost,
        failed=failed,
        burned=burned,
        faults=tuple(faults),
    )
