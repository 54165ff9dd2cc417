"""Asks the sellers of a capability or a model whether they take calls now, and at which rates.

A call is a request that goes straight to a seller, without an auction. A capability is a type of
work. A seller's answer is its quote. `CallMarket` holds the quotes for one capability or model, and
`QuoteCollector` chooses whom to ask ("invites" them) and collects the answers.
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import trio

from econode.text.json_text import can_be_seen
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.calls.roles import Rater
from node.calls.wire import CallWire
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.direct_sellers import may_sell_directly
from protocols.calls.messages import Ask, Quote
from protocols.calls.routing import CallExperience

ASKED_MAX = 8
"""The most sellers that are asked for a quote at once."""
RECORDS_MAX = 256
"""The most sellers that are remembered for one capability or model."""
FRESH_SECONDS = 10.0
"""If the quotes are older than this, a call has them renewed, but does not wait for the new
ones."""
QUOTE_SECONDS = 5.0
"""The longest wait for quotes."""
RIVALS_SECONDS = 0.15
"""How long calls wait for better quotes after the first one."""
_POLL_SECONDS = 0.01
_RANDOM_INVITES = 2
ABOVE_POSTED = "it asks for more than the prices that it has posted"
UNREACHED = "it cannot be reached, or takes no calls"


@dataclass(slots=True, eq=False)
class CallMarket:
    """The sellers of one capability or model, as this buyer knows them."""

    capability: bytes
    name: str
    list_sellers: Callable[[], Sequence[bytes]]
    """Lists the sellers that offer it now, the cheapest first."""
    ids: dict[bytes, bytes] = field(default_factory=dict)
    """By seller, the id of its offer where that is not `capability`. Offers of one name and version
    compete although their descriptions, and so their ids, differ."""
    asked_max: int = ASKED_MAX
    is_timed: bool = False
    """Whether its calls are paid by run time."""
    records: dict[bytes, CallExperience] = field(default_factory=dict)
    invited: list[bytes] = field(default_factory=list)
    waiting: set[bytes] = field(default_factory=set)
    """The sellers that were asked for a quote and have not answered."""
    asked_at: float = float("-inf")
    used: float = 0.0
    is_asking: bool = False
    is_deciding: bool = False
    """Whether quotes are still outstanding that a new call should wait for before it chooses a
    seller.
    """
    lot: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)
    """The calls that wait for a quote, a prepayment, or a seller's free capacity."""

    def get_id(self, seller: bytes) -> bytes:
        return self.ids.get(seller, self.capability)

    def take(self, seller: bytes, quote: Quote) -> None:
        if seller in self.invited:
            self.waiting.discard(seller)
            record = self.records[seller]
            record.note_quote(quote, read_trio_ms())
            if quote.rates is None:
                record.note = replace_unprintable(quote.detail)
            elif record.rates != quote.rates and not record.failures:
                record.note = ""
            record.rates = quote.rates
            record.window = quote.window
            record.slots = quote.slots or 1
            record.context = quote.context or 0
            if quote.load and not self.is_deciding:
                self.lot.unpark_all()

    def explain(self) -> str:
        """Why each invited seller cannot take a call."""
        notes = ((seller, self.records[seller].note) for seller in self.invited)
        return "; ".join(f"{compute_peer_id(seller)}: {note}" for seller, note in notes if note)


def replace_unprintable(text: str) -> str:
    """Replace unprintable characters in a seller's text, so that a terminal or log can show it."""
    return "".join(c if can_be_seen(c) else " " for c in text).strip()


class QuoteCollector:
    """Asks sellers for their quotes. It asks only those that the owner's settings allow."""

    def __init__(self, node: NodeContext, wire: CallWire, dial: Callable[[], None]) -> None:
        self._node = node
        self._wire = wire
        self._dial = dial
        settings = node.config.calls
        self._allowlist = _parse_peer_ids(settings.sellers, "sellers")
        self._avoided = _parse_peer_ids(settings.avoid)
        self._raters = node.services.list_of(Rater)

    def note_outcome(self, seller: bytes, is_delivered: bool, price: int) -> None:
        """Count a direct call towards its seller's reputation. `price` is in millionths."""
        for rater in self._raters:
            rater.note_outcome(seller, is_delivered, price)

    def select_sellers(self, market: CallMarket) -> None:
        """Choose the sellers to ask: the owner's machines, those in use, the cheapest, and some at
        random, so that a few cheap offers that never answer cannot hide all others."""
        now_ms = read_trio_ms()
        records = market.records
        limit = market.asked_max
        offering = [seller for seller in market.list_sellers() if self.allows(seller)]
        eligible = [
            seller
            for seller in offering
            if seller not in records or not records[seller].is_barred(now_ms)
        ]
        in_use = [
            seller
            for seller in eligible
            if seller in records and records[seller].rates and records[seller].first_byte_us
        ]
        own = [
            seller
            for seller in eligible
            if seller in self._node.own_machines and self._wire.can_reach(seller)
        ]
        limit += len(own)
        by_preference = list(dict.fromkeys([*own, *in_use[: limit // 2], *eligible]))
        chosen = by_preference[: limit - _RANDOM_INVITES]
        others = [seller for seller in eligible if seller not in chosen]
        chosen += random.sample(others, min(len(others), limit - len(chosen)))
        barred = [seller for seller in offering if seller not in eligible][:limit]
        for seller, record in list(records.items()):
            if seller not in chosen:
                record.rates = None
                is_idle = not record.under_way and seller not in barred
                if len(records) >= RECORDS_MAX and is_idle:
                    del records[seller]
        for seller in chosen:
            records.setdefault(seller, CallExperience(seller))
        market.invited = [*chosen, *barred]
        self.update_scores(market)
        market.waiting = set(chosen)
        market.asked_at = trio.current_time()
        market.is_asking = market.is_deciding = True
        self._dial()

    def update_scores(self, market: CallMarket) -> None:
        """Renew the reputation in the records. Call this before a choice: quotes can be older
        than a report of wrong work."""
        for rater in self._raters:
            for seller in market.invited:
                verdict = rater.read_verdict(seller)
                market.records[seller].score_ppm = verdict.masses.score_ppm()
                market.records[seller].loss_ppm = verdict.loss_ppm
                market.records[seller].witnesses_ppm = verdict.witnesses_ppm

    def allows(self, seller: bytes) -> bool:
        """Whether the seller is another node that may sell, and that the settings allow."""
        is_avoided = seller in self._avoided or seller in self._node.avoided
        if is_avoided or (self._allowlist and seller not in self._allowlist):
            return False
        return seller != self._node.key.public and may_sell_directly(self._node.main, seller)

    async def collect_quotes(self, market: CallMarket) -> None:
        """Ask the invited sellers as they become reachable, until all answer or time is up."""
        unasked = set(market.waiting)
        first_quote_at = None
        try:
            with trio.move_on_after(QUOTE_SECONDS):
                while market.waiting:
                    for seller in [seller for seller in unasked if self._wire.can_reach(seller)]:
                        unasked.remove(seller)
                        self._wire.send(seller, Ask(market.get_id(seller)))
                    await trio.sleep(_POLL_SECONDS if market.is_deciding else RIVALS_SECONDS)
                    answered = (seller for seller in market.invited if seller not in market.waiting)
                    if first_quote_at is None and any(
                        market.records[seller].rates for seller in answered
                    ):
                        first_quote_at = trio.current_time()
                    if (
                        first_quote_at is not None
                        and trio.current_time() - first_quote_at > RIVALS_SECONDS
                    ):
                        market.is_deciding = False
                        market.lot.unpark_all()
            for seller in market.waiting:
                market.records[seller].rates = None
                market.records[seller].note = UNREACHED
        finally:
            market.is_asking = market.is_deciding = False
            market.lot.unpark_all()


def _parse_peer_ids(names: Sequence[str], key: str = "avoid") -> frozenset[bytes]:
    try:
        return frozenset(map(parse_peer_id, names))
    except InvalidKey as error:
        where = f"config.toml, [calls] {key}"
        remedy = "give whole PeerIds, as `econode id` does"
        raise Problem("invalid-config", str(error), where=where, remedy=remedy) from None
