"""Price rules of the open auctions, on integers. In an english auction bids outdo each other; in a
dutch one the price moves by the clock until somebody accepts it.

Both weight bids by reputation, as sealed auctions do. A buyer's bid (forward auction) counts as
price times weight, and a seller's (reverse auction) as price over weight. The winner trades at its
own bid or at the price that it accepted, so it never has to make a loss. In a dutch auction
truthful bidding is not a dominant strategy. In an english one it is best to bid up to one's value
and no further (up to the increment).
"""

from bisect import bisect_left

from crdt.facts.auctions import AuctionTerms

PPM = 1_000_000


def beats(terms: AuctionTerms, price: int, weight_ppm: int, standing: tuple[int, int]) -> bool:
    """Whether a bid in an english auction replaces the `standing` (price, weight in ppm). After
    weighting, it must be better by at least the auction's increment.
    """
    other, other_ppm = standing
    if terms.direction == "forward":
        return price * weight_ppm >= (other + terms.increment) * other_ppm
    return price * other_ppm <= (other - terms.increment) * weight_ppm


def compute_next_bid(terms: AuctionTerms, weight_ppm: int, standing: tuple[int, int]) -> int:
    """The price closest to the `standing` bid (price, weight in ppm) that `beats` it. The result is
    below 1 if no valid price does.
    """
    other, other_ppm = standing
    if terms.direction == "forward":
        return -(-(other + terms.increment) * other_ppm // weight_ppm)
    return (other - terms.increment) * weight_ppm // other_ppm


def is_within(terms: AuctionTerms, price: int) -> bool:
    """True for a price that an english auction of these terms may end at."""
    limit = terms.lots[0].limit
    if terms.direction == "forward":
        return limit <= price <= terms.cap
    return price <= limit


def compute_end(terms: AuctionTerms, opened_ms: int, end_ms: int, now_ms: int) -> int:
    """The end of an english auction after a bid at `now_ms`. A late bid extends the auction, up to
    a hard deadline. A bid that is ordered after that deadline extends nothing.
    """
    hard_ms = opened_ms + terms.bid_ms + terms.extend_ms_max
    moved_ms = min(now_ms + terms.extend_ms, hard_ms)
    return max(end_ms, moved_ms) if moved_ms > now_ms else end_ms


def compute_clock(terms: AuctionTerms, elapsed_ms: int) -> int:
    """The price of a dutch auction `elapsed_ms` after it was opened: it moves by `step` every
    `step_ms`, down to the reserve (forward) or up to the budget (reverse)."""
    moved = terms.step * (max(0, elapsed_ms) // terms.step_ms)
    limit = terms.lots[0].limit
    if terms.direction == "forward":
        return max(limit, 1, terms.start - moved)
    return min(limit, terms.start + moved)


def compute_dutch_price(terms: AuctionTerms, elapsed_ms: int, weight_ppm: int) -> int:
    """The price for a bidder of this weight that accepts now. At full weight it is the clock's
    price; with a lower weight a buyer pays a little more, and a seller gets a little less.
    """
    clock = compute_clock(terms, elapsed_ms)
    if terms.direction == "forward":
        return min(terms.cap, -(-clock * PPM // weight_ppm))
    return max(1, clock * weight_ppm // PPM)


def find_dutch_step(terms: AuctionTerms, limit: int, weight_ppm: int) -> int | None:
    """The first time, in milliseconds after the opening, at which a dutch auction's price is
    `limit` or better for a bidder of this weight; None if that is not within `bid_ms`.
    """

    def meets_limit(elapsed_ms: int) -> bool:
        price = compute_dutch_price(terms, elapsed_ms, weight_ppm)
        if terms.direction == "forward":
            return price <= limit
        return price >= limit

    steps = range(0, terms.bid_ms, terms.step_ms)
    index = bisect_left(steps, True, key=meets_limit)
    return steps[index] if index < len(steps) else None
