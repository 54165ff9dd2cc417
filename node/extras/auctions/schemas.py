"""Defines the HTTP requests and responses for auctions that users open to buy or sell goods.

Lots are identified by name, accounts by PeerId.
"""

from typing import Annotated, Literal, get_args

import msgspec

from crdt.facts.auctions import (
    BIDDERS_MAX,
    BUNDLES_MAX,
    LOTS_MAX,
    UNITS_MAX,
    AuctionKind,
    Direction,
    Pricing,
)
from identity.schema import Amount, Name, Positive, Text
from node.schemas.answer import Answer
from node.schemas.auction_summary import AuctionState as AuctionState
from node.schemas.auction_summary import AuctionSummary as AuctionSummary
from node.tasks.schemas import TaskPlan as TaskPlan
from node.tasks.schemas import TaskPlanOrder as TaskPlanOrder
from protocols.genesis import PPM

AUCTIONS_PER_PAGE_MAX = 500
AUCTION_KINDS: tuple[AuctionKind, ...] = get_args(AuctionKind)

HexDigest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
PeerText = Annotated[str, msgspec.Meta(max_length=64)]


class AuctionLot(Answer, frozen=True, forbid_unknown_fields=True):
    """One good (a "lot") to be sold or bought in an auction.

    `limit` is the reserve price when selling, or the highest price when buying. `blob` is the
    digest of a description.
    """

    name: Name
    limit: Amount
    text: Annotated[str, msgspec.Meta(max_length=256)] = ""
    blob: HexDigest | None = None


class AuctionOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to open an auction in which this node's account sells or buys goods.

    `forward` means that the account sells, `reverse` that it buys. Durations are milliseconds.
    docs/extras/market.md lists the terms of each kind of auction.
    """

    kind: AuctionKind
    direction: Direction
    lots: Annotated[tuple[AuctionLot, ...], msgspec.Meta(min_length=1, max_length=LOTS_MAX)]
    bid_ms: Positive
    cap: Amount = 0
    units: Annotated[int, msgspec.Meta(ge=1, le=UNITS_MAX)] = 1
    pricing: Pricing = "vcg"
    increment: Amount = 0
    start: Amount = 0
    step: Amount = 0
    step_ms: Amount = 0
    reveal_ms: Amount = 0
    extend_ms: Amount = 0
    extend_ms_max: Amount = 0
    bidders: Annotated[tuple[PeerText, ...], msgspec.Meta(max_length=BIDDERS_MAX)] = ()
    delivery_ms: Amount = 0
    accept_ms: Amount = 0


class AuctionBundle(Answer, frozen=True, forbid_unknown_fields=True):
    """Part of an auction bid: one price for a set of goods (lots) that are won together or not at
    all."""

    lots: Annotated[tuple[Name, ...], msgspec.Meta(min_length=1, max_length=LOTS_MAX)]
    price: Positive


class AuctionBidOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to bid in an auction, either for a single good or for alternative sets of goods.

    `price` is for a single lot; of `bundles`, at most one wins. With neither, the bidder passes. In
    a Dutch auction, `price` is the worst price to accept.
    """

    price: Positive | None = None
    bundles: Annotated[tuple[AuctionBundle, ...], msgspec.Meta(max_length=BUNDLES_MAX)] = ()


class AuctionDeliverOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to record that the goods traded with one winner of an auction have been delivered.

    `winner` may be omitted if there is only one.
    """

    winner: PeerText | None = None
    blob: HexDigest | None = None
    note: Text = ""


class AuctionAcceptOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A buyer's request to accept goods bought at auction and to pay all or part of their price.

    The seller gets `paid_ppm` millionths of the price agreed with `winner`; the rest is burned.
    """

    winner: PeerText | None = None
    paid_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)] = PPM


class AuctionBidDone(Answer, frozen=True):
    """Confirms that the committee has recorded an auction bid in its log.

    `position` is that of the log entry. `said` is `sealed`, `placed`, `accepted` (the price of a
    Dutch auction) or `passed`. The node reveals sealed bids automatically.
    """

    auction: str
    said: Literal["sealed", "placed", "accepted", "passed"]
    position: int
    operation: str


class AuctionBid(Answer, frozen=True):
    """An auction bid as everybody can see it. Its prices (`bundles`) are None until a sealed bid is
    revealed."""

    bidder: str
    weight_ppm: int
    bundles: tuple[AuctionBundle, ...] | None


class AuctionAward(Answer, frozen=True):
    """One winner's share of an auction's result: the goods (lots) that the winner buys or supplies,
    their price, and the state of their delivery.

    `delivery` is `none` (paid when the auction ended), `due`, `delivered`, or the outcome:
    `accepted`, `silent` (no answer, so paid in full) or `undelivered`.
    """

    winner: str
    lots: tuple[str, ...]
    price: int
    delivery: str
    paid: int | None = None
    blob: str | None = None
    note: str = ""


class AuctionPage(Answer, frozen=True):
    """A page of auctions, in a stable order. `next` is the cursor of the next page, None at the
    end."""

    auctions: tuple[AuctionSummary, ...]
    next: str | None


class Auction(Answer, frozen=True):
    """The full details of one auction, as the HTTP API returns them.

    `quote` is the price that this account must bid now in an English auction, or can accept in a
    Dutch one. `own` is this node's unrevealed bid. `waiting` lists the accounts that must act next.
    `gap_ppm` says how far the chosen bids may be from the best combination, in millionths.
    """

    summary: AuctionSummary
    terms: AuctionOrder
    phase: str | None
    waiting: tuple[str, ...]
    bids: tuple[AuctionBid, ...]
    standing: str | None
    quote: int | None
    own: tuple[tuple[AuctionBundle, ...], ...]
    silent: tuple[str, ...]
    awards: tuple[AuctionAward, ...]
    gap_ppm: int | None
    position: int | None
    """The log position of the result."""


class AuctionOpened(Answer, frozen=True):
    """Confirms that an auction was opened. `position` says where in the committee's log this is
    recorded."""

    auction: str
    position: int
    deadline_ms: int
