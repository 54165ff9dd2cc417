"""Sends a model's quote again to those who have lately asked for it, when its load changes."""

from collections.abc import Callable
from dataclasses import dataclass

import trio

from node.features.calls.calls.wares import Wares
from node.machine.beat import read_trio_ms
from protocols.bounded import put_newest
from protocols.calls.messages import WATCH_MS, Quote

_SUBSCRIPTIONS_MAX = 256
_PAUSE_SECONDS = 0.02


@dataclass(slots=True)
class _Subscription:
    until_ms: int
    reported_load: int


class LoadReports:
    """Reports load changes to subscribed buyers. `send_quote` takes a buyer and a model's id."""

    def __init__(self, wares: Wares, send_quote: Callable[[bytes, bytes], object]) -> None:
        self._wares = wares
        self._send_quote = send_quote
        self._subscriptions: dict[tuple[bytes, bytes], _Subscription] = {}
        self._changed = trio.Event()

    def subscribe(self, buyer: bytes, quote: Quote) -> None:
        if quote.load:
            subscription = _Subscription(read_trio_ms() + WATCH_MS, quote.load.others)
            put_newest(
                self._subscriptions, (buyer, quote.capability), subscription, _SUBSCRIPTIONS_MAX
            )

    def note_change(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            self._report()
            await trio.sleep(_PAUSE_SECONDS)

    def _report(self) -> None:
        for (buyer, model_id), subscription in list(self._subscriptions.items()):
            model = self._wares.models.get(model_id)
            if model is None or read_trio_ms() >= subscription.until_ms:
                del self._subscriptions[buyer, model_id]
            elif (others := model.describe_load(buyer).others) != subscription.reported_load:
                subscription.reported_load = others
                self._send_quote(buyer, model_id)
