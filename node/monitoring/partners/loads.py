"""Learns how busy the partners' machines are, by asking for a quote when somebody wants to know."""

from dataclasses import dataclass, field

import trio

from node.calls.roles import QuoteListener
from node.calls.wire import CallWire
from node.place import NodeContext
from protocols.calls.messages import Ask, Quote

_FRESH_SECONDS = 2.0
"""A seller is asked at most once in this time, however many programs read its load."""
_WAIT_SECONDS = 1.0
_VALID_SECONDS = 15.0
"""A reply that a slow line has delayed still serves the next reader."""


@dataclass(slots=True)
class _Inquiry:
    product: bytes
    asked_at: float = float("-inf")
    answered: trio.Event = field(default_factory=trio.Event)
    quote: Quote | None = None
    quoted_at: float = float("-inf")


class Loads(QuoteListener):
    """Asks only connected sellers, and opens no connection."""

    def __init__(self, node: NodeContext) -> None:
        self._wire = node.services[CallWire]
        self._inquiries: dict[bytes, _Inquiry] = {}

    async def fetch_quotes(self, products: dict[bytes, bytes]) -> dict[bytes, Quote]:
        """Given a product's id for each seller, return the quotes of those that reply in time."""
        self.ask(products)
        return await self.await_quotes()

    def ask(self, products: dict[bytes, bytes]) -> None:
        self._inquiries = {
            seller: self._ask(seller, product)
            for seller, product in products.items()
            if self._wire.can_reach(seller)
        }

    async def await_quotes(self) -> dict[bytes, Quote]:
        inquiries = self._inquiries
        for inquiry in inquiries.values():
            with trio.move_on_at(inquiry.asked_at + _WAIT_SECONDS):
                await inquiry.answered.wait()
        oldest = trio.current_time() - _VALID_SECONDS
        return {
            seller: inquiry.quote
            for seller, inquiry in inquiries.items()
            if inquiry.quote and inquiry.quoted_at > oldest
        }

    def _ask(self, seller: bytes, product: bytes) -> _Inquiry:
        inquiry = self._inquiries.get(seller)
        if inquiry is None or inquiry.product != product:
            inquiry = _Inquiry(product)
        if trio.current_time() >= inquiry.asked_at + _FRESH_SECONDS:
            inquiry.asked_at = trio.current_time()
            inquiry.answered = trio.Event()
            self._wire.send(seller, Ask(product))
        return inquiry

    def note_quote(self, seller: bytes, quote: Quote) -> None:
        inquiry = self._inquiries.get(seller)
        if inquiry and inquiry.product == quote.capability:
            inquiry.quote = quote
            inquiry.quoted_at = trio.current_time()
            inquiry.answered.set()


class CommandQuotes(Loads):
    """Asks about commands. It is a class of its own, since services are found by their class."""
