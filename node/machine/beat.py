"""Tasks that look at something again and again do it at the same moments: waking the process costs
more than most of them."""

import trio


def find_beat(seconds: float, phase: float = 0.0) -> float:
    """The next multiple of `seconds` on trio's clock, which is another in each process. `phase`
    shifts all beats by that share of `seconds`."""
    return ((trio.current_time() - phase * seconds) // seconds + 1 + phase) * seconds


async def await_beat(seconds: float) -> None:
    await trio.sleep_until(find_beat(seconds))


def read_trio_ms() -> int:
    """Trio's clock in milliseconds, for the timers of pure code."""
    return round(1000 * trio.current_time())
