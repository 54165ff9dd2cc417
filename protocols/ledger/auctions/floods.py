"""Rate-limits each bidder's bids in general auctions.

Each bidder has a token bucket, stored as one integer (the generic cell rate algorithm, ITU-T
I.371): the agreed time until which its allowance is used up. Each bid adds `bid_interval_ms`, and
that time may be up to `bid_burst` bids ahead of the present. Bidders that were invited or listed
and may bid only once, as in a task's auction, are not limited.
"""

from protocols.ledger.books import Books
from protocols.ledger.refused import OperationRefused


def take_bid(books: Books, bidder: bytes) -> None:
    """Count a bid that is about to be made. Raises OperationRefused: `bid_flood`."""
    parameters = books.parameters
    used_until_ms = max(books.bidders.get(bidder, 0), books.time_ms) + parameters.bid_interval_ms
    if used_until_ms - books.time_ms > parameters.bid_burst * parameters.bid_interval_ms:
        raise OperationRefused("bid_flood")
    books.bidders[bidder] = used_until_ms


def forget_idle(books: Books) -> None:
    """Forget the bidders whose token buckets are full again. Only accounts that bid within the last
    `bid_burst * bid_interval_ms` remain."""
    for bidder in [
        key for key, used_until_ms in books.bidders.items() if used_until_ms <= books.time_ms
    ]:
        del books.bidders[bidder]
