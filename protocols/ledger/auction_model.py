"""Data types of general auctions (those that any account opens, apart from tasks): their state,
read-only views, and the actions that they await (duties).
"""

import hashlib
from dataclasses import dataclass, field
from typing import Literal

from crdt.facts.auctions import AuctionAward, AuctionBid, AuctionPhase, AuctionTerms, BundleBid
from crdt.facts.solutions import ChosenBundle, SolutionProof
from identity import cbor

OPEN_PHASES: tuple[AuctionPhase, ...] = ("auction_commit", "auction_bid", "auction_accept")
"""The phases in which an account can still enter the auction by a first bid."""

AuctionDutyKind = Literal["bid", "reveal", "deliver", "accept", "inventory"]


@dataclass(slots=True)
class SealedBid:
    """A bidder's commitment (None for a pass), and its bundles once they are revealed."""

    weight_ppm: int
    commitment: bytes | None
    bundles: tuple[BundleBid, ...] | None = None


@dataclass(slots=True)
class Agreement:
    """One winner's award, kept until it is paid. `deposit` is the seller's, which it loses if it
    does not deliver."""

    award: AuctionAward
    deposit: int
    delivered: bool = False


@dataclass(slots=True)
class Auction:
    """An auction under way. Amounts are credits, times agreed milliseconds; `number` counts tasks
    and auctions in the order they were opened."""

    number: int
    id: bytes
    opener: bytes
    terms: AuctionTerms
    opened_ms: int
    escrow: int
    """The credits left in escrow of the opener's budget, in a reverse auction."""
    deposit: int
    """The credits left of the opener's deposit, in a forward auction with a delivery."""
    stage: AuctionPhase
    stage_deadline_ms: int = 0
    overdue: bool = False
    due_ms: int = 0
    waiting: dict[bytes, None] = field(default_factory=dict)
    """The accounts that must act next."""
    inventories: dict[bytes, tuple[bytes, ...]] = field(default_factory=dict)
    weights: dict[bytes, int] = field(default_factory=dict)
    """Listed bidders and their weights at the opening."""
    bids: dict[bytes, SealedBid] = field(default_factory=dict)
    placed: dict[bytes, AuctionBid] = field(default_factory=dict)
    """The open bids by bidder. An English auction keeps each bidder's last bid, with the best one
    last. A Dutch auction keeps only the best."""
    seed: bytes = bytes(32)
    agreements: dict[bytes, Agreement] = field(default_factory=dict)
    """The awards that are not yet paid, by winner."""
    solution: tuple[ChosenBundle, ...] = ()
    """The best choice of winning bundles so far, while accounts may still submit better ones."""
    proof: SolutionProof | None = None
    solvers: dict[bytes, None] = field(default_factory=dict)
    """The accounts whose submitted solutions were accepted."""

    @property
    def round(self) -> int:
        """Always 0: inventories name a round, but only tasks have rounds."""
        return 0

    def may_speak(self, party: bytes) -> bool:
        """True if an operation of `party` may still count in this stage."""
        if self.stage == "auction_solution":
            return party not in self.solvers
        if self.stage not in OPEN_PHASES:
            return party in self.waiting
        if party == self.opener or party in self.bids:
            return False
        return not self.terms.bidders or party in self.weights


@dataclass(frozen=True, slots=True)
class AuctionView:
    """A read-only view of an auction under way. `bidders` have committed, passed or placed an open
    bid. `standing` is the best open bidder; `price` is its bid, or the present dutch price.
    """

    auction: bytes
    opener: bytes
    terms: AuctionTerms
    opened_ms: int
    stage: AuctionPhase
    stage_deadline_ms: int
    overdue: bool
    waiting: tuple[bytes, ...]
    bidders: tuple[bytes, ...]
    standing: bytes | None
    price: int | None
    agreements: tuple[Agreement, ...]


@dataclass(frozen=True, slots=True)
class SolutionWanted:
    """An auction of several lots for which accounts may submit a better choice of winners, with its
    revealed bids and the best choice so far."""

    auction: bytes
    seed: bytes
    terms: AuctionTerms
    bids: tuple[AuctionBid, ...]
    winners: tuple[ChosenBundle, ...]
    proof: SolutionProof | None
    deadline_ms: int


@dataclass(frozen=True, slots=True)
class AuctionDuty:
    """An operation that an account may or should submit for an auction now. By `kind`:

    - bid: commit or pass, place an open bid, or accept the price. Only listed bidders are asked.
    - reveal: reveal the bid behind `commitment`.
    - deliver, accept: see `AuctionView.agreements`.
    - inventory: as a member, list the accounts whose operations for the overdue `phase` you hold.
    """

    kind: AuctionDutyKind
    auction: bytes
    phase: AuctionPhase
    deadline_ms: int
    commitment: bytes | None = None


def compute_auction_id(network: bytes, committee: bytes, opener: bytes, nonce: int) -> bytes:
    """The id of the auction that its opener opened by the operation it numbered `nonce`."""
    content = ["econode/auction", network, committee, opener, nonce]
    return hashlib.sha256(cbor.encode(content)).digest()


def list_opened(auction: Auction) -> tuple[AuctionBid, ...]:
    """The revealed bids, ascending by bidder."""
    return tuple(
        AuctionBid(key, bid.weight_ppm, bid.bundles, 0)
        for key, bid in sorted(auction.bids.items())
        if bid.bundles is not None
    )
