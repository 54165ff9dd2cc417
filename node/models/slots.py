"""Gives out the slots of a model's server: to the owner first, and to guests in turns."""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import trio

from node.calls.products import CallFailed
from node.models.capacity import Footprint, sum_cache_shares
from protocols.sharing.queue import ResourceClaim
from protocols.sharing.slots import ONE_SLOT, FittingSlotQueue

_NO_FOOTPRINT = Footprint()
_YIELDING = b"yielding"
"""Stands for the owner in the queue, for calls of a low priority."""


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
    with the fewest running calls, and among those to the one that was served longest ago.

    That call then waits until it fits into its model's cache, and until its model can be loaded
    without unloading a busy one. The server keeps `loaded_max` models loaded; 0 means all.
    """

    def __init__(self, total: int, rules: SlotRules) -> None:
        self.total = total
        self._rules = rules
        self.loaded_max = 0
        self._queue = FittingSlotQueue(self._fits)
        self._footprints: dict[ResourceClaim, Footprint] = {}
        self._recent_models: set[str] = set()
        """The models asked since the server was last idle. A router unloads all others first."""
        self._waiting: dict[ResourceClaim, _Waiter] = {}
        self._calls = Counter[bytes]()

    def count_calls_ahead(self, buyer: bytes) -> int:
        """The calls of other buyers that would go before a new one of this buyer."""
        waiting = {claim.buyer for claim in self._waiting} - {buyer}
        if self._rules.is_owner(buyer):
            waiting = set(filter(self._rules.is_owner, waiting))
        running = sum(claim.buyer != buyer for claim in self._queue.started)
        return running + sum(claim.buyer in waiting for claim in self._waiting)

    def count_calls(self, buyer: bytes) -> int:
        return self._calls[buyer]

    def count_usable(self, model_id: str) -> int:
        """The number of slots, without the free ones that a call of this model could not use."""
        running = self._list_running()
        is_full = sum_cache_shares(model_id, running) >= 1
        if running and (self._waiting or is_full or not self._may_load(model_id)):
            return min(self.total, len(running))
        return self.total

    def _list_running(self) -> list[Footprint]:
        return [self._footprints[claim] for claim in self._queue.started]

    def _may_load(self, model_id: str) -> bool:
        running = (footprint.model_id for footprint in self._list_running())
        models = {model_id, *running, *self._recent_models}
        return not self.loaded_max or len(models) <= self.loaded_max

    def _fits(self, claim: ResourceClaim) -> bool:
        new = self._footprints[claim]
        cache_share = sum_cache_shares(new.model_id, [new, *self._list_running()])
        return cache_share <= 1 and self._may_load(new.model_id)

    @asynccontextmanager
    async def hold(
        self, buyer: bytes, footprint: Footprint = _NO_FOOTPRINT, yields: bool = False
    ) -> AsyncIterator[None]:
        """Wait for a slot, and hold it during the block. Raises CallFailed if it is refused.

        An owner's call that `yields` takes turns like a guest's.
        """
        party = _YIELDING if yields else buyer
        claim = ResourceClaim(party, ONE_SLOT, goes_first=self._rules.is_owner(party))
        waiter = self._waiting[claim] = _Waiter(buyer)
        self._footprints[claim] = footprint
        self._queue.enter(claim)
        self._calls[buyer] += 1
        try:
            self.assign()
            if not waiter.decided.is_set():
                await waiter.decided.wait()
            if waiter.refusal:
                raise CallFailed("failed", waiter.refusal)
            yield
        finally:
            self._waiting.pop(claim, None)
            self._queue.leave(claim)
            del self._footprints[claim]
            self._calls -= Counter([buyer])
            self.assign()

    def assign(self) -> None:
        """Refuse the waiting calls that may not begin, and give the free slots to the others."""
        for claim, waiter in list(self._waiting.items()):
            waiter.refusal = self._rules.find_refusal(waiter.buyer)
            if waiter.refusal:
                self._queue.leave(claim)
                self._waiting.pop(claim).decided.set()
        if not self._queue.started:
            self._recent_models.clear()
        for claim in self._queue.assign(self.total):
            self._recent_models.add(self._footprints[claim].model_id)
            self._waiting.pop(claim).decided.set()
        self._rules.on_change()
