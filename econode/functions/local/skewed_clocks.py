"""Makes the clocks of `time` run fast and jump, to reveal the parts of a result that are timings.

Two plain runs would not do: on one machine a rounded timing is often the same each time.
"""

import time
from collections.abc import Callable

_CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time")
_SPEED = 2
_LEAD_SECONDS = 100.0
_FIRST_JUMP_SECONDS = 2.2
_LEAST_JUMP_SECONDS = 0.011
_JUMPS = 2_000
"""How many readings of a clock jump ahead. The jumps total about 30 s, so few timeouts expire."""


class _Clock:
    def __init__(self, read_ns: Callable[[], int]) -> None:
        self._read_ns = read_ns
        self._began_ns = read_ns()
        self._lead_s = _LEAD_SECONDS
        self._readings = 0

    def read_ns(self) -> int:
        self._readings += 1
        if self._readings <= _JUMPS:
            self._lead_s += max(_FIRST_JUMP_SECONDS / self._readings, _LEAST_JUMP_SECONDS)
        passed_ns = self._read_ns() - self._began_ns
        return self._began_ns + _SPEED * passed_ns + int(self._lead_s * 1e9)

    def read(self) -> float:
        return self.read_ns() / 1e9


def skew_clocks() -> None:
    """Replace the clocks for the rest of this process's life."""
    for name in _CLOCKS:
        clock = _Clock(getattr(time, f"{name}_ns"))
        setattr(time, name, clock.read)
        setattr(time, f"{name}_ns", clock.read_ns)
