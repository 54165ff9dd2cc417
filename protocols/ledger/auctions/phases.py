"""General auctions: opening, cancelling, and how their phases begin and end.

A phase closes like a task's (`lifecycle.py`): at once when all awaited accounts have responded.
Otherwise it closes after its deadline, once a quorum of members has listed the operations that they
still hold (inventories), or `inventory_phase_ms` later. An auction without listed bidders awaits
nobody, so only the inventories show whose bids must still be ordered.
"""

from collections.abc import Callable, Iterable

from crdt.facts.auctions import AuctionBegan, AuctionCancelled, AuctionPhase, AuctionTerms
from protocols.auction.commit_reveal import may_close
from protocols.ledger.amounts import compute_moves
from protocols.ledger.auction_model import OPEN_PHASES, Auction, compute_auction_id
from protocols.ledger.auctions.terms import (
    SEALED_KINDS,
    check_terms,
    compute_budget,
    compute_seller_deposit,
    count_awards_max,
)
from protocols.ledger.books import Books
from protocols.ledger.market_model import find_right
from protocols.ledger.operations.auctions import CancelAuction, OpenAuction
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused


def open_auction(books: Books, ordered: OrderedOperation, body: OpenAuction) -> None:
    """Check the terms, and open the signer's auction. Raises OperationRefused."""
    opener = ordered.signer
    terms = body.terms
    parameters = books.parameters
    if books.is_banned(opener):
        raise OperationRefused("banned")
    if len(books.auctions) >= parameters.auctions_open_max:
        raise OperationRefused("too_many_auctions")
    check_terms(parameters, opener, terms, books.semantics)
    committee = books.committee
    nonce = ordered.operation.nonce
    begin_auction(
        books, compute_auction_id(committee.network, committee.id, opener, nonce), opener, terms
    )


def begin_auction(books: Books, id_: bytes, opener: bytes, terms: AuctionTerms) -> None:
    """Begin an auction by terms that were checked. Raises OperationRefused when the opener cannot
    pay."""
    parameters = books.parameters
    escrow = compute_budget(terms)
    deposit = compute_seller_deposit(parameters, terms) * count_awards_max(terms)
    books.require_free(opener, escrow + deposit)
    books.opened_count += 1
    phase: AuctionPhase = "auction_commit"
    if terms.kind not in SEALED_KINDS:
        phase = "auction_bid" if terms.kind == "english" else "auction_accept"
    auction = Auction(
        number=books.opened_count,
        id=id_,
        opener=opener,
        terms=terms,
        opened_ms=books.time_ms,
        escrow=escrow,
        deposit=deposit,
        stage=phase,
        weights={key: books.reputation.weight_ppm(key) for key in terms.bidders},
    )
    books.auctions[auction.id] = auction
    enter_phase(books, auction, phase, terms.bidders, terms.bid_ms)
    books.emit(
        AuctionBegan(
            auction=auction.id,
            opener=opener,
            terms=terms,
            weights_ppm=tuple(auction.weights.values()),
            deadline_ms=auction.stage_deadline_ms,
            moves=compute_moves(
                (opener, "free", opener, "escrow", escrow),
                (opener, "free", opener, "locked", deposit),
            ),
        )
    )


def cancel_auction(books: Books, signer: bytes, body: CancelAuction) -> None:
    """Take an auction back before the first bid. Raises OperationRefused."""
    auction = check_cancelling(books, signer, body.auction)
    opener = auction.opener
    books.emit(
        AuctionCancelled(
            auction=auction.id,
            opener=opener,
            moves=compute_moves(
                (opener, "escrow", opener, "free", auction.escrow),
                (opener, "locked", opener, "free", auction.deposit),
            ),
        )
    )
    remove_auction(books, auction)


def check_cancelling(books: Books, signer: bytes, id_: bytes) -> Auction:
    """The auction, if `signer` may take it back now. Raises OperationRefused."""
    auction = find_auction(books, id_)
    if signer != auction.opener:
        raise OperationRefused("not_yours")
    if find_right(books.variables.values(), auction.id) is not None:
        raise OperationRefused("right_to_a_variable")
    if auction.stage not in OPEN_PHASES or auction.bids or auction.placed:
        raise OperationRefused("bids_are_in")
    return auction


# --- phases ------------------------------------------------------------------------------------


def enter_phase(
    books: Books, auction: Auction, phase: AuctionPhase, parties: Iterable[bytes], time_ms: int
) -> None:
    """Wait until each party has answered, or for `time_ms` milliseconds of agreed time."""
    books.forget_parties(auction)
    auction.stage = phase
    auction.stage_deadline_ms = books.time_ms + time_ms
    books.await_parties(auction, parties)
    books.schedule(auction, auction.stage_deadline_ms)
    books.touch(auction)


def extend_phase(books: Books, auction: Auction, deadline_ms: int) -> None:
    """Move the end of the phase to a later time; it is not overdue any more."""
    if deadline_ms > auction.stage_deadline_ms:
        books.clear_overdue(auction)
        auction.stage_deadline_ms = deadline_ms
        books.schedule(auction, deadline_ms)


def shorten_phase(books: Books, auction: Auction, deadline_ms: int) -> None:
    """Move the end of the phase to `deadline_ms`, which is in the future, if that is earlier."""
    if deadline_ms < auction.stage_deadline_ms:
        auction.stage_deadline_ms = deadline_ms
        books.schedule(auction, deadline_ms)


def set_overdue(books: Books, auction: Auction) -> None:
    """The deadline has passed: members are asked for inventories."""
    books.mark_overdue(auction)
    books.schedule(auction, books.time_ms + books.parameters.inventory_phase_ms)


def is_complete(books: Books, auction: Auction) -> bool:
    """True when the phase may close now."""
    if not auction.waiting and not may_bid_unasked(auction):
        return True
    if not auction.overdue:
        return False
    committee = books.committee
    inventories = {
        key: parties for key, parties in auction.inventories.items() if committee.is_member(key)
    }
    awaited = {party for parties in inventories.values() for party in parties}
    return may_close(inventories, sorted(awaited), committee.q, committee.f)


def may_bid_unasked(auction: Auction) -> bool:
    """True while unknown accounts may still take part, so only the deadline ends the phase."""
    if auction.stage == "auction_solution":
        return True
    if auction.stage not in OPEN_PHASES:
        return False
    return auction.stage != "auction_commit" or not auction.terms.bidders


def remove_auction(books: Books, auction: Auction) -> None:
    books.forget_parties(auction)
    del books.auctions[auction.id]


# --- operations of participants ----------------------------------------------------------------


def speak[Item](
    books: Books,
    signer: bytes,
    id_: bytes,
    item: Item,
    handle: Callable[[Books, Auction, bytes, Item], None],
) -> None:
    """Execute an operation of `signer` on an auction by calling `handle`. Even if it is refused, it
    was ordered, so inventories no longer keep the phase open for `signer`. Raises OperationRefused.
    """
    auction = find_auction(books, id_)
    auction.inventories = {
        member: tuple(party for party in parties if party != signer)
        for member, parties in auction.inventories.items()
    }
    books.touch(auction)
    handle(books, auction, signer, item)


def find_auction(books: Books, id_: bytes) -> Auction:
    auction = books.auctions.get(id_)
    if auction is None:
        raise OperationRefused("unknown_auction")
    return auction


def check_bidder(books: Books, auction: Auction, signer: bytes) -> int:
    """Check that `signer` may bid, and return its reputation weight: as of the opening for a listed
    bidder, else the present one. Raises OperationRefused.
    """
    if signer == auction.opener:
        raise OperationRefused("own_auction")
    if books.is_banned(signer):
        raise OperationRefused("banned")
    if auction.terms.bidders:
        if signer not in auction.weights:
            raise OperationRefused("not_listed")
        return auction.weights[signer]
    return books.reputation.weight_ppm(signer)
