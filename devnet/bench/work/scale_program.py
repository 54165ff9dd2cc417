"""A user's program that times one large job: `python scale_program.py SYSTEM WORK NUMBER ...`.

SYSTEM is `econode`, `dask` or `pool`, and WORK is `sleep`, `arguments` or `submit`. The program
prints its figures as JSON. Econode runs with its default checks.
"""

import contextlib
import importlib
import json
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from functools import partial

import econode

ARGUMENT_BYTES = 2_000_000
_DASK_PROCESSES = 4


def nap(seconds: float, number: int) -> int:
    time.sleep(seconds)
    return number


def nap_on_bytes(seconds: float, data: bytes) -> int:
    time.sleep(seconds)
    return len(data)


def _time(run: Callable[[], list[int]], expected: Sequence[int]) -> float:
    """Time `run` in seconds, and exit if its results are not `expected`."""
    began = time.perf_counter()
    found = run()
    seconds = time.perf_counter() - began
    if found != list(expected):
        raise SystemExit("a call gave a wrong result")
    return seconds


def _time_sleep(system: str, slots: int, calls: int, call_ms: int) -> dict[str, float]:
    """Time sleeping calls on other machines. Dask's slots are threads, and start beforehand."""
    work = partial(nap, call_ms / 1_000)
    numbers = range(calls)
    if system == "econode":
        with econode.Executor(local=0) as pool:
            seconds = _time(lambda: list(pool.map(work, numbers)), numbers)
        return {"seconds": seconds, "check_rate": pool.check_rate}
    distributed = importlib.import_module("distributed")
    processes = min(slots, _DASK_PROCESSES)
    cluster = distributed.LocalCluster(
        host="127.0.0.1",
        dashboard_address=None,
        scheduler_kwargs={"dashboard_address": "127.0.0.1:0"},
        n_workers=processes,
        threads_per_worker=slots // processes,
    )
    with cluster, distributed.Client(cluster) as client:
        seconds = _time(lambda: client.gather(client.map(work, numbers, pure=False)), numbers)
    return {"seconds": seconds}


@contextlib.contextmanager
def _open_at_home(system: str) -> Iterator[Executor]:
    """A pool with a started process for each core. Calls that remain at its end are cancelled."""
    cores = len(os.sched_getaffinity(0))
    pool = econode.Executor(local=cores) if system == "econode" else ProcessPoolExecutor(cores)
    try:
        list(pool.map(partial(nap, 0.05), range(2 * cores)))
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)


def _time_arguments(system: str, calls: int, call_ms: int) -> dict[str, float]:
    work = partial(nap_on_bytes, call_ms / 1_000)
    arguments = [os.urandom(ARGUMENT_BYTES) for _ in range(calls)]
    with _open_at_home(system) as pool:
        return {"seconds": _time(lambda: list(pool.map(work, arguments)), [ARGUMENT_BYTES] * calls)}


def _time_submit(system: str, calls: int, call_ms: int) -> dict[str, float]:
    with _open_at_home(system) as pool:
        began = time.perf_counter()
        results = pool.map(partial(nap, call_ms / 1_000), range(calls))
        seconds = time.perf_counter() - began
        next(results)
    return {"seconds": seconds}


def main(system: str, work: str, *numbers: str) -> None:
    timers: dict[str, Callable[..., dict[str, float]]] = {
        "sleep": _time_sleep,
        "arguments": _time_arguments,
        "submit": _time_submit,
    }
    print(json.dumps(timers[work](system, *map(int, numbers))))


if __name__ == "__main__":
    main(*sys.argv[1:])
