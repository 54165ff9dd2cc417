"""The node's wall clock and monotonic clocks, and a way for tests to shift the wall clock.

If ECONODE_CLOCK_FILE is set, the process's clock is ahead by the number of seconds in that file.
The file is read each time, so a test can let days pass. Timers are not affected. Never set the
variable in production: a committee's members derive their common time from each other's clocks. The
node warns of the variable in its log and status.
"""

import os
import time
from functools import cache

from node.problem import Problem

CLOCK_FILE_VARIABLE = "ECONODE_CLOCK_FILE"


def read_clock_ms() -> int:
    """This node's reading of the time, in milliseconds since 1970."""
    now_ms = time.time_ns() // 1_000_000
    file = _find_file()
    return now_ms if file is None else now_ms + _read_shift_ms(file)


def list_shifts() -> list[str]:
    """A list with one warning if ECONODE_CLOCK_FILE shifts the clock; else an empty list."""
    if (file := _find_file()) is None:
        return []
    return [f"the clock of this node is set by {file} ({CLOCK_FILE_VARIABLE}): only for tests"]


@cache
def _find_file() -> str | None:
    return os.environ.get(CLOCK_FILE_VARIABLE)


os.register_at_fork(after_in_child=_find_file.cache_clear)  # a fork may change its environment


def _read_shift_ms(path: str) -> int:
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            return int(float(os.read(descriptor, 256).decode()) * 1_000)
        finally:
            os.close(descriptor)
    except (OSError, ValueError, OverflowError) as error:
        raise Problem(
            "invalid-clock-file",
            f"the file does not contain a number of seconds: {error}",
            where=f"{CLOCK_FILE_VARIABLE}={path}",
            remedy=f"unset {CLOCK_FILE_VARIABLE}: it is only for tests",
        ) from None


_MONOTONIC_OFFSET_NS = time.time_ns() - time.monotonic_ns()


def read_timer_ms() -> int:
    """A monotonic clock for timers, in milliseconds. It starts at the wall clock's value.

    With the wall clock itself, correcting a clock that is an hour ahead would stall every timer for
    an hour.
    """
    return (_MONOTONIC_OFFSET_NS + time.monotonic_ns()) // 1_000_000


def read_elapsed_ms() -> int:
    """A clock for durations that other nodes measure too, in milliseconds.

    Setting the system's time does not affect it, and on Linux it keeps running while the machine is
    suspended.
    """
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)) // 1_000_000
