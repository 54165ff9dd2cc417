"""Dispatches operations on general auctions to the functions that execute them."""

from protocols.ledger.auctions import bids as auction_bids
from protocols.ledger.auctions import deliveries
from protocols.ledger.auctions import phases as auctions
from protocols.ledger.auctions import solutions as auction_solutions
from protocols.ledger.books import Books
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CancelAuction,
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.solutions import SubmitSolution


def execute(books: Books, ordered: OrderedOperation, body: AnyBody) -> None:
    """Execute an operation on general auctions; bodies of other kinds are ignored. Raises
    Refused."""
    signer = ordered.signer
    match body:
        case OpenAuction():
            auctions.open_auction(books, ordered, body)
        case CancelAuction():
            auctions.cancel_auction(books, signer, body)
        case CommitAuctionBid():
            auctions.speak(books, signer, body.auction, body, auction_bids.commit)
        case RevealAuctionBid():
            auctions.speak(books, signer, body.auction, body, auction_bids.reveal)
        case PlaceBid():
            auctions.speak(books, signer, body.auction, body, auction_bids.place_bid)
        case AcceptPrice():
            auctions.speak(books, signer, body.auction, body, auction_bids.accept_price)
        case Deliver():
            auctions.speak(books, signer, body.auction, body, deliveries.deliver)
        case SubmitSolution():
            auctions.speak(books, signer, body.auction, body, auction_solutions.submit)
        case AcceptDelivery():
            auctions.speak(books, signer, body.auction, body, deliveries.accept_delivery)
