"""Executes bids in general auctions: sealed bids (commit, then reveal), open bids in english
auctions, and acceptances of the price in dutch auctions.

A general auction is one that any account opens, apart from tasks. The "standing" bid is the best
open bid so far. A Dutch auction's "clock" moves its price in steps. In a forward auction the opener
sells, and in a reverse one it buys.
"""

from crdt.facts.auctions import (
    AuctionBid,
    AuctionBidCommitted,
    AuctionBidRevealed,
    AuctionBidsClosed,
    BidPlaced,
)
from protocols.auction import bundles, open_prices
from protocols.auction.commit_reveal import compute_auction_commitment, compute_draw
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.auction_model import Auction, SealedBid
from protocols.ledger.auctions import floods
from protocols.ledger.auctions.phases import check_bidder, enter_phase, extend_phase, shorten_phase
from protocols.ledger.auctions.results import end_auction, end_sealed
from protocols.ledger.auctions.terms import SEALED_KINDS, compute_bid_deposit, count_bidders_max
from protocols.ledger.books import Books
from protocols.ledger.operations.auctions import (
    AcceptPrice,
    CommitAuctionBid,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.refused import OperationRefused

CLOSING_MS = 500
"""From version 5 of the rules on, a Dutch auction's deadline is this long after its clock reaches
an accepted price. The delay lets rivals' acceptances of the same price reach the members, even if
the agreed time runs ahead."""


def commit(books: Books, auction: Auction, signer: bytes, item: CommitAuctionBid) -> None:
    """Take a sealed bid with its deposit, or a pass. Raises OperationRefused."""
    if not auction.terms.bidders:
        floods.take_bid(books, signer)
    weight_ppm = check_seal(books, auction, signer, is_pass=item.commitment is None)
    deposit = 0
    if item.commitment is not None:
        deposit = compute_bid_deposit(books.parameters, auction.terms)
    books.require_free(signer, deposit)
    auction.bids[signer] = SealedBid(weight_ppm, item.commitment)
    books.emit(
        AuctionBidCommitted(
            auction=auction.id,
            bidder=signer,
            weight_ppm=weight_ppm,
            commitment=item.commitment,
            moves=compute_moves((signer, "free", signer, "locked", deposit)),
        )
    )
    books.hear(auction, signer)


def check_seal(books: Books, auction: Auction, signer: bytes, *, is_pass: bool) -> int:
    """Check that `signer` may commit to a bid or pass now; return its weight. Raises
    OperationRefused."""
    if auction.stage != "auction_commit":
        raise OperationRefused("too_late" if auction.terms.kind in SEALED_KINDS else "not_sealed")
    weight_ppm = check_bidder(books, auction, signer)
    if signer in auction.bids:
        raise OperationRefused("already_bid")
    if is_pass and not auction.terms.bidders:
        raise OperationRefused("not_asked")
    if len(auction.bids) >= count_bidders_max(books.parameters, auction.terms, books.semantics):
        raise OperationRefused("too_many_bidders")
    return weight_ppm


def close_commits(books: Books, auction: Auction) -> None:
    """Close the commit phase and begin the reveal phase; without bids, end the auction."""
    sealed = [key for key, bid in auction.bids.items() if bid.commitment is not None]
    auction.seed = books.seed
    if not sealed:
        end_sealed(books, auction)
        return
    enter_phase(books, auction, "auction_reveal", sealed, auction.terms.reveal_ms)
    books.emit(
        AuctionBidsClosed(
            auction=auction.id, seed=auction.seed, deadline_ms=auction.stage_deadline_ms
        )
    )


def reveal(books: Books, auction: Auction, signer: bytes, item: RevealAuctionBid) -> None:
    """Open a sealed bid. Raises OperationRefused."""
    if auction.stage != "auction_reveal":
        raise OperationRefused("too_early" if auction.stage == "auction_commit" else "too_late")
    if signer not in auction.waiting:
        raise OperationRefused("nothing_to_reveal")
    bid = auction.bids[signer]
    committee = books.committee
    priced = [(bundle.lots, bundle.price) for bundle in item.bundles]
    seal = compute_auction_commitment(
        committee.network, committee.id, auction.id, signer, priced, item.salt
    )
    if seal != bid.commitment:
        raise OperationRefused("commitment_mismatch")
    fault = bundles.find_fault(auction.terms, item.bundles, books.parameters.auction_bundles_max)
    if fault is not None:
        raise OperationRefused(fault)
    bid.bundles = item.bundles
    books.emit(AuctionBidRevealed(auction=auction.id, bidder=signer, bundles=item.bundles))
    books.hear(auction, signer)


def place_bid(books: Books, auction: Auction, signer: bytes, item: PlaceBid) -> None:
    """Take an open bid that beats the standing one, and free that one's deposit. Raises
    OperationRefused."""
    terms = auction.terms
    floods.take_bid(books, signer)
    if auction.stage != "auction_bid":
        raise OperationRefused("too_late" if terms.kind == "english" else "not_english")
    weight_ppm = check_bidder(books, auction, signer)
    if not open_prices.is_within(terms, item.price):
        raise OperationRefused("price_out_of_range")
    standing = get_standing(auction)
    if standing is not None:
        if standing.bidder == signer:
            raise OperationRefused("already_best")
        price = standing.bundles[0].price
        if not open_prices.beats(terms, item.price, weight_ppm, (price, standing.weight_ppm)):
            raise OperationRefused("bid_too_small")
    moves = _lock_open_deposit(books, auction, signer, item.price)
    auction.placed.pop(signer, None)
    if len(auction.placed) >= books.parameters.auction_bidders_max:
        del auction.placed[next(iter(auction.placed))]  # the worst: it can never win any more
    single = bundles.make_single(item.price)
    auction.placed[signer] = AuctionBid(signer, weight_ppm, single, books.time_ms)
    end_ms = open_prices.compute_end(
        terms, auction.opened_ms, auction.stage_deadline_ms, books.time_ms
    )
    extend_phase(books, auction, end_ms)
    _record_placed(books, auction, auction.placed[signer], moves)


def _lock_open_deposit(books: Books, auction: Auction, signer: bytes, price: int) -> list[Part]:
    """The moves that free the standing bid's deposit and lock that of a new one. Raises
    OperationRefused."""
    moves: list[Part] = []
    if (standing := get_standing(auction)) is not None:
        freed = compute_open_deposit(books, auction, standing.bundles[0].price)
        moves.append((standing.bidder, "locked", standing.bidder, "free", freed))
    deposit = compute_open_deposit(books, auction, price)
    books.require_free(signer, deposit)
    return [*moves, (signer, "free", signer, "locked", deposit)]


def _record_placed(books: Books, auction: Auction, bid: AuctionBid, moves: list[Part]) -> None:
    books.emit(
        BidPlaced(
            auction=auction.id,
            bidder=bid.bidder,
            weight_ppm=bid.weight_ppm,
            price=bid.bundles[0].price,
            deadline_ms=auction.stage_deadline_ms,
            moves=compute_moves(*moves),
        )
    )


def accept_price(books: Books, auction: Auction, signer: bytes, item: AcceptPrice) -> None:
    """Take an acceptance in a dutch auction. Before version 5 it ends the auction, at the price of
    this batch's time. Raises OperationRefused."""
    terms = auction.terms
    if auction.stage != "auction_accept":
        raise OperationRefused("too_late" if terms.kind == "dutch" else "not_dutch")
    weight_ppm = check_bidder(books, auction, signer)
    if books.rules.earliest_dutch:
        _place_acceptance(books, auction, signer, item.limit, weight_ppm)
        return
    elapsed_ms = books.time_ms - auction.opened_ms
    price = open_prices.compute_dutch_price(terms, elapsed_ms, weight_ppm)
    worse = price > item.limit if terms.direction == "forward" else price < item.limit
    if worse:
        raise OperationRefused("price_beyond_limit")
    locked = _lock_open_deposit(books, auction, signer, price)
    single = bundles.make_single(price)
    auction.placed[signer] = AuctionBid(signer, weight_ppm, single, books.time_ms)
    end_auction(books, auction, tuple(auction.placed.values()), locked)


def _place_acceptance(
    books: Books, auction: Auction, signer: bytes, limit: int, weight_ppm: int
) -> None:
    """Make an acceptance the standing bid, at the first step of the clock whose price meets
    `limit`. Its price and rank so do not depend on the time or order of batches, which the primary
    chooses."""
    terms = auction.terms
    elapsed_ms = open_prices.find_dutch_step(terms, limit, weight_ppm)
    if elapsed_ms is None:
        raise OperationRefused("price_beyond_limit")
    if signer in auction.placed:
        raise OperationRefused("already_best")
    if elapsed_ms > find_last_winning_ms(auction, signer):
        raise OperationRefused("too_late")
    price = open_prices.compute_dutch_price(terms, elapsed_ms, weight_ppm)
    moves = _lock_open_deposit(books, auction, signer, price)
    bid = AuctionBid(signer, weight_ppm, bundles.make_single(price), auction.opened_ms + elapsed_ms)
    auction.placed = {signer: bid}
    shorten_phase(books, auction, max(bid.time_ms + CLOSING_MS, books.time_ms + 1))
    _record_placed(books, auction, bid, moves)


def find_last_winning_ms(auction: Auction, bidder: bytes) -> int:
    """The last time on a Dutch auction's clock, in milliseconds after the opening, at whose price
    `bidder` can still win; negative if there is none. A random draw breaks ties within one step."""
    standing = get_standing(auction)
    if standing is None:
        return auction.terms.bid_ms - 1
    own_draw, rival_draw = (
        compute_draw(b"dutch", auction.id, key) for key in (bidder, standing.bidder)
    )
    standing_ms = standing.time_ms - auction.opened_ms
    loses_tie = own_draw > rival_draw
    return standing_ms - 1 if loses_tie else standing_ms


def close_open(books: Books, auction: Auction) -> None:
    """The time for open bids is over: the standing one wins, if there is one."""
    end_auction(books, auction, tuple(auction.placed.values()))


def get_standing(auction: Auction) -> AuctionBid | None:
    """The best open bid."""
    if auction.placed:
        return auction.placed[next(reversed(auction.placed))]
    return None


def compute_open_deposit(books: Books, auction: Auction, price: int) -> int:
    """The deposit of an open bid: its price in a forward auction, and a flat amount in a reverse
    one."""
    if auction.terms.direction == "forward":
        return price
    return compute_bid_deposit(books.parameters, auction.terms)
