"""The load of the benchmark `hiring`: echoes that are ordered one by one, and many at a time.

It imports nothing of Econode, so it also runs in whichever environment has Ray.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from statistics import median

IN_FLIGHT = 64
SMALL_BYTES, LARGE_BYTES = 64, 100_000
_WARM_UP_SHARE = 0.25
_numbers = itertools.count()

Echo = Callable[[bytes], Awaitable[bytes]]


def make_input(size: int) -> bytes:
    """A new input, so that no system can answer from a cache."""
    return (b"%d %d " % (time.time_ns(), next(_numbers))).ljust(size, b".")


async def measure(echo: Echo, size: int, seconds: float) -> dict[str, float]:
    """The median time of a lone echo in ms, and the echoes a second with IN_FLIGHT at a time."""

    async def repeat(until: float) -> list[float]:
        taken: list[float] = []
        while (began := time.perf_counter()) < until or not taken:
            if (result := await echo(data := make_input(size))) != data:
                raise SystemExit(f"expected the echo {data[:64]!r}, got {result[:64]!r}")
            taken.append(time.perf_counter() - began)
        return taken

    async def run(callers: int, seconds: float) -> tuple[float, float]:
        began = time.perf_counter()
        lists = await asyncio.gather(*(repeat(began + seconds) for _ in range(callers)))
        times = list(itertools.chain(*lists))
        return 1_000 * median(times), len(times) / (time.perf_counter() - began)

    await run(IN_FLIGHT, _WARM_UP_SHARE * seconds)
    return {"lone": (await run(1, seconds / 2))[0], "rate": (await run(IN_FLIGHT, seconds))[1]}
