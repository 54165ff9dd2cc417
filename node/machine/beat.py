"""Aligns periodic tasks to common ticks (beats), so that the process wakes up less often.

Waking the process costs more than most of these tasks do.
"""

import trio

_AWAITED = trio.lowlevel.RunVar[dict[float, trio.Event]]("awaited beats")


def find_beat(seconds: float, phase: float = 0.0) -> float:
    """The next multiple of `seconds` on trio's clock, whose origin differs between processes.

    `phase` shifts all ticks by that fraction of `seconds`.
    """
    elapsed_ticks = (trio.current_time() - phase * seconds) // seconds
    return (elapsed_ticks + 1 + phase) * seconds


async def await_beat(seconds: float) -> None:
    """Wait for the next beat. Its tasks share one timer, which costs more than waking them."""
    _AWAITED.set(awaited := _AWAITED.get({}))
    due = find_beat(seconds)
    if due not in awaited:
        awaited[due] = trio.Event()
        trio.lowlevel.spawn_system_task(_announce, due)
    await awaited[due].wait()


async def _announce(due: float) -> None:
    await trio.sleep_until(due)
    _AWAITED.get().pop(due).set()


def read_trio_ms() -> int:
    """Trio's clock in milliseconds, to pass to timers in code that reads no clock itself."""
    return round(1000 * trio.current_time())
