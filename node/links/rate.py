"""How often something may happen, and how fast it may go on."""

import math
from collections.abc import Callable

import trio


class RateLimit:
    """A token bucket; `take` says whether one more may pass at `now` (seconds)."""

    def __init__(self, per_second: float, burst: int) -> None:
        self._per_second, self._burst = per_second, burst
        self._tokens, self._at = float(burst), 0.0

    def take(self, now: float) -> bool:
        if self._at:
            self._tokens = min(self._burst, self._tokens + (now - self._at) * self._per_second)
        self._at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class Pace:
    """Lets so much pass in a second, of whatever is counted. Tasks that share one take turns."""

    def __init__(self, per_second: float, burst_seconds: float = 1.0) -> None:
        """After a rest, what `burst_seconds` allow passes at once."""
        self._per_second, self._burst_seconds = per_second, burst_seconds
        self._free_at = -math.inf

    def owe(self, count: float) -> None:
        """`count` has passed without waiting: the next ones wait for it."""
        earliest = trio.current_time() - self._burst_seconds
        self._free_at = max(self._free_at, earliest) + count / self._per_second

    def forgive(self, count: float) -> None:
        """So much of what has passed does not count."""
        self._free_at -= count / self._per_second

    async def wait(self, count: float) -> None:
        """Until `count` more may pass."""
        self.owe(count)
        await trio.sleep_until(self._free_at)


class Sharing:
    """Kinds of work that have one share of the time between them. While n kinds have used theirs
    up, each counts n times what it takes."""

    def __init__(self) -> None:
        self._kinds: list[Callable[[], bool]] = []

    def join(self, is_used_up: Callable[[], bool]) -> Callable[[], int]:
        """Gives what tells how many times this kind's work counts now."""
        self._kinds.append(is_used_up)
        return lambda: sum(each is is_used_up or each() for each in self._kinds)


class Turnstile(Pace):
    """Lets one task pass at each turn of the loop. Where the process gets little of the processor
    its turns are long, and what many tasks did in each would delay all others."""

    def __init__(
        self, per_second: float, burst_seconds: float = 1.0, sharing: Sharing | None = None
    ) -> None:
        super().__init__(per_second, burst_seconds)
        self._lock = trio.Lock()
        self._weigh = (sharing or Sharing()).join(lambda: self._free_at >= trio.current_time())

    def owe(self, count: float) -> None:
        super().owe(count * self._weigh())

    async def wait(self, count: float) -> None:
        async with self._lock:
            await super().wait(count)
