"""Sends a quote again to those who have lately asked for it, when a model's load changes, or a
price that the owner's code sets."""

from collections.abc import Callable
from dataclasses import dataclass

import trio

from node.calls.products import Products
from node.machine.beat import read_trio_ms
from protocols.bounded import put_newest
from protocols.calls.messages import WATCH_MS, Quote

_SUBSCRIPTIONS_MAX = 256
_PAUSE_SECONDS = 0.02


@dataclass(slots=True)
class _Subscription:
    until_ms: int
    reported: int | None
    """The load or the price in the last quote."""


class LoadReports:
    """Reports changes to subscribed buyers. `send_quote` takes a buyer and a product's id."""

    def __init__(self, products: Products, send_quote: Callable[[bytes, bytes], object]) -> None:
        self._products = products
        self._send_quote = send_quote
        self._subscriptions: dict[tuple[bytes, bytes], _Subscription] = {}
        self._changed = trio.Event()
        products.watch_own_quotes(self.note_change)

    def subscribe(self, buyer: bytes, quote: Quote) -> None:
        """Note a buyer's request, which got `quote`."""
        if quote.load or self._products.note_request(quote.capability, buyer):
            own_quote = self._products.get_own_quote(quote.capability)
            reported = quote.load.others if quote.load else own_quote
            subscription = _Subscription(read_trio_ms() + WATCH_MS, reported)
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
        for (buyer, id_), subscription in list(self._subscriptions.items()):
            model = self._products.models.get(id_)
            is_gone = model is None and not self._products.has_pricer(id_)
            if is_gone or read_trio_ms() >= subscription.until_ms:
                del self._subscriptions[buyer, id_]
                continue
            current = (
                model.describe_load(buyer).others if model else self._products.get_own_quote(id_)
            )
            if current != subscription.reported:
                subscription.reported = current
                self._send_quote(buyer, id_)
