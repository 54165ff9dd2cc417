"""The items (lots) that simulated parties sell and buy in general auctions.

Defines each lot's value to each party, and honest bids, deliveries and payments.

In a forward auction the opener sells, and in a reverse one it buys. A bundle is a set of lots with
one price. `scale` is a factor on all prices of one simulated market.
"""

import hashlib
import random
from typing import TYPE_CHECKING

import msgspec

from crdt.facts.auctions import AuctionKind, AuctionTerms, BundleBid, Direction, Lot, Pricing
from protocols.auction.commit_reveal import compute_auction_commitment
from protocols.genesis import PPM
from protocols.ledger.auction_model import AuctionView
from protocols.ledger.auctions.terms import SEALED_KINDS
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import AnyBody, Operation

if TYPE_CHECKING:
    from devnet.sim.market.parties.party import MarketParty
    from devnet.sim.market.world import MarketWorld

KINDS: tuple[AuctionKind, ...] = (
    *("vickrey", "first_price", "multi_unit", "english"),
    *("dutch", "combinatorial", "call"),
)
LOTS_KINDS = ("combinatorial", "call")
BID_MS = 4_000
DUTCH_MS = 8_000
DUTCH_STEP_MS = 250
HANDOVER_MS = 3_000
CAP = 1_000
LIMIT = 20
"""A lot's value to the opener that sells it, and its minimum price, before multiplying
by `scale`.
"""
BUDGET = 150
"""A lot's value to the opener that buys it in a reverse auction, and its maximum price, before
multiplying by `scale`.
"""
SHADE_PPM = 800_000
"""Where a winner pays its own bid, an honest bidder offers this share of the lot's value."""
Priced = tuple[BundleBid, ...]


class PlannedAuction(msgspec.Struct, frozen=True):
    """A planned auction, which the party named `seller` opens at `at_ms`. That party sells if
    `direction` is "forward", and buys if it is "reverse". If `is_delivered`, the lots must be
    delivered before payment.
    """

    seller: str
    at_ms: int
    kind: AuctionKind
    units: int
    number: int
    direction: Direction = "forward"
    lots: int = 1
    pricing: Pricing = "vcg"
    is_delivered: bool = False


def draw_sales(
    rng: random.Random,
    sellers: tuple[str, ...],
    count: int,
    spread_ms: int,
    kinds: tuple[AuctionKind, ...] = KINDS,
    *,
    is_delivered: bool | None = None,
) -> tuple[PlannedAuction, ...]:
    """Draw `count` random auctions. If `is_delivered` is None, a random part of them has
    deliveries."""
    sales = []
    for number in range(count):
        kind = rng.choice(kinds)
        sales.append(
            PlannedAuction(
                rng.choice(sellers),
                rng.randint(0, spread_ms),
                kind,
                rng.randint(2, 3) if kind == "multi_unit" else 1,
                number,
                rng.choice(("forward", "forward", "reverse")),
                rng.randint(2, 4) if kind in LOTS_KINDS else 1,
                rng.choice(("vcg", "pay_as_bid")) if kind == "combinatorial" else "vcg",
                rng.random() < 0.4 if is_delivered is None else is_delivered,
            )
        )
    return tuple(sorted(sales, key=lambda sale: (sale.at_ms, sale.number)))


# --- what things are worth -----------------------------------------------------------------------


def appraise(name: str, lots: list[str], scale: int, direction: Direction) -> int:
    """The value of these lots to the party `name` in a forward auction, or its cost of providing
    them in a reverse one.

    One lot is worth 30 to 230, times `scale`. A bundle is worth more than the sum of its lots, or
    costs less.
    """
    dice = [
        int.from_bytes(hashlib.sha256(f"{name}/{lot}".encode()).digest()[:4]) % (200 * scale)
        for lot in lots
    ]
    extra = 10 * (len(lots) - 1) * (1 if direction == "forward" else -1)
    return sum(scale * 30 + each for each in dice) * (100 + extra) // 100


def get_names(terms: AuctionTerms, lots: bytes) -> list[str]:
    return [terms.lots[lot].name for lot in lots]


def make_blob(auction: bytes, winner: bytes) -> bytes:
    """The digest that stands for the right goods in the delivery for this auction and winner."""
    return hashlib.sha256(b"goods" + auction + winner).digest()


def list_wanted(terms: AuctionTerms) -> list[bytes]:
    """The bundles for which an honest bidder names a price: each single lot, and in a combinatorial
    auction also each pair of adjacent lots and all lots together.
    """
    count = len(terms.lots)
    wanted = [bytes([lot]) for lot in range(count)]
    if terms.kind == "combinatorial":
        wanted += [bytes([lot, lot + 1]) for lot in range(count - 1)]
        wanted += [bytes(range(count))] if count > 2 else []
    return wanted


def shade(terms: AuctionTerms, value: int) -> int:
    """The bid for something worth `value`: the full value in second-price and English auctions,
    otherwise a price with a margin."""
    if terms.kind not in ("first_price", "dutch") and terms.pricing == "vcg":
        return value
    if terms.direction == "forward":
        return value * SHADE_PPM // PPM
    return value * PPM // SHADE_PPM


def offer_honestly(party: MarketParty, view: AuctionView) -> Priced:
    """An honest party's bids for its bundles: the most it would pay, or in a reverse auction the
    least it would take. Bids that the auction's limits do not allow are left out.
    """
    terms = view.terms
    priced = []
    for lots in list_wanted(terms):
        price = shade(terms, party.compute_worth(view, lots))
        limit = sum(terms.lots[lot].limit for lot in lots)
        is_good = limit <= price <= terms.cap if terms.direction == "forward" else price <= limit
        if is_good and price > 0:
            priced.append(BundleBid(lots, price))
    return tuple(priced)


# --- selling -------------------------------------------------------------------------------------


def make_terms(sale: PlannedAuction, scale: int, bidders: tuple[bytes, ...]) -> AuctionTerms:
    is_english = sale.kind == "english"
    is_dutch = sale.kind == "dutch"
    is_forward = sale.direction == "forward"
    is_sealed = sale.kind in SEALED_KINDS
    limit = (LIMIT if is_forward else BUDGET) * scale
    handover_ms = HANDOVER_MS if sale.is_delivered else 0
    return AuctionTerms(
        kind=sale.kind,
        direction=sale.direction,
        lots=tuple(Lot(f"thing{sale.number}.{index}", limit) for index in range(sale.lots)),
        cap=CAP * scale * sale.lots if is_forward else 0,
        units=sale.units,
        pricing=sale.pricing,
        increment=5 * scale if is_english else 0,
        start=(250 if is_forward else 10) * scale if is_dutch else 0,
        step=10 * scale if is_dutch else 0,
        step_ms=DUTCH_STEP_MS if is_dutch else 0,
        bid_ms=DUTCH_MS if is_dutch else BID_MS,
        reveal_ms=BID_MS if is_sealed else 0,
        extend_ms=1_000 if is_english else 0,
        extend_ms_max=10_000 if is_english else 0,
        bidders=bidders if is_sealed else (),
        delivery_ms=handover_ms,
        accept_ms=handover_ms,
    )


def open_sales(party: MarketParty, world: MarketWorld) -> list[AnyBody]:
    """The operations that open the party's auctions whose time has come."""
    bodies: list[AnyBody] = []
    while party.sales and party.sales[0].at_ms + world.start_ms <= world.now_ms:
        sale = party.sales.pop(0)
        bidders = [each.key for each in world.parties.values() if each.may_buy()]
        listed = tuple(sorted(bidders)) if sale.number % 2 else ()
        bodies.append(OpenAuction(make_terms(sale, party.scale, listed)))
    return bodies


def plan_handovers(party: MarketParty, world: MarketWorld) -> list[AnyBody]:
    """The party's due deliveries as a seller, and its responses to deliveries as a payer."""
    said = {
        (type(op.body).__name__, op.body.auction, op.body.winner)
        for op in party.pending
        if isinstance(op.body, Deliver | AcceptDelivery)
    }
    bodies: list[AnyBody] = []
    for view in world.state.auctions():
        for agreement in view.agreements:
            winner = agreement.award.winner
            seller = winner
            payer = view.opener
            if view.terms.direction == "forward":
                seller, payer = payer, seller
            body: AnyBody | None = None
            if view.stage == "auction_delivery" and not agreement.delivered:
                body = party.deliver(world, view, winner) if party.key == seller else None
            elif agreement.delivered and party.key == payer:
                paid_ppm = party.receive(world, view.auction, winner)
                body = None if paid_ppm is None else AcceptDelivery(view.auction, winner, paid_ppm)
            if body and (type(body).__name__, view.auction, winner) not in said:
                bodies.append(body)
    return bodies


# --- bidding -------------------------------------------------------------------------------------


def plan_bids(party: MarketParty, world: MarketWorld) -> list[AnyBody]:
    """The bids, reveals and acceptances that an honest bidder sends now, in all auctions."""
    bodies: list[AnyBody] = []
    said = {_key(op) for op in party.pending}
    for view in world.state.auctions():
        body = _plan_bid(party, world, view) if view.opener != party.key else None
        if body is not None and _key(Operation(1, body)) not in said:
            bodies.append(body)
    return bodies


def _key(operation: Operation) -> tuple[str, bytes]:
    body = operation.body
    return type(body).__name__, getattr(body, "auction", b"")


def _plan_bid(party: MarketParty, world: MarketWorld, view: AuctionView) -> AnyBody | None:
    match view.stage:
        case "auction_commit" if party.key not in view.bidders and not view.overdue:
            if view.terms.bidders and party.key not in view.terms.bidders:
                return None
            priced = party.offer(view)
            if not priced:
                if view.terms.bidders:
                    return CommitAuctionBid(view.auction, None)
                return None
            return CommitAuctionBid(view.auction, compute_seal(party, world, view, priced))
        case "auction_reveal" if party.key in view.waiting:
            priced = party.offer(view)
            if priced and party.opens(world, view):
                return RevealAuctionBid(view.auction, priced, compute_salt(party, view))
        case "auction_bid" if view.standing != party.key:
            return _plan_open_bid(party, world, view)
        case "auction_accept":
            return _plan_acceptance(party, world, view)
    return None


def _plan_open_bid(party: MarketParty, world: MarketWorld, view: AuctionView) -> AnyBody | None:
    """The next bid in an English auction. It is 6 % better than necessary, because bidders' weights
    and other bids in the same batch may change the minimum."""
    priced = party.offer(view)
    least = world.state.quote(view.auction, party.key, world.now_ms)
    if not priced or least is None or world.now_ms >= view.stage_deadline_ms:
        return None
    if view.terms.direction == "forward":
        price = least * 106 // 100
        if price <= priced[0].price:
            return PlaceBid(view.auction, price)
        return None
    price = least * 94 // 100
    if price >= priced[0].price:
        return PlaceBid(view.auction, price)
    return None


def _plan_acceptance(party: MarketParty, world: MarketWorld, view: AuctionView) -> AnyBody | None:
    """Accept a Dutch auction's price once it is as good as the party's own bid; until then,
    schedule a wake-up for that time."""
    if (view.auction, party.name) not in world.takes:
        world.takes[view.auction, party.name] = _find_take(party, world, view)
    time_ms = world.takes[view.auction, party.name]
    if time_ms is None or world.now_ms >= view.stage_deadline_ms:
        return None
    if world.now_ms < time_ms:
        world.wake(time_ms)
        return None
    price = party.offer(view)[0].price
    if _is_good(party, world, view, world.now_ms):
        return AcceptPrice(view.auction, price)
    return None


def _find_take(party: MarketParty, world: MarketWorld, view: AuctionView) -> int | None:
    if not party.offer(view):
        return None
    times = range(view.opened_ms, view.stage_deadline_ms, DUTCH_STEP_MS)
    return next((at_ms for at_ms in times if _is_good(party, world, view, at_ms)), None)


def _is_good(party: MarketParty, world: MarketWorld, view: AuctionView, at_ms: int) -> bool:
    wanted = party.offer(view)
    price = world.state.quote(view.auction, party.key, at_ms)
    if price is None or not wanted:
        return False
    if view.terms.direction == "forward":
        return price <= wanted[0].price
    return price >= wanted[0].price


def compute_salt(party: MarketParty, view: AuctionView) -> bytes:
    return hashlib.sha256(party.secret + view.auction).digest()


def compute_seal(
    party: MarketParty, world: MarketWorld, view: AuctionView, priced: Priced
) -> bytes:
    committee = world.committee
    return compute_auction_commitment(
        committee.network,
        committee.id,
        view.auction,
        party.key,
        [(bundle.lots, bundle.price) for bundle in priced],
        compute_salt(party, view),
    )
