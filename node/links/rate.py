"""How often something may happen, and how fast it may go on."""

import math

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

    async def wait(self, count: float) -> None:
        """Until `count` more may pass."""
        earliest = trio.current_time() - self._burst_seconds
        self._free_at = max(self._free_at, earliest) + count / self._per_second
        await trio.sleep_until(self._free_at)


class Turnstile(Pace):
    """Lets one task pass at each turn of the loop. Where the process gets little of the processor
    its turns are long, and what many tasks did in each would delay all others."""

    def __init__(self, per_second: float, burst_seconds: float = 1.0) -> None:
        super().__init__(per_second, burst_seconds)
        self._lock = trio.Lock()
        self._row = [self]

    def add_beside(self) -> "Turnstile":
        """Another one with a queue of its own. Those that are in use share the pace equally."""
        other = Turnstile(self._per_second, self._burst_seconds)
        other._row = self._row
        self._row.append(other)
        return other

    async def wait(self, count: float) -> None:
        async with self._lock:
            await super().wait(count * sum(each._lock.locked() for each in self._row))
