"""Settles a general auction after its result: the seller delivers, and the payer accepts.

The price waits in the payer's escrow, and the seller's deposit is locked. A payer that stays silent
pays in full. If nothing is delivered, the payer gets the price back, and the seller's deposit. A
payer that withholds part of a price cannot keep it: nothing proves what was delivered, so the
withheld part burns.
"""

from typing import Literal

from crdt.facts.auctions import Delivered, DeliveryEnded
from crdt.moves import COMMON
from protocols.ledger.amounts import Part, compute_moves, compute_share
from protocols.ledger.auction_model import Agreement, Auction
from protocols.ledger.auctions.phases import enter_phase, remove_auction
from protocols.ledger.books import Books
from protocols.ledger.operations.auctions import AcceptDelivery, Deliver
from protocols.ledger.refused import OperationRefused


def deliver(books: Books, auction: Auction, signer: bytes, item: Deliver) -> None:
    """Record the seller's claim that it has delivered. Raises OperationRefused."""
    agreement = _find_agreement(auction, item.winner)
    if signer != get_seller(auction, item.winner):
        raise OperationRefused("not_yours")
    if auction.stage != "auction_delivery":
        raise OperationRefused("too_late")
    if agreement.delivered:
        raise OperationRefused("already_delivered")
    agreement.delivered = True
    books.emit(
        Delivered(
            auction=auction.id, winner=item.winner, party=signer, blob=item.blob, note=item.note
        )
    )
    has_more_to_deliver = any(
        get_seller(auction, winner) == signer and not other.delivered
        for winner, other in auction.agreements.items()
    )
    if not has_more_to_deliver:
        books.hear(auction, signer)


def accept_delivery(books: Books, auction: Auction, signer: bytes, item: AcceptDelivery) -> None:
    """Pay the share of the price that the payer accepts; the rest burns. Raises
    OperationRefused."""
    agreement = _find_agreement(auction, item.winner)
    if signer != get_payer(auction, item.winner):
        raise OperationRefused("not_yours")
    if not agreement.delivered:
        raise OperationRefused("not_delivered")
    paid = compute_share(agreement.award.price, item.paid_ppm)
    _end_agreement(books, auction, item.winner, "accepted", paid)
    if not any(get_payer(auction, winner) == signer for winner in auction.agreements):
        books.hear(auction, signer)


def close_delivery(books: Books, auction: Auction) -> None:
    """Close the delivery phase: refund undelivered awards, and wait for the other payers."""
    for winner, agreement in sorted(auction.agreements.items()):
        if not agreement.delivered:
            _end_agreement(books, auction, winner, "undelivered", 0)
    payers = {get_payer(auction, winner) for winner in auction.agreements}
    if payers:
        enter_phase(books, auction, "auction_acceptance", payers, auction.terms.accept_ms)
    else:
        remove_auction(books, auction)


def close_acceptance(books: Books, auction: Auction) -> None:
    """Payers that have not answered pay in full."""
    for winner, agreement in sorted(auction.agreements.items()):
        _end_agreement(books, auction, winner, "silent", agreement.award.price)
    remove_auction(books, auction)


def get_seller(auction: Auction, winner: bytes) -> bytes:
    if auction.terms.direction == "forward":
        return auction.opener
    return winner


def get_payer(auction: Auction, winner: bytes) -> bytes:
    if auction.terms.direction == "forward":
        return winner
    return auction.opener


def _find_agreement(auction: Auction, winner: bytes) -> Agreement:
    agreement = auction.agreements.get(winner)
    if agreement is None:
        raise OperationRefused("no_agreement")
    return agreement


def _end_agreement(
    books: Books,
    auction: Auction,
    winner: bytes,
    outcome: Literal["accepted", "silent", "undelivered"],
    paid: int,
) -> None:
    agreement = auction.agreements.pop(winner)
    payer, seller = get_payer(auction, winner), get_seller(auction, winner)
    price = agreement.award.price
    if outcome == "undelivered":
        parts: list[Part] = [
            (payer, "escrow", payer, "free", price),
            (seller, "locked", payer, "free", agreement.deposit),
        ]
    else:
        parts = [
            (payer, "escrow", seller, "free", paid),
            (payer, "escrow", COMMON, "burned", price - paid),
            (seller, "locked", seller, "free", agreement.deposit),
        ]
    books.emit(
        DeliveryEnded(
            auction=auction.id,
            winner=winner,
            outcome=outcome,
            price=price,
            paid=paid,
            moves=compute_moves(*parts),
        )
    )
