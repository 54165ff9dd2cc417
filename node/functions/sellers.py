"""Finds the sellers that take packs (batches of function calls) directly from this node, and
records how their results did in the Executor's checks.

`econode.Executor` runs some calls again at other sellers, and reports who passed and who was
outvoted. `native` is the id of the capability that runs Python functions. A seller's quote names
its rates; posted prices are those that it has published.
"""

from collections.abc import Sequence
from functools import partial
from statistics import median_low

import trio
from msgspec.structs import replace

from crdt.facts.resources import Needs
from crdt.reputation import PPM
from econode.exec.place import award
from econode.runtime.function_call import CAPABILITY
from econode.schemas.peers import UNLISTED
from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.listings.service import Listings
from node.calls.market import ABOVE_POSTED, FRESH_SECONDS, UNREACHED, CallMarket
from node.calls.prepayments import require_tabs
from node.calls.ratings.service import Ratings
from node.calls.service import CallService
from node.calls.wire import CallWire
from node.functions.schemas import FunctionSeller, FunctionSellers, SellersRequest
from node.grants.purse import ASKER
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from node.problem import Problem
from node.schemas.needs import read_needs
from node.schemas.peer_ids import read_peer_id
from node.services.readers import Readers
from node.services.trading import describe_trading
from node.tasks.forecasts.seller_records import SellerRecords
from protocols.calls.rates import MICRO, Rates
from protocols.calls.routing import CallExperience
from protocols.calls.timed import compute_functions_id
from protocols.ledger.eligibility import list_eligible

QUOTED_SELLERS_MAX, LISTED_MAX = 16, 256
"""The most sellers that are asked for quotes, and the most that are listed."""
RATE_FACTOR = 3
"""A seller's rate may be at most this multiple of the median of the sellers' posted prices per
second. Direct calls have no auction that would keep rates low.
"""
_QUOTES_SECONDS, _REQUOTE_SECONDS = 1.0, 1.0
"""The longest wait for the first quotes, and the pause before sellers that gave no quote are asked
again.
"""
_COVER_MS_MIN = 1_000
"""While the committee is not trading, a seller is used only if its tab pays for this run time."""


def rank_sellers(
    market: CallMarket, sellers: dict[bytes, FunctionSeller]
) -> tuple[FunctionSeller, ...]:
    """Sort and number the sellers, the best first. Those without slots or avoided come last."""
    now_ms = read_trio_ms()

    def sort_key(key: bytes) -> tuple[bool, bool, float, bytes]:
        seller = sellers[key]
        record = market.records.get(key) or CallExperience(key)
        demand = award.CommandDemand(cores=1)
        offer = award.AssessedBid(
            seller.rate,
            wait_s=demand.core_s * (record.estimate_finish_ppm(now_ms) - PPM) / PPM,
            reputation=record.score_ppm / PPM,
            loss=record.loss_ppm / PPM,
        )
        return not seller.slots, seller.avoided, award.compute_score(offer, demand), key

    ordered = sorted(sellers, key=sort_key)
    return tuple(replace(sellers[key], rank=rank) for rank, key in enumerate(ordered))


class FunctionSellerList:
    """Lists sellers of functions, and judges their quotes. Async methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._wire = node.services[CallWire]
        self._calls = node.services[CallService]
        self._records = node.services[SellerRecords]
        self._listings = node.services[Listings]
        self._ratings = node.services[Ratings]
        self._readers = node.services[Readers]
        self._rates_max: dict[bytes, int] = {}
        """By the id of a version of `native`: the highest acceptable price of a millisecond."""

    def resolve_capability(self, name: str) -> bytes:
        """Resolve a name to the id of a version of `native`, the capability that runs Python
        functions. Raises Problem."""
        if name.partition("@")[0] != CAPABILITY:
            detail = f"expected a version of {CAPABILITY}, got {name[:100]!r}"
            raise Problem("invalid-request", detail, where="capability")
        return self._listings.resolve_capability(name).id

    def get_market(self, native: bytes) -> CallMarket:
        by_price = partial(self._rank_by_price_and_set_cap, native)
        market = self._buyer.get_market(compute_functions_id(native), "functions", by_price)
        market.is_timed = True
        market.asked_max = QUOTED_SELLERS_MAX
        return market

    def _rank_by_price_and_set_cap(self, native: bytes) -> Sequence[bytes]:
        prices = self._listings.list_prices_per_second(native)
        second_prices = {
            x: price for x, price in prices.items() if price and self._readers.allows(x)
        }
        state = self._node.main.chain.state
        # Sellers that have stopped keep their listings, but must not set the usual price.
        active_prices = [
            second_prices[key]
            for key in second_prices
            if state.get_offer(key) or self._wire.can_reach(key)
        ]
        if second_prices:
            median_price = median_low(active_prices or second_prices.values())
            self._rates_max[native] = (RATE_FACTOR * median_price + 999) // 1_000  # rounded up
        return sorted(
            second_prices, key=lambda key: (not self._wire.can_reach(key), second_prices[key])
        )

    def judge(self, native: bytes, seller: bytes, rates: Rates) -> str:
        """Why a seller's quote is not acceptable; empty if it is."""
        if not self._readers.allows(seller):
            return UNLISTED
        posted = self._calls.read_rates(seller, native)
        if rates.per_call or (posted is not None and rates.per_input > posted.per_input):
            return ABOVE_POSTED
        if rates.per_output > self._rates_max.get(native, 0):
            return f"it asks more than {RATE_FACTOR} times the usual price of a second"
        return ""

    def count_slots(self, record: CallExperience, needs: Needs | None) -> int:
        """The number of packs with these needs that a seller runs at once."""
        if needs is None or not any(needs.amounts):
            return record.slots
        resources = self._listings.find_resources(record.seller)
        if resources is None:
            return record.slots
        pairs = zip(resources.amounts, needs.amounts, strict=True)
        return min(record.slots, *(available // needed for available, needed in pairs if needed))

    def _note_verdicts(self, request: SellersRequest) -> None:
        """Record the check results that a program reports.

        A program with an API token may be untrusted, so it can only have a seller checked more
        often. Only the owner's reports make the node trust or avoid a seller, or rate it publicly.
        """
        is_owner = ASKER.get() is None
        passed = {
            read_peer_id(peer, "passed"): count for peer, count in (request.passed or {}).items()
        }
        doubted = [read_peer_id(peer, "doubted") for peer in request.doubted]
        outvoted = [read_peer_id(peer, "outvoted") for peer in request.outvoted]
        is_seller = self._listings.is_seller
        records = self._records
        for seller in (key for key in passed if is_owner and is_seller(key)):
            records.note_passed(seller, passed[seller])
        for seller in (key for key in (*doubted, *outvoted) if is_seller(key)):
            if seller in outvoted and is_owner:
                records.note_outvoted(seller)
            else:
                records.note_doubted(seller)
        for seller in {key for key in outvoted if is_owner and is_seller(key)}:
            self._ratings.note_wrong(seller)

    async def describe(self, request: SellersRequest) -> FunctionSellers:
        """Record the request's check results, and list the sellers that meet its needs."""
        needs = read_needs(request.needs)
        main = self._node.main
        require_tabs(main, "calls can be paid")
        await self._buyer.refresh_market(is_known=bool(self._rates_max))
        amounts = (needs.cores, needs.memory_bytes) if needs else (0, 0)
        is_trading = describe_trading(main).works
        try:
            native = self.resolve_capability(request.capability)
        except Problem as problem:
            if problem.type != "unknown-capability":
                raise
            self._note_verdicts(request)
            return FunctionSellers((), *amounts, is_trading)
        market = self.get_market(native)
        await self._refresh_quotes(market)
        self._note_verdicts(request)  # not earlier: a request that fails is sent again
        self._buyer.scout.update_scores(market)
        prices = self._listings.list_prices_per_second(native)
        suitable = [seller for seller in prices if self._meets_needs(seller, needs or None)]
        suitable = [x for x in suitable if x not in self._node.avoided and self._readers.allows(x)]
        suitable.sort(key=lambda key: key not in market.invited)
        sellers = {
            key: self._describe_seller(native, market, key, prices[key], needs or None, is_trading)
            for key in suitable[:LISTED_MAX]
        }
        if is_trading:  # a seller without slots is listed only if it can take tasks
            bidders = list_eligible(main.chain.state.books, native, self._node.key.public, None)
            sellers = {
                key: seller for key, seller in sellers.items() if seller.slots or key in bidders
            }
        return FunctionSellers(rank_sellers(market, sellers), *amounts, is_trading)

    def _meets_needs(self, seller: bytes, needs: Needs | None) -> bool:
        if needs is None:
            return True
        resources = self._listings.find_resources(seller)
        return resources is not None and resources.meets(needs)

    async def _refresh_quotes(self, market: CallMarket) -> None:
        """Renew stale quotes in the background. If there are none yet, wait briefly for the
        first."""
        quoted = [seller for seller in market.invited if market.records[seller].rates]
        have_all_quoted = len(quoted) >= min(QUOTED_SELLERS_MAX, len(market.list_sellers()))
        age_max_s = FRESH_SECONDS if have_all_quoted else _REQUOTE_SECONDS
        if trio.current_time() - market.asked_at > age_max_s:
            self._buyer.finder.request_quotes(market)
        with trio.move_on_at(market.asked_at + _QUOTES_SECONDS):
            while market.is_deciding and not quoted:
                await market.lot.park()

    def _describe_seller(
        self,
        native: bytes,
        market: CallMarket,
        seller: bytes,
        price: int,
        needs: Needs | None,
        is_trading: bool,
    ) -> FunctionSeller:
        record = market.records.get(seller)
        obstacle = ""
        rates = record.rates if record else None
        if not price:
            obstacle = "it has flat prices"
        elif seller in self._node.lost_machines:
            obstacle = "it no longer counts as one of your machines"
        elif not self._buyer.scout.allows(seller):
            obstacle = "[calls] in config.toml rules it out"
        elif not self._wire.can_reach(seller):
            obstacle = UNREACHED
        elif record is None or rates is None or record.paused_until_ms > read_trio_ms():
            obstacle = (record and record.note) or "it has not quoted a price"
        elif not (obstacle := self.judge(native, seller, rates)) and not is_trading:
            tab = self._buyer.suppliers.get(seller).tab
            is_free = seller in self._node.own_machines and not rates.per_output
            cover_needed = max(1, rates.per_output * _COVER_MS_MIN)
            if not is_free and tab.unspent_micro + tab.credit < cover_needed:
                obstacle = "its tab has no cover left, and it does not work on account now"
        slots = self.count_slots(record, needs) if record and not obstacle else 0
        if rates and needs:
            rates = rates.scale_to_cores(needs.cores)
        rate = rates.per_output * 1_000 / MICRO if rates else price / MICRO
        return FunctionSeller(
            compute_peer_id(seller),
            slots,
            rate,
            obstacle,
            *self._records.read(seller),
            keeps_runs=bool(record and record.quote and record.quote.keeps_runs),
            bytes_per_s=self._node.transport.estimate_speed(seller),
        )
