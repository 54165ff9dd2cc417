"""Rate limiters: a token bucket that refuses, and pacers that make the caller wait."""

import math
from collections.abc import Callable

import trio


class RateLimit:
    """A token bucket. `take` uses one token at the time `now` (seconds); False if none is left."""

    def __init__(self, per_second: float, burst: int) -> None:
        self._per_second = per_second
        self._burst = burst
        self._tokens = float(burst)
        self._updated_at: float | None = None

    def take(self, now: float) -> bool:
        if self._updated_at is not None:
            self._tokens = min(
                self._burst, self._tokens + (now - self._updated_at) * self._per_second
            )
        self._updated_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class RateLimiter:
    """Limits a quantity (bytes, seconds of work) to a rate. Tasks that share a pace take turns."""

    def __init__(self, per_second: float, burst_seconds: float = 1.0) -> None:
        """After an idle period, `burst_seconds` worth of the rate passes at once."""
        self._per_second = per_second
        self._burst_seconds = burst_seconds
        self._free_at = -math.inf

    def owe(self, count: float) -> None:
        """Charge `count` without waiting; later callers wait for it."""
        earliest = trio.current_time() - self._burst_seconds
        self._free_at = max(self._free_at, earliest) + count / self._per_second

    def forgive(self, count: float) -> None:
        """Refund `count` of the earlier charges."""
        self._free_at -= count / self._per_second

    async def wait(self, count: float) -> None:
        """Charge `count`, and wait until the rate allows it."""
        self.owe(count)
        await trio.sleep_until(self._free_at)


class SharedTimeBudget:
    """Lets several kinds of work share one time budget, although each has its own rate limit.

    While n kinds are at their limits, the work of each is charged n-fold, so that together they
    take about as much time as one would alone.
    """

    def __init__(self) -> None:
        self._kinds: list[Callable[[], bool]] = []

    def join(self, is_used_up: Callable[[], bool]) -> Callable[[], int]:
        """Add a kind of work. Returns a function that gives its current charge multiplier."""
        self._kinds.append(is_used_up)
        # The multiplier counts this kind, plus each other kind that is at its limit.
        return lambda: sum(check is is_used_up or check() for check in self._kinds)


class Turnstile(RateLimiter):
    """A `RateLimiter` that lets only one task pass in each iteration of the event loop.

    On a starved processor iterations are long, and many tasks in each would delay all others.
    """

    def __init__(
        self, per_second: float, burst_seconds: float = 1.0, sharing: SharedTimeBudget | None = None
    ) -> None:
        super().__init__(per_second, burst_seconds)
        self._lock = trio.Lock()
        self._get_multiplier = (sharing or SharedTimeBudget()).join(
            lambda: self._free_at >= trio.current_time()
        )

    def owe(self, count: float) -> None:
        super().owe(count * self._get_multiplier())

    async def wait(self, count: float) -> None:
        async with self._lock:
            await super().wait(count)
