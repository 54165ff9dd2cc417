"""Finds out for `econode status` which direct calls work now, with whom, and for how long."""

from collections.abc import Iterator

from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.debts import Debts
from node.calls.listings.service import Listings
from node.calls.reserves import Reserves
from node.calls.seller import CallSeller
from node.calls.totals import Totals
from node.calls.wire import CallWire
from node.machine.beat import await_beat
from node.place import NodeContext
from node.schemas.status import Prepaid, RunsAt, SellerOutlook
from protocols.calls.messages import ANY_PRODUCT
from protocols.calls.rates import MICRO, Rates, round_up
from protocols.calls.routing import CallExperience

_ASK_SECONDS = 2.0


class Outlook:
    """Asks the sellers themselves while the committee is unreachable."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._debts = node.services[Debts]
        self._wire = node.services[CallWire]

    async def run(self) -> None:
        while True:
            await await_beat(_ASK_SECONDS)
            if not self._debts.is_committee_unreachable:
                self._buyer.markets.pop(ANY_PRODUCT, None)
            elif self._buyer.suppliers.nursery is not None:
                market = self._buyer.get_market(ANY_PRODUCT, "any work", self._list_sellers)
                self._buyer.finder.request_quotes(market)

    def _list_sellers(self) -> list[bytes]:
        known = [terms.seller for terms, _ in self._node.services[Totals].list_open()]
        known += [seller for market in self._buyer.markets.values() for seller in market.invited]
        known += [
            seller
            for seller, offers in self._node.services[Listings].list_offers().items()
            if offers
        ]
        return sorted(dict.fromkeys(known), key=lambda seller: not self._wire.can_reach(seller))

    def describe(self) -> Prepaid:
        me = self._node.key.public
        unsettled = self._debts.list_unsettled()
        prepaid = replace(
            self._node.services[Reserves].describe(),
            runs=tuple(self._list_runs()),
            selling=sum(
                run.work is not None for run in self._node.services[CallSeller].list_runs()
            ),
            owes=sum(round_up(account.owed) for account in unsettled if account.buyer == me),
            is_owed=sum(round_up(account.owed) for account in unsettled if account.seller == me),
        )
        if not prepaid.committee_unreachable:
            return prepaid
        market = self._buyer.markets.get(ANY_PRODUCT)
        records = [market.records[seller] for seller in market.invited] if market else []
        return replace(prepaid, outlook=tuple(map(self._describe_seller, records)))

    def _list_runs(self) -> Iterator[RunsAt]:
        for seller, supplier in self._buyer.suppliers.all.items():
            runs = [
                exchange
                for exchange in supplier.exchanges.values()
                if exchange.run and exchange.cancelled_at is None
            ]
            if runs:
                frozen = sum(exchange.frozen is not None for exchange in runs)
                finished = sum(exchange.run.has_ended for exchange in runs if exchange.run)
                yield RunsAt(
                    compute_peer_id(seller),
                    len(runs) - finished,
                    frozen,
                    finished,
                    supplier.is_ready,
                )

    def _describe_seller(self, record: CallExperience) -> SellerOutlook:
        tab = self._buyer.suppliers.get(record.seller).tab
        is_expired = self._node.services[Totals].is_expired(tab.terms.buyer, record.seller)
        prepaid = 0 if is_expired else max(0, tab.unspent_micro)
        slots = (record.quote and record.quote.slots) or 0
        seconds = None
        if slots and record.rates and record.rates.per_output:
            seconds = (prepaid + tab.credit) // (1_000 * slots * record.rates.per_output)
        obstacle = self._find_obstacle(record)
        if not (obstacle or prepaid + tab.credit or record.seller in self._node.own_machines):
            obstacle = "nothing is prepaid there, and it does not work on account for this node"
        peer = compute_peer_id(record.seller)
        is_free = record.rates == Rates(0, 0, 0)
        return SellerOutlook(
            peer, prepaid // MICRO, tab.credit // MICRO, slots, seconds, obstacle, is_free
        )

    def _find_obstacle(self, record: CallExperience) -> str:
        if not self._wire.can_reach(record.seller):
            return "it is not connected"
        if record.quote is None:
            return "it has not answered yet"
        if record.rates:
            return ""
        return record.note or "it sells nothing now"
