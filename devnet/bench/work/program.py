"""A user's program that times its calls: `python program.py econode|dask|pool SCALE [FIGURE ...]`.

It prints its figures as JSON. Econode gets no option but `local=0`, so every call goes to another
node, with the default checks. Dask and `ProcessPoolExecutor` have a worker for each core.
"""

import contextlib
import importlib
import json
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from statistics import median
from typing import Any, NamedTuple

LONE_CALLS = 300
ROUNDS = 100
ROUND_CALLS = 8
ROUND_S = 0.005
EMPTY_ITEMS = 100_000
CHUNK_ITEMS = 1_000
BUSY_CALLS = 2_000
BUSY_S = 0.01
LARGE_BYTES = 50_000_000
LARGE_CALLS = 3
WARM_CALLS = 600
"""The number of calls before measuring. Econode checks a new seller's results more often until the
seller has answered this many.
"""


class CallingWays(NamedTuple):
    """The ways to call a function: once, for each item, and for the items in chunks."""

    submit: Callable[..., Any]
    map: Callable[[Callable[[Any], Any], Sequence[Any]], list[Any]]
    map_chunks: Callable[[Callable[[Any], Any], Sequence[Any]], list[Any]]


def echo(item: Any) -> Any:
    return item


def spin(seconds: float) -> float:
    """Compute for `seconds` of this thread's CPU time."""
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(1_000))
    return seconds


def count_bytes(data: bytes) -> int:
    return len(data)


def make_bytes(size: int, seed: int) -> bytes:
    return seed.to_bytes(8) * (size // 8)


def _run_chunk(function: Callable[[Any], Any], items: Sequence[Any]) -> list[Any]:
    return [function(item) for item in items]


@contextlib.contextmanager
def _open(name: str) -> Iterator[CallingWays]:
    if name != "dask":
        make = importlib.import_module("econode").Executor if name == "econode" else None
        with make(local=0) if make else ProcessPoolExecutor() as pool:
            yield CallingWays(
                pool.submit,
                lambda function, items: list(pool.map(function, items)),
                lambda function, items: list(pool.map(function, items, chunksize=CHUNK_ITEMS)),
            )
        return
    distributed = importlib.import_module("distributed")
    settings = {"host": "127.0.0.1", "dashboard_address": None, "threads_per_worker": 1}
    with distributed.LocalCluster(**settings) as cluster, distributed.Client(cluster) as client:

        def map_all(function: Callable[[Any], Any], items: Sequence[Any]) -> list[Any]:
            return list(client.gather(client.map(function, items, pure=False)))

        def map_chunks(function: Callable[[Any], Any], items: Sequence[Any]) -> list[Any]:
            chunks = [items[at : at + CHUNK_ITEMS] for at in range(0, len(items), CHUNK_ITEMS)]
            return [x for chunk in map_all(partial(_run_chunk, function), chunks) for x in chunk]

        yield CallingWays(partial(client.submit, pure=False), map_all, map_chunks)


def _time(run: Callable[[], object], expected: object) -> float:
    """Time `run` in seconds, and exit if its result is not `expected`."""
    began = time.perf_counter()
    found = run()
    seconds = time.perf_counter() - began
    if found != expected:
        raise SystemExit("a call gave a wrong result")
    return seconds


def _time_lone(system: CallingWays, scale: float) -> float:
    numbers = range(max(3, int(scale * LONE_CALLS)))
    return 1e3 * median(_time(lambda x=x: system.submit(echo, x).result(), x) for x in numbers)  # type: ignore[misc]


def _time_round(system: CallingWays, scale: float) -> float:
    items = [ROUND_S] * ROUND_CALLS
    run = partial(system.map, spin, items)
    return 1e3 * median(_time(run, items) for _ in range(max(3, int(scale * ROUNDS))))


def _time_chunks(system: CallingWays, scale: float) -> float:
    items = list(range(max(CHUNK_ITEMS, int(scale * EMPTY_ITEMS))))
    system.map_chunks(echo, items[: 4 * CHUNK_ITEMS])
    return 1e6 * _time(partial(system.map_chunks, echo, items), items) / len(items)


def _time_map(system: CallingWays, scale: float) -> float:
    items = [BUSY_S] * max(8, int(scale * BUSY_CALLS))
    return _time(partial(system.map, spin, items), items)


def _time_argument(system: CallingWays, scale: float) -> float:
    def run(data: bytes) -> float:
        return _time(lambda: system.submit(count_bytes, data).result(), len(data))

    run(b"")
    return median(run(os.urandom(int(scale * LARGE_BYTES))) for _ in range(LARGE_CALLS))


def _time_result(system: CallingWays, scale: float) -> float:
    def run(*given: int) -> float:
        return _time(lambda: system.submit(make_bytes, *given).result(), make_bytes(*given))

    run(0, 0)
    return median(run(int(scale * LARGE_BYTES), seed) for seed in range(LARGE_CALLS))


FIGURES = {
    "lone_call": ("ms", _time_lone),
    "round": ("ms", _time_round),
    "chunked_item": ("us", _time_chunks),
    "long_map": ("s", _time_map),
    "large_argument": ("s", _time_argument),
    "large_result": ("s", _time_result),
}


def main(name: str, scale: str, *figures: str) -> None:
    with _open(name) as system:
        system.map(echo, list(range(WARM_CALLS)))
        system.map(spin, [ROUND_S] * ROUND_CALLS)
        print(json.dumps({x: FIGURES[x][1](system, float(scale)) for x in figures or FIGURES}))


if __name__ == "__main__":
    main(*sys.argv[1:])
