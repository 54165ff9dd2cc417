"""The seller's view of an answer's ceiling: the most that its buyer has agreed to pay so far.

The seller asks for a higher ceiling before the answer reaches it. Amounts are in millionths of a
credit.
"""

import math
from collections.abc import Callable

import trio

WAIT_SECONDS_MAX = 300.0
"""The longest time that one answer waits for higher ceilings in all. It exceeds the time for which
a buyer waits for a dropped link."""
_POLL_SECONDS = 0.02


class SoldCeiling:
    """Tracks the price ceiling of one answer of a model, and asks the buyer to raise it.

    `amount` is the part of the buyer's ceiling for which cover is reserved. `budget` is the
    buyer's estimate of how high it can go."""

    def __init__(self, amount: int, budget: int) -> None:
        self.amount = self.wanted = self._offered = amount
        self.budget = budget
        self.has_asked = self.is_frozen = self._is_final = False
        self._waited_s = 0.0
        self.on_request: Callable[[], None] = lambda: None
        """Sends `wanted` and `is_frozen` to the buyer."""
        self.reserve: Callable[[int], bool] = lambda _: False
        """Reserves so much more of the buyer's cover, if possible."""
        self.on_excess: Callable[[int], None] = lambda _: None
        """Receives the part of the answer's price that lay above the last ceiling."""

    def record_offer(self, amount: int, *, is_final: bool) -> None:
        self._offered = max(self._offered, amount)
        self._is_final |= is_final

    def try_cover(self, price: int, ahead: int = 0) -> bool:
        """Reserve any newly offered amount, and return whether the answer may cost `price`.

        Asks the buyer for `price + ahead` once less than half of the headroom `ahead` is left.
        """
        unreserved = self._offered - self.amount
        if unreserved and self.reserve(unreserved):
            self.amount = self._offered
        is_frozen = price > self._offered
        is_low = price + ahead // 2 > self.wanted
        if is_low:
            self.wanted = price + ahead
        if (is_low or is_frozen != self.is_frozen) and not self._is_final:
            self.has_asked = True
            self.is_frozen = is_frozen
            self.on_request()
        return price <= self.amount

    async def wait_until_allowed(self, price: int) -> bool:
        """Wait until the answer may cost `price`; False if it never may. Cancellation also returns
        False, because raising would leave the generators of an HTTP response unclosed."""
        while not self.try_cover(price):
            is_spent = self._is_final and self.amount == self._offered
            is_cancelled = trio.current_effective_deadline() == -math.inf
            if is_spent or is_cancelled or self._waited_s > WAIT_SECONDS_MAX:
                return False
            with trio.CancelScope(shield=True):
                await trio.sleep(_POLL_SECONDS)
            self._waited_s += _POLL_SECONDS
        return True
