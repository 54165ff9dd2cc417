"""The rules for a seller whose owner's code sets its prices: its bids, and the sales that it sees.

That code is not pure, so a sealed bid cannot be revealed by deciding again. Bids are therefore
limited to four significant digits: a seller that has lost its memory finds the bid behind its own
commitment by trying them all.

Calls have no auction and no public outcome. `CallRounds` infers wins and losses from the buyers'
requests for quotes, the calls that follow, and the asks that rivals publish.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from crdt.facts.auctions import BundleBid
from protocols.agents.strategies import PASS, Chance, Decision, View
from protocols.ledger.duties import Duty

EXACT_PRICE_MAX = 10_000
"""Bids for one input are exact up to this price. Higher ones keep four significant digits."""
SALES_MAX = 20
"""The number of recent winning prices that the owner's code sees."""
DEMAND_MS = 12_000
"""How long a request for a quote shows that its buyer is calling. A busy buyer asks every 10 s."""
LOSS_MS = 3_000
"""A request for a quote that brings no call in this time counts as lost."""
POSTS_BURST_MAX, POST_INTERVAL_MS = 60, 30_000
"""A changed ask is published at once POSTS_BURST_MAX times, and then once in POST_INTERVAL_MS."""


def make_bid(duty: Duty, price: int | None) -> int | None:
    """The bid for a task at `price` for each input; None for a pass, or above the budget."""
    if price is None or max(price, 1) * duty.items > duty.budget:
        return None
    scale = 1
    while price // scale >= EXACT_PRICE_MAX:
        scale *= 10
    return max(price - price % scale, 1) * duty.items


def list_possible_bids(duty: Duty) -> Iterator[int]:
    """Yield the bids to try against a commitment whose price is not known. They include every
    result of `make_bid`, and the lower bids of a shipped strategy whose costs have changed."""
    yield duty.budget
    if duty.run_us and duty.items > 1:  # a price by time is for the whole pack
        yield from range(1, duty.budget)[:EXACT_PRICE_MAX]
    first, step = duty.items, duty.items
    while first < duty.budget:
        end = EXACT_PRICE_MAX * step
        yield from range(first, min(end, duty.budget), step)
        first, step = end, 10 * step


@dataclass(slots=True)
class PostedAsk:
    """The price that such a seller has published, as a strategy. It decides whether a check or a
    vote pays enough: buyers choose those fees by the published prices."""

    price: int
    _free_at_ms: int = 0
    """The time at which the whole burst of publications is available again."""

    def decide(self, view: View, rng: Chance) -> Decision:
        worth = view.worth[0]
        price = max(self.price, 1)
        return Decision((BundleBid(worth.lots, price),)) if price <= worth.limit else PASS

    def move(self, price: int, now_ms: int) -> None:
        """Change the price, unless it has changed too often: each change is gossiped to all."""
        free_at_ms = max(self._free_at_ms, now_ms) + POST_INTERVAL_MS
        if price != self.price and free_at_ms <= now_ms + POSTS_BURST_MAX * POST_INTERVAL_MS:
            self.price, self._free_at_ms = price, free_at_ms


@dataclass(slots=True)
class RecentPrices:
    """The prices that recently won, oldest first, and this seller's part in the last sale."""

    prices: tuple[int, ...] = ()
    won_last: bool = False
    last_bid: int | None = None

    def add(self, price: int, bid: int | None, *, has_won: bool) -> None:
        self.prices = (*self.prices, price)[-SALES_MAX:]
        self.won_last = has_won
        self.last_bid = self.last_bid if bid is None else bid


class CallRounds:
    """The market of one capability's calls, as one seller sees it, in rounds of about a second."""

    def __init__(self) -> None:
        self.sales = RecentPrices()
        self._demand_until_ms = 0
        self._lost_at_ms: int | None = None
        """The time at which a request for a quote counts as lost, unless a call comes first."""
        self._has_sold = False
        self._rival_at_start: int | None = None
        self._rival_at_sale: int | None = None

    def note_idle(self, rival: int | None) -> None:
        """Note the lowest price of a rival at a time without demand."""
        self._rival_at_start = rival

    def note_request(self, now_ms: int) -> None:
        """Note that a buyer has asked for a quote."""
        self._demand_until_ms = now_ms + DEMAND_MS
        self._lost_at_ms = self._lost_at_ms or now_ms + LOSS_MS

    def note_call(self, now_ms: int) -> None:
        self._demand_until_ms = now_ms + DEMAND_MS
        self._lost_at_ms = None
        self._has_sold = True

    def has_demand(self, now_ms: int) -> bool:
        return now_ms < self._demand_until_ms

    def close_round(self, quote: int | None, rival: int | None, now_ms: int) -> None:
        """Record a win or a loss at the price `quote`, if there was one. `rival` is the lowest
        price that another seller has published.

        A round without a call is lost if a buyer asked and has not called for long, or a rival is
        no dearer. A rival's price does not count if this seller has sold against it before: buyers
        may know that rival to be bad.
        """
        has_sold, self._has_sold = self._has_sold, False
        rival_at_start, self._rival_at_start = self._rival_at_start, rival
        if quote is None:
            self._lost_at_ms = None
        elif has_sold:
            self._rival_at_sale = rival_at_start  # a later cut may have ended the calls
            self.sales.add(quote, quote, has_won=True)
        elif rival is not None and rival <= quote and rival != self._rival_at_sale:
            self._lost_at_ms = None
            self.sales.add(rival, quote, has_won=False)
        elif self._lost_at_ms is not None and now_ms >= self._lost_at_ms:
            self._lost_at_ms = None
            self.sales.add(quote, quote, has_won=False)
