"""Ends a general auction: finds winners and prices, and releases or burns the deposits, all in one
ledger record.
"""

from collections.abc import Mapping, Sequence

from crdt.facts import COMMON
from crdt.facts.auctions import AuctionAward, AuctionBid, AuctionEnded
from protocols.auction.clearing import AuctionOutcome, Contest, NeedsSolution, clear
from protocols.auction.several_lots import ProposedSolution
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.auction_model import Agreement, Auction, list_opened
from protocols.ledger.auctions import variables
from protocols.ledger.auctions.phases import enter_phase, remove_auction
from protocols.ledger.auctions.solutions import await_solution
from protocols.ledger.auctions.terms import compute_bid_deposit, compute_seller_deposit
from protocols.ledger.books import Books

Deposits = Mapping[bytes, int]
"""What each bidder has locked."""


def end_sealed(books: Books, auction: Auction) -> None:
    """End the reveal phase. The deposits of unrevealed bids burn: otherwise the opener's sybils
    could choose at no cost which of their bids to reveal.
    """
    end_auction(books, auction, list_opened(auction))


def end_solution(books: Books, auction: Auction) -> None:
    """End the phase for submitting better winners, and settle with the best solution."""
    bids = list_opened(auction)
    candidate = ProposedSolution(auction.solution, auction.proof)
    outcome = clear(_make_contest(books, auction, bids, candidate))
    assert isinstance(outcome, AuctionOutcome)  # a solution was given, so `clear` asks for none
    settle_outcome(books, auction, bids, outcome)


def end_auction(
    books: Books,
    auction: Auction,
    bids: tuple[AuctionBid, ...],
    locked: Sequence[Part] = (),
) -> None:
    """Compute the outcome of `bids` and settle it; the moves in `locked` are made first. An outcome
    that is not proven optimal waits for submitted solutions.
    """
    outcome = clear(_make_contest(books, auction, bids))
    if isinstance(outcome, NeedsSolution):
        await_solution(books, auction, outcome.found)
    else:
        settle_outcome(books, auction, bids, outcome, locked)


def _make_contest(
    books: Books,
    auction: Auction,
    bids: tuple[AuctionBid, ...],
    submitted: ProposedSolution | None = None,
) -> Contest:
    return Contest(
        auction.id,
        auction.terms,
        auction.opened_ms,
        bids,
        auction.seed,
        _get_work_max(books, auction),
        submitted,
    )


def _get_work_max(books: Books, auction: Auction) -> int:
    if auction.terms.kind == "combinatorial":
        return books.parameters.auction_work_max
    return 0


def settle_outcome(
    books: Books,
    auction: Auction,
    bids: tuple[AuctionBid, ...],
    outcome: AuctionOutcome,
    locked: Sequence[Part] = (),
) -> None:
    """Record the auction's result, return or burn the bidders' deposits, pay or escrow the prices,
    and begin the deliveries."""
    terms = auction.terms
    deposits = _list_deposits(books, auction)
    silent = tuple(
        key
        for key, bid in sorted(auction.bids.items())
        if bid.commitment is not None and bid.bundles is None
    )
    parts: list[Part] = [(key, "locked", COMMON, "burned", deposits[key]) for key in silent]
    awards_by_winner = {award.winner: award for award in outcome.awards}
    for key in sorted(deposits):
        if key not in awards_by_winner and key not in silent:
            parts.append((key, "locked", key, "free", deposits[key]))
    for award in outcome.awards:
        parts += _pay_award(books, auction, award, deposits[award.winner])
    parts += _return_rest(books, auction, outcome.awards)
    needs_delivery = bool(terms.delivery_ms and awards_by_winner)
    books.emit(
        AuctionEnded(
            auction=auction.id,
            opener=auction.opener,
            terms=terms,
            opened_ms=auction.opened_ms,
            seed=auction.seed,
            bids=bids,
            silent=silent,
            awards=outcome.awards,
            gap_ppm=outcome.gap_ppm,
            deadline_ms=books.time_ms + terms.delivery_ms if needs_delivery else None,
            work_max=_get_work_max(books, auction),
            proof=auction.proof,
            moves=compute_moves(*locked, *parts),
        )
    )
    auction.bids = {}
    auction.placed = {}
    auction.solution = ()
    auction.proof = None
    auction.solvers = {}
    if needs_delivery:
        _await_delivery(books, auction)
    else:
        remove_auction(books, auction)
    variables.note_result(books, auction.id, outcome.awards)


def _list_deposits(books: Books, auction: Auction) -> Deposits:
    """The locked deposits, by bidder: of all committed bids, or of the best open bid."""
    flat_deposit = compute_bid_deposit(books.parameters, auction.terms)
    if not auction.placed:
        return {
            key: flat_deposit for key, bid in auction.bids.items() if bid.commitment is not None
        }
    best_bid = auction.placed[next(reversed(auction.placed))]
    is_forward = auction.terms.direction == "forward"
    return {best_bid.bidder: best_bid.bundles[0].price if is_forward else flat_deposit}


def _pay_award(books: Books, auction: Auction, award: AuctionAward, deposit: int) -> list[Part]:
    """Pay the seller at once, or put the price into escrow until the delivery."""
    winner, price, opener = award.winner, award.price, auction.opener
    delivered = auction.terms.delivery_ms > 0
    if auction.terms.direction == "forward":
        rest: Part = (winner, "locked", winner, "free", deposit - price)
        if not delivered:
            return [(winner, "locked", opener, "free", price), rest]
        kept = compute_seller_deposit(books.parameters, auction.terms)
        auction.deposit -= kept
        auction.agreements[winner] = Agreement(award, kept)
        return [(winner, "locked", winner, "escrow", price), rest]
    auction.escrow -= price
    if not delivered:
        return [
            (opener, "escrow", winner, "free", price),
            (winner, "locked", winner, "free", deposit),
        ]
    auction.agreements[winner] = Agreement(award, deposit)
    return []


def _return_rest(books: Books, auction: Auction, awards: Sequence[AuctionAward]) -> list[Part]:
    """Return what the opener had set aside for awards that were not made."""
    opener = auction.opener
    parts: list[Part] = [
        (opener, "escrow", opener, "free", auction.escrow),
        (opener, "locked", opener, "free", auction.deposit),
    ]
    auction.escrow = auction.deposit = 0
    return parts


def _await_delivery(books: Books, auction: Auction) -> None:
    sellers = {auction.opener}
    if auction.terms.direction == "reverse":
        sellers = set(auction.agreements)
    enter_phase(books, auction, "auction_delivery", sellers, auction.terms.delivery_ms)
