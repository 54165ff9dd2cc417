"""The auction for a machine's next turn. Bids and prices are percentages of a command's rate."""

from collections.abc import Mapping

from econode.exec.formats.queue_messages import NO_BID, RESERVE
from protocols.auction.mechanisms import Bid, award_forward


def compute_price(buyer: bytes, bid: int, rivals: Mapping[bytes, int]) -> int:
    """The second price for a turn. `rivals` has the highest bid of each buyer that goes on waiting.

    Without any, the bid has bought nothing, and costs nothing.
    """
    if bid < RESERVE or not rivals:
        return NO_BID
    # A higher rival did not fit, so it was no candidate for this turn.
    bids = {**{key: other for key, other in rivals.items() if other <= bid}, buyer: bid}
    (award,) = award_forward([Bid(*pair, 1) for pair in bids.items()], RESERVE, b"", b"")
    return min(bid, award.price)


def raise_rate(rate: int, bid: int) -> int:
    """The highest rate that a command with this bid may pay."""
    return rate * bid // NO_BID
