"""Asks the sellers that share their machines for quotes on commands."""

import re
from statistics import median_low
from typing import Literal, NamedTuple

import trio
from msgspec.structs import replace

from crdt.reputation import PPM
from econode.exec.formats.messages import PRODUCT
from econode.exec.formats.revisions import TOO_OLD
from econode.runtime.function_call import CAPABILITY
from econode.schemas.commands import CommandBid, CommandBids
from econode.text.peer_names import format_peer_name
from identity.keys import compute_peer_id, parse_peer_id
from node.calls.buyer import Buyer
from node.calls.listings.service import Listings
from node.calls.market import ABOVE_POSTED, UNREACHED, CallMarket
from node.calls.prepayments import require_tabs
from node.calls.wire import CallWire
from node.exec.buyer.experience import Experience
from node.functions.sellers import QUOTED_SELLERS_MAX, RATE_FACTOR
from node.home import known_names
from node.home.names import find_peer_by_name, read_names
from node.machine.beat import read_trio_ms
from node.membership.names.service import Naming
from node.place import NodeContext
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from node.services.agreed_prices import COMMANDS, AgreedPrices, price_time
from node.services.avoided import AVOIDED, suggest_unavoiding
from node.services.readers import Readers
from protocols.bounded import put_newest
from protocols.calls.messages import Ask
from protocols.calls.rates import MICRO
from protocols.calls.routing import CallExperience
from protocols.exec.bidding import find_wait_s

_TOO_OLD = f"it {TOO_OLD}; its owner can upgrade"
_POLL_SECONDS = 0.005
_REPLY_SECONDS = 2.0
_RECONNECT_SECONDS = 20.0
_RETRY_SECONDS = 0.2
_UNQUEUED_WORK_SECONDS = 60
"""A bid leaves out functions and tasks, which mostly end within this time."""
_AVOIDED_WAIT_SECONDS = 365 * 86_400
"""Stands for never, so that a command which still waits at an avoided seller moves elsewhere."""
REMEMBERED_MAX = 64


class BidRequest(NamedTuple):
    """The command for which bids are asked."""

    cores: int = 1
    is_urgent: bool = False
    name: str = ""
    folder: str = ""


class Bids:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._wire = node.services[CallWire]
        self._prices = node.services[AgreedPrices]
        self._only_seller: bytes | None = None
        self._latest: dict[str, CommandBids] = {}
        """By the name of a job: the bids that were collected last for it."""

    def get_market(self) -> CallMarket:
        market = self._buyer.get_market(PRODUCT, "commands", self._list_sellers)
        market.is_timed = True
        market.asked_max = QUOTED_SELLERS_MAX
        return market

    def _read_prices(self) -> dict[bytes, int]:
        """Each seller's posted price of a second. Commands cost what functions do."""
        offers = self._node.services[Listings].list_offers()
        return {
            seller: capability.second_price
            for seller, offered in offers.items()
            for capability in offered
            if capability.name == CAPABILITY and capability.second_price
        }

    def _list_sellers(self) -> list[bytes]:
        prices = self._read_prices()
        readers = self._node.services[Readers]
        return sorted(
            prices,
            key=lambda seller: (
                seller != self._only_seller,
                not self._wire.can_reach(seller),
                not readers.allows(seller),
                prices[seller],
            ),
        )

    def list_sellers(self) -> list[bytes]:
        """The sellers that this node would ask."""
        return list(filter(self._buyer.scout.allows, self._list_sellers()))[:QUOTED_SELLERS_MAX]

    def _list_avoided(self) -> list[bytes]:
        """The sellers that this node would ask if its owner did not avoid them."""
        return sorted(self._node.avoided.intersection(self._read_prices()))[:QUOTED_SELLERS_MAX]

    def recall(self, name: str) -> CommandBids | None:
        """The latest bids for a job with this name. Those for jobs that move have no name."""
        return self._latest.get(name)

    def _remember(self, wish: BidRequest | None, bids: CommandBids) -> CommandBids:
        put_newest(self._latest, wish.name if wish else "", bids, REMEMBERED_MAX)
        return bids

    async def collect(
        self, only_seller: bytes | None = None, wish: BidRequest | None = None
    ) -> CommandBids:
        """Get the bids of all sellers, or only of the one given. Raises Problem."""
        require_tabs(self._node.main, "commands can be paid")
        await self._buyer.refresh_market(is_known=PRODUCT in self._buyer.markets)
        self._only_seller = only_seller
        connected = set(filter(self._wire.can_reach, self._list_sellers()))
        deadline = trio.current_time() + _RECONNECT_SECONDS
        while True:
            result = await self._ask_once(only_seller, wish or BidRequest())
            # After a network change or a suspend, only a request reveals a dead connection.
            has_lost_connection = any(
                bid.obstacle == UNREACHED and parse_peer_id(bid.peer) in connected
                for bid in result.bids
            )
            has_bid = any(not bid.obstacle for bid in result.bids)
            if has_bid or not has_lost_connection or trio.current_time() >= deadline:
                return self._remember(wish, result)
            await trio.sleep(_RETRY_SECONDS)

    async def collect_named(self, on: str, wish: BidRequest) -> CommandBids:
        """Get the bids of the sellers that `on` names, with commas between. Raises Problem."""
        await self._buyer.refresh_market(is_known=PRODUCT in self._buyer.markets)
        named = {}
        problems = []
        for name in on.split(","):
            try:
                named[self._find_unavoided_seller(name.strip())] = name
            except Problem as problem:  # such as one that has never shared; another may do
                problems.append(problem)
        if not named:
            raise problems[0]
        first, name = next(iter(named.items()))
        result = await self.collect(read_peer_id(first, "on") if len(named) == 1 else None, wish)
        if bids := tuple(bid for bid in result.bids if bid.peer in named):
            notes = tuple(problem.detail for problem in problems)
            return self._remember(wish, replace(result, bids=bids, on=on, notes=notes))
        detail = f"expected one sharing partner named {on!r}, found 0"
        remedy = "see `econode status`"
        if known_names.find_known(self._node.home.path, name) == first:
            detail = f"{name!r} has meant {first} since its first use, which does not share now"
            remedy += "; if its owner has a new key: econode name set NAME PEERID"
        raise Problem("no-seller", detail, remedy=remedy, status=409)

    def _find_unavoided_seller(self, name: str) -> str:
        peer = self._find_seller(name)
        if (seller := read_peer_id(peer, "on")) in self._node.avoided:
            detail = f"{name!r} gets no work: {AVOIDED}"
            raise Problem("no-seller", detail, remedy=suggest_unavoiding([seller]), status=409)
        return peer

    def _find_seller(self, name: str) -> str:
        home = self._node.home.path
        nicknamed = find_peer_by_name(read_names(home), name)
        # This node's own name means a partner with the same host name.
        if nicknamed and nicknamed != compute_peer_id(self._node.key.public):
            return nicknamed
        shown = self._node.services[Naming].list_shown()
        sellers = list(map(compute_peer_id, self.list_sellers()))
        known = [*sellers, *map(compute_peer_id, self._list_avoided())]
        claims = {peer: shown.get(peer, "").removeprefix("~") for peer in known}
        if peer := known_names.resolve_recipient(home, name, lambda: claims):
            return peer
        listed = ", ".join(format_peer_name(peer, shown.get(peer)) for peer in sellers)
        detail = f"expected one sharing partner named {name!r}, found 0"
        remedy = f"name one of these: {listed or 'none'}"
        raise Problem("no-seller", detail, remedy=remedy, status=409)

    async def _ask_once(self, only_seller: bytes | None, wish: BidRequest) -> CommandBids:
        market = self.get_market()
        if market.is_asking:  # an earlier round still waits for absent sellers
            for seller in filter(self._wire.can_reach, market.invited):
                market.waiting.add(seller)
                self._wire.send(seller, Ask(PRODUCT))
        self._buyer.finder.request_quotes(market)
        began = trio.current_time()
        while market.is_asking and self._should_keep_waiting(
            market, only_seller, trio.current_time() - began
        ):
            await trio.sleep(_POLL_SECONDS)
        self._buyer.scout.update_scores(market)
        names = self._node.services[Naming].list_shown()
        sellers = dict.fromkeys([*market.invited, *self._list_avoided()])
        asked = (seller for seller in sellers if only_seller in (None, seller))
        experience = self._node.services[Experience]
        speeds = experience.learn_speeds()
        demand = experience.estimate_demand(wish.name, wish.folder, speeds)
        records = (market.records.get(seller) or CallExperience(seller) for seller in asked)
        bids = (self._make_bid(record, names, speeds, wish) for record in records)
        return CommandBids(tuple(bids), demand.core_s, demand.cores)

    def _should_keep_waiting(
        self, market: CallMarket, only_seller: bytes | None, waited_s: float
    ) -> bool:
        if only_seller is not None:
            return only_seller in market.waiting
        expects_reply = waited_s < _REPLY_SECONDS and any(map(self._wire.can_reach, market.waiting))
        return bool(market.waiting) and (market.is_deciding or expects_reply)

    def find_obstacle(self, record: CallExperience) -> str:
        """The reason why no command can be bought from this seller; empty if there is none."""
        quote = record.quote
        rates = record.rates
        if record.seller in self._node.avoided:
            return f"{AVOIDED}, until `econode peers --unavoid {compute_peer_id(record.seller)}`"
        if quote is None or not self._wire.can_reach(record.seller):
            return UNREACHED
        if not quote.keeps_runs:
            return _TOO_OLD
        if rates is None or record.is_barred(read_trio_ms()):
            return record.note or "it has not quoted a price"
        if rates.per_call or rates.per_input:
            return ABOVE_POSTED
        if not quote.bid:
            return _TOO_OLD
        if quote.bid.rate > self.compute_rate_max():
            return f"it asks more than {RATE_FACTOR} times the usual price of a second"
        return ""

    def compute_rate_max(self) -> int:
        prices, readers = self._read_prices(), self._node.services[Readers]
        # A cheap stranger, who gets no work, must not make a partner's price count as too high.
        listed = [price for seller, price in prices.items() if readers.allows(seller)]
        median_price = max(median_low(each or [0]) for each in (listed, prices.values()))
        return (RATE_FACTOR * median_price + 999) // 1_000  # per millisecond, rounded up

    def _make_bid(
        self,
        record: CallExperience,
        names: dict[str, str],
        speeds: dict[str, float],
        wish: BidRequest,
    ) -> CommandBid:
        peer = compute_peer_id(record.seller)
        obstacle = self.find_obstacle(record)
        if record.seller in self._node.avoided:
            return CommandBid(peer, names.get(peer), obstacle, wait_s=_AVOIDED_WAIT_SECONDS)
        quote = record.quote
        if obstacle or not (quote and quote.bid and quote.capacity):
            return CommandBid(peer, names.get(peer), obstacle or "it has not stated its cores")
        resources = self._node.services[Listings].find_resources(record.seller)
        free_cores = min(record.slots, quote.capacity.free_slots)
        rate = quote.bid.rate
        wait_s = find_wait_s(quote.bid, wish.cores, wish.is_urgent)
        if not wait_s and free_cores < wish.cores:
            wait_s = _UNQUEUED_WORK_SECONDS
        return CommandBid(
            peer,
            names.get(peer),
            obstacle="",
            cores=record.slots,
            free_cores=free_cores,
            memory_bytes=resources.memory_bytes if resources else 0,
            rate=rate * 1_000 / MICRO,
            rank=float(record.rank(rate, read_trio_ms())),
            machine=self.read_machine(record.seller),
            idle_cores=min(free_cores, quote.bid.idle_cores),
            wait_s=wait_s,
            speed=speeds.get(peer, 1.0),
            reputation=record.score_ppm / PPM,
            loss=record.loss_ppm / PPM,
            bytes_per_s=self._node.transport.estimate_speed(record.seller),
            reader=self._classify_reader(record.seller),
            too_dear=self._prices.find_objection(record.seller, COMMANDS, price_time(rate)),
        )

    def _classify_reader(self, seller: bytes) -> Literal["listed", "unlisted", "removed"]:
        readers = self._node.services[Readers]
        if readers.allows(seller):
            return "listed"
        return "removed" if readers.is_removed(seller) else "unlisted"

    def read_machine(self, seller: bytes) -> str:
        """The architecture in the version of a seller's offer, such as `3.12-x86_64-3`."""
        for offer in self._node.services[Listings].list_offers().get(seller, ()):
            if offer.name == CAPABILITY and (found := re.search(r"-(\w{1,16})-", offer.version)):
                return found[1]
        return ""
