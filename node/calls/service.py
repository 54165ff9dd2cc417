"""Makes direct calls for the local API, and describes this node's tabs.

A direct call runs a capability (a named type of work) at one seller, without an auction or a check.
It is paid from a tab, the buyer's payment channel with that seller.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache, partial
from hashlib import sha256
from typing import NamedTuple

import trio

from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.agents.ranking.book import RatingBook
from node.calls import schemas
from node.calls.buyer import Buyer
from node.calls.listings.service import Listings
from node.calls.market import ABOVE_POSTED, CallMarket
from node.calls.orders import CallOrder, CallReceipt, Deliver
from node.calls.outlook import Outlook
from node.calls.products import takes_calls
from node.calls.ranking import CallRanking, CallWishes
from node.calls.seller import CallSeller
from node.calls.totals import Totals
from node.calls.wire import CallWire
from node.place import NodeContext
from node.problem import Problem
from node.services.agreed_prices import name_capability
from node.tasks.capability_names import ChosenCapability, name_group
from protocols.agents.price_list import PRICES, decode_prices, make_rates
from protocols.agents.ranking.choice import OrderDemand
from protocols.bounded import put_newest
from protocols.calls.rates import MICRO, Rates
from protocols.calls.tabs import PURPOSE, TabTerms
from protocols.ledger.cells.rules import make_prepaid_cell_name

NAMES_MAX, NAME_SECONDS = 256, 2.0
"""The size and lifetime of the cache of resolved capability names. Resolving reads every offer."""
RESULTS_MAX, RESULT_BYTES_MAX = 4_096, 128 << 20
"""The most results that are kept for repeated requests, and their greatest total size."""
_decode_prices = lru_cache(NAMES_MAX)(decode_prices)


class CallOutcome(NamedTuple):
    """A successful call, with the `id` by which it is rated, and the reason for its seller."""

    id: str
    receipt: CallReceipt
    why: str
    warning: str


class CallService:
    """Resolves capability names, makes calls and caches their results. The methods raise
    Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._seller = node.services[CallSeller]
        self._totals = node.services[Totals]
        self._listings = node.services[Listings]
        self._ratings = node.services[RatingBook]
        self._names: dict[str, tuple[float, ChosenCapability]] = {}
        self._results: dict[str, tuple[bytes, CallOutcome]] = {}
        self._result_bytes = 0

    async def call(
        self, name: str, data: bytes, wishes: CallWishes, deliver: Deliver | None = None
    ) -> CallOutcome:
        await self._buyer.refresh_market(is_known=name in self._names)
        capability = self._resolve_capability(name)
        # Where several ids compete, the market must outlast any of them.
        key = sha256(capability.group.encode()).digest() if capability.rivals else capability.id
        sellers = partial(self._list_sellers, key, capability)
        judge = partial(self._find_rate_refusal, self._buyer.get_market(key, name, sellers))
        ranking = CallRanking(self._ratings, capability.name, wishes)
        order = CallOrder(key, name, sellers, data, judge=judge, ranking=ranking)
        order.work = name_capability(capability.name)
        receipt = await self._buyer.call(order, deliver)
        ranking.note_delivered(receipt.seller, receipt.paid.price)
        return CallOutcome(wishes.id, receipt, ranking.why, ranking.warning)

    def cache_result(self, key: str, request: bytes, outcome: CallOutcome) -> None:
        """Cache a call's result under its idempotency `key`, for repeats. `request` is the
        request's digest, with which a repeat must agree.
        """
        receipt = replace(outcome.receipt, pieces=[b"".join(outcome.receipt.pieces)])
        self._results[key] = (request, outcome._replace(receipt=receipt))
        self._result_bytes += sum(map(len, receipt.pieces))
        while len(self._results) > RESULTS_MAX or self._result_bytes > RESULT_BYTES_MAX:
            _, oldest = self._results.pop(next(iter(self._results)))
            self._result_bytes -= len(oldest.receipt.pieces[0])

    def get_cached_result(self, key: str) -> tuple[bytes, CallOutcome] | None:
        return self._results.get(key)

    def _resolve_capability(self, name: str) -> ChosenCapability:
        expires_at, capability = self._names.get(name, (0.0, None))
        if capability is None or trio.current_time() > expires_at:
            capability = self._listings.resolve_capability(name)
            put_newest(
                self._names, name, (trio.current_time() + NAME_SECONDS, capability), NAMES_MAX
            )
        if capability.takes_files:
            detail = f"{name} works on files, which only a task can name"
            raise Problem("needs-task", detail, remedy=f"use: econode run {name}", status=409)
        return capability

    def _list_sellers(self, key: bytes, capability: ChosenCapability) -> list[bytes]:
        """The sellers in the market `key`, the cheapest first. Those that may have stopped, or are
        known for wrong answers, are last."""
        prices, ids = {}, {}
        group = capability.group if capability.rivals else None
        for seller, offered in self._listings.list_offers().items():
            for offer in offered:
                is_same = (offer.id, offer.verification) == (capability.id, capability.verification)
                if (is_same or name_group(offer) == group) and takes_calls(offer):
                    ids[seller] = offer.id
                    posted = self.read_rates(seller, offer.id)
                    prices[seller] = float("inf") if posted is None else posted.per_call
        if market := self._buyer.markets.get(key):
            market.ids = ids
        is_bad = partial(
            self._ratings.rank(capability.name).is_bad, rivals=ids, demand=OrderDemand()
        )
        return sorted(prices, key=lambda x: (not self._seems_present(x), is_bad(x), prices[x]))

    def _seems_present(self, seller: bytes) -> bool:
        has_offer = bool(self._node.main.chain.state.get_offer(seller))
        return has_offer or self._node.services[CallWire].can_reach(seller)

    def read_rates(self, seller: bytes, capability: bytes) -> Rates | None:
        """The rates in a seller's price list; None if it has posted none for the capability."""
        price_list = self._node.logs.directory.get_data(seller, *PRICES)
        try:
            if price_list:
                return make_rates(_decode_prices(price_list.value)[capability])
            return None
        except InvalidBytes, KeyError:
            return None

    def _find_rate_refusal(self, market: CallMarket, seller: bytes, rates: Rates) -> str:
        posted = self.read_rates(seller, market.get_id(seller))
        return "" if posted is None or rates.is_within(posted) else ABOVE_POSTED

    def describe(self) -> schemas.Tabs:
        return schemas.Tabs(
            tabs=tuple(self._describe_tab(*tab) for tab in self._totals.list_open()),
            sellers=tuple(self._list_known_sellers()),
            spent=self._buyer.spent / MICRO,
            earned=self._seller.billing.earned / MICRO,
            prepaid=self._node.services[Outlook].describe(),
        )

    def _describe_tab(self, terms: TabTerms, statement: bytes) -> schemas.OpenTab:
        is_buyer = terms.buyer == self._node.key.public
        total = terms.read(statement)
        supplier = self._buyer.suppliers.all.get(terms.seller)
        cover = self._totals.read_cover(terms.buyer, terms.seller)
        escrow = self._node.main.chain.state.books.tabs.get(terms.buyer, terms.seller)
        return schemas.OpenTab(
            role="buyer" if is_buyer else "seller",
            peer=compute_peer_id(terms.seller if is_buyer else terms.buyer),
            cover=cover.credits,
            calls=total.calls,
            total=total.amount / MICRO,
            under_way=len(supplier.exchanges)
            if supplier
            else self._seller.count_under_way(terms.buyer),
            cell="" if escrow else make_prepaid_cell_name(terms.seller, PURPOSE),
            paid=escrow.paid if escrow else cover.credits,
            ends_ms=cover.ends_ms,
        )

    def _list_known_sellers(self) -> Iterator[schemas.KnownSeller]:
        for market in self._buyer.markets.values():
            for record in (market.records[seller] for seller in market.invited):
                first_byte_us = record.first_byte_us
                rates = None if record.rates is None else _describe_rates(market, record.rates)
                yield schemas.KnownSeller(
                    name=market.name,
                    peer=compute_peer_id(record.seller),
                    rates=rates,
                    first_byte_ms=first_byte_us / 1000 if first_byte_us else first_byte_us,
                    failures=record.failures,
                    note=record.note,
                    price=rates.describe() if rates else "",
                )


def _describe_rates(market: CallMarket, rates: Rates) -> schemas.CallRates:
    hourly = 3_600_000 * rates.per_output / MICRO if market.is_timed else None
    return schemas.CallRates(rates.per_call / MICRO, rates.per_input, rates.per_output, hourly)
