"""Gives out the slots of a model's server: to the owner first, and to guests in turns."""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import count

import trio

from node.features.calls.wares import CallFailed


@dataclass(frozen=True, slots=True)
class SlotRules:
    """Callbacks that say which buyers go first or are refused, and that report changes of load."""

    is_owner: Callable[[bytes], bool] = lambda _: False
    find_refusal: Callable[[bytes], str] = lambda _: ""
    """Why no call of this buyer may begin now; empty if one may."""
    on_change: Callable[[], None] = lambda: None


@dataclass(slots=True, eq=False)
class _Waiter:
    buyer: bytes
    decided: trio.Event = field(default_factory=trio.Event)
    refusal: str = ""


class Slots:
    """A semaphore for `total` concurrent calls. A free slot goes to the owner, or else to the buyer
    with the fewest running calls, and among those to the one that was served longest ago."""

    def __init__(self, total: int, rules: SlotRules) -> None:
        self.total = total
        self._rules = rules
        self._running: set[_Waiter] = set()
        self._waiting: list[_Waiter] = []
        self._calls = Counter[bytes]()
        self._turn_counter = count(1)
        self._last_turns: dict[bytes, int] = {}

    def count_calls_ahead(self, buyer: bytes) -> int:
        """The calls of other buyers that would go before a new one of this buyer."""
        waiting = {waiter.buyer for waiter in self._waiting} - {buyer}
        if self._rules.is_owner(buyer):
            waiting = set(filter(self._rules.is_owner, waiting))
        running = sum(waiter.buyer != buyer for waiter in self._running)
        return running + sum(waiter.buyer in waiting for waiter in self._waiting)

    def count_calls(self, buyer: bytes) -> int:
        return self._calls[buyer]

    @asynccontextmanager
    async def hold(self, buyer: bytes) -> AsyncIterator[None]:
        """Wait for a slot, and hold it during the block. Raises CallFailed if it is refused."""
        waiter = _Waiter(buyer)
        self._waiting.append(waiter)
        self._calls[buyer] += 1
        self._last_turns.setdefault(buyer, next(self._turn_counter))
        try:
            self.assign()
            if not waiter.decided.is_set():
                await waiter.decided.wait()
            if waiter.refusal:
                raise CallFailed("failed", waiter.refusal)
            yield
        finally:
            self._forget(waiter)
            self.assign()

    def assign(self) -> None:
        """Refuse the waiting calls that may not begin, and give the free slots to the others."""
        for waiter in list(self._waiting):
            waiter.refusal = self._rules.find_refusal(waiter.buyer)
            if waiter.refusal:
                self._wake(waiter)
        while self._waiting and len(self._running) < self.total:
            waiter = self._choose_next()
            self._running.add(waiter)
            self._wake(waiter)
        self._rules.on_change()

    def _choose_next(self) -> _Waiter:
        slots_by_buyer = Counter(waiter.buyer for waiter in self._running)

        def rank(waiter: _Waiter) -> tuple[bool, int, int]:
            buyer = waiter.buyer
            return not self._rules.is_owner(buyer), slots_by_buyer[buyer], self._last_turns[buyer]

        return min(self._waiting, key=rank)

    def _wake(self, waiter: _Waiter) -> None:
        self._waiting.remove(waiter)
        waiter.decided.set()

    def _forget(self, waiter: _Waiter) -> None:
        if waiter in self._running:
            self._running.remove(waiter)
            self._last_turns[waiter.buyer] = next(self._turn_counter)
        if not waiter.decided.is_set():
            self._waiting.remove(waiter)
        self._calls[waiter.buyer] -= 1
        if not self._calls[waiter.buyer]:
            del self._calls[waiter.buyer]
            del self._last_turns[waiter.buyer]
