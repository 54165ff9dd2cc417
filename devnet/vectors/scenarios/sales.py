"""Scenarios for the test vectors on general auctions: one of each kind, both selling and buying.

Each is played in a `VectorVillage`, a small committee. A lot is an auctioned item; a forward
auction sells it and a reverse one buys it. After a phase's deadline, each member sends an
inventory: the accounts whose operations it still holds, so that a primary cannot leave out a bid.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import msgspec

from crdt.facts.auctions import AuctionPhase, AuctionTerms, BundleBid, Lot
from devnet.vectors.fixtures.places import digest
from devnet.vectors.scenarios.village import VectorVillage
from protocols.auction.commit_reveal import compute_auction_commitment
from protocols.ledger.auction_model import compute_auction_id
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.body import Body
from protocols.ledger.operations.operation import Held, Inventory

OPENER = "alice"
PHASE_MS = 4_000
DELIVERY_MS = 60_000
CAP = 1_000
PRICES = {"m1": 400, "m2": 700, "m3": 550, "m4": 620}
DIRECTIONS = ("forward", "reverse")
ONE_LOT = (("a boat", 100, 1_000),)
TWO_LOTS = (("a boat", 100, 1_000), ("an oar", 50, 900))
"""Each lot's name, its minimum price in a forward auction, and its maximum in a reverse one."""
Bids = dict[str, tuple[BundleBid, ...]]


class VillageSale:
    """One auction that alice opens in a village."""

    def __init__(
        self,
        kind: str,
        direction: str,
        lots: Sequence[tuple[str, int, int]] = ONE_LOT,
        rules: dict[str, int] | None = None,
        **others: Any,
    ) -> None:
        self.village = VectorVillage(**rules or {})
        village = self.village
        listed = tuple(sorted(village.keys[name].public for name in PRICES))
        is_sealed = kind not in ("english", "dutch")
        self.terms = msgspec.convert(
            {
                "kind": kind,
                "direction": direction,
                "lots": [
                    Lot(name, low if direction == "forward" else high) for name, low, high in lots
                ],
                "cap": CAP if direction == "forward" else 0,
                "bid_ms": PHASE_MS,
                "reveal_ms": PHASE_MS if is_sealed else 0,
                "bidders": listed if is_sealed else (),
                **others,
            },
            AuctionTerms,
        )
        committee = village.committee
        nonce = village.chain.get_next_nonce(village.keys[OPENER].public)
        opener = village.keys[OPENER].public
        self.id = compute_auction_id(committee.network, committee.id, opener, nonce)
        village.act((OPENER, OpenAuction(self.terms)))

    def commit(self, bids: Bids) -> None:
        """Commit to the bids; listed bidders without one decline."""
        said: list[tuple[str, Body]] = [
            (name, CommitAuctionBid(self.id, self._seal(name, bids[name])))
            if name in bids
            else (name, CommitAuctionBid(self.id, None))
            for name in PRICES
        ]
        self.village.act(*said)

    def reveal(self, bids: Bids) -> None:
        self.village.act(
            *(
                (name, RevealAuctionBid(self.id, bundles, digest(name)))
                for name, bundles in bids.items()
            )
        )

    def _seal(self, name: str, bundles: tuple[BundleBid, ...]) -> bytes:
        committee = self.village.committee
        key = self.village.keys[name]
        priced = [(bundle.lots, bundle.price) for bundle in bundles]
        return compute_auction_commitment(
            committee.network, committee.id, self.id, key.public, priced, digest(name)
        )

    def miss_deadline(self, phase: AuctionPhase, *held: tuple[str, tuple[str, ...]]) -> None:
        """Let the phase pass its deadline; then these members send their inventories."""
        village = self.village
        village.act(wait_ms=self.terms.bid_ms + PHASE_MS)
        inventories = [
            (name, Inventory((Held(self.id, 0, phase, self._sort(parties)),)))
            for name, parties in held
        ]
        village.act(*inventories)

    def _sort(self, names: tuple[str, ...]) -> tuple[bytes, ...]:
        return tuple(sorted(self.village.keys[name].public for name in names))


def make_bids(kind: str) -> Bids:
    """The members' bids at PRICES, in the form for this kind of auction."""
    if kind == "call":
        return {
            name: (BundleBid(b"\0", price), BundleBid(b"\1", price // 2 + 20))
            for name, price in PRICES.items()
        }
    if kind == "combinatorial":
        return {
            name: (BundleBid(b"\0", price), BundleBid(b"\0\1", price + 150 + number))
            if number % 2
            else (BundleBid(b"\1", price // 2),)
            for number, (name, price) in enumerate(PRICES.items())
        }
    return {name: (BundleBid(b"\0", price),) for name, price in PRICES.items()}


def sell_sealed(kind: str, direction: str, **others: Any) -> VillageSale:
    """Play an auction in which all bidders commit to a bid and reveal it, so it ends at once."""
    lots = TWO_LOTS if kind in ("combinatorial", "call") else ONE_LOT
    sale = VillageSale(kind, direction, lots, **others)
    bids = make_bids(kind)
    sale.commit(bids)
    sale.reveal(bids)
    return sale


def sell_english(direction: str) -> VillageSale:
    """Play an English auction with three ever better bids; the last one wins at the deadline."""
    sale = VillageSale("english", direction, increment=5)
    first, step = (200, 50) if direction == "forward" else (900, -50)
    for number, name in enumerate(("m1", "m2", "bob")):
        sale.village.act((name, PlaceBid(sale.id, first + number * step)))
    sale.miss_deadline("auction_bid", *((name, ()) for name in ("m1", "m2", "m3")))
    return sale


def sell_dutch(direction: str) -> VillageSale:
    """Play a Dutch auction, whose price moves until a bidder accepts it."""
    start, limit = (900, 500) if direction == "forward" else (100, 600)
    sale = VillageSale("dutch", direction, start=start, step=40, step_ms=100)
    sale.village.act(("bob", AcceptPrice(sale.id, limit)), wait_ms=100)
    sale.village.act(("m2", AcceptPrice(sale.id, limit)), wait_ms=1_500)
    return sale


def held_acceptance() -> VectorVillage:
    """Version 5: the primary holds back bob's acceptance of a dutch price, and orders a later one.
    The inventories name bob, so the auction waits for him, and he wins at his price."""
    sale = VillageSale("dutch", "forward", rules={"semantics": 5}, start=900, step=40, step_ms=100)
    sale.village.act(("m2", AcceptPrice(sale.id, 600)), wait_ms=1_000)
    sale.miss_deadline("auction_accept", *((name, ("bob",)) for name in ("m1", "m3", "m4")))
    sale.village.act(("bob", AcceptPrice(sale.id, 800)))
    return sale.village


def sell_to_nobody(direction: str) -> VillageSale:
    """Play an auction in which nobody bids before the deadline."""
    sale = VillageSale("vickrey", direction)
    sale.miss_deadline("auction_commit", *((name, ()) for name in ("m1", "m2", "m3")))
    return sale


def keep_silent(direction: str) -> VillageSale:
    """Play an auction in which one of four bidders never reveals its bid. A quorum's inventories
    end the wait, and that bidder's deposit is burned.
    """
    sale = VillageSale("vickrey", direction)
    bids = make_bids("vickrey")
    sale.commit(bids)
    sale.reveal({name: bids[name] for name in ("m1", "m2", "m3")})
    sale.miss_deadline("auction_reveal", *((name, ()) for name in ("m1", "m2", "m3")))
    return sale


def deliver(paid_ppm: int | None, is_delivered: bool = True) -> VillageSale:
    """Play an auction whose lot must be delivered afterwards.

    `paid_ppm` is the share of the price that the buyer then agrees to pay. With None the buyer does
    not answer, so it pays in full.
    """
    sale = sell_sealed("vickrey", "forward", delivery_ms=DELIVERY_MS, accept_ms=DELIVERY_MS)
    village = sale.village
    winner = village.keys["m2"].public
    if is_delivered:
        village.act((OPENER, Deliver(sale.id, winner, None, "at the pier")))
    if paid_ppm is not None:
        village.act(("m2", AcceptDelivery(sale.id, winner, paid_ppm)))
        return sale
    phase: AuctionPhase = "auction_acceptance" if is_delivered else "auction_delivery"
    village.act(wait_ms=DELIVERY_MS + PHASE_MS)
    held = Inventory((Held(sale.id, 0, phase, ()),))
    village.act(*((name, held) for name in village.members[:3]))
    return sale


Make = Callable[[], VillageSale]


def _both(sell: Callable[..., VillageSale], *args: Any, **others: Any) -> tuple[Make, ...]:
    """Two makers of the scenario `sell`: as a forward auction, and as a reverse one."""
    return tuple(partial(sell, *args, direction=each, **others) for each in DIRECTIONS)


SALES: dict[str, tuple[Make, ...]] = {
    "first_price": _both(sell_sealed, "first_price"),
    "vickrey": (
        *_both(sell_sealed, "vickrey"),
        *_both(keep_silent),
        partial(sell_to_nobody, "forward"),
    ),
    "multi_unit": _both(sell_sealed, "multi_unit", units=2),
    "english": _both(sell_english),
    "dutch": _both(sell_dutch),
    "combinatorial": (
        *_both(sell_sealed, "combinatorial"),
        *_both(sell_sealed, "combinatorial", pricing="pay_as_bid"),
    ),
    "call": _both(sell_sealed, "call"),
}
"""The scenarios by kind of auction: first one that sells, then one that buys."""


def sale() -> VectorVillage:
    """A boat is sold by sealed bids; one of the four bidders never reveals its bid."""
    return keep_silent("forward").village


def purchase() -> VectorVillage:
    """Two things are bought by bids for bundles; winners are paid what their absence would cost."""
    return sell_sealed("combinatorial", "reverse").village


def delivery() -> VectorVillage:
    """What was sold is delivered, and the buyer pays a part; the rest burns."""
    return deliver(600_000).village


def undelivered() -> VectorVillage:
    """What was sold is never delivered: the buyer gets its money back, and the seller's deposit
    burns."""
    return deliver(None, is_delivered=False).village


def unanswered() -> VectorVillage:
    """The buyer does not say what a delivery is worth, so it pays in full."""
    return deliver(None).village


SALE_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "sale": sale,
    "purchase": purchase,
    "delivery": delivery,
    "undelivered": undelivered,
    "unanswered": unanswered,
}
