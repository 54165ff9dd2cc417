"""The posted price of each capability, which follows demand, and halts of its market.

A posted price moves once per interval, by an eighth at most: up when more than the target share of
the sellers' capacity was in use, down when less (EIP-1559, Buterin et al. 2019). It binds nobody:
it tells buyers what to expect and to budget. From version 2 of the rules on it does not rise beyond
the largest budget that somebody offers: nobody would pay more.

A halt stops new auctions of a capability for a while, when awarded prices have moved away from
their mean: the cause may be a mistake or manipulation. Tasks that are already awarded continue.
Where tasks differ in size their prices do, too, so from version 2 on a network has halts only if
its genesis asks for them.
"""

from collections import Counter
from typing import Final

from msgspec.structs import replace

from crdt.facts import MarketHalted, MarketReopened, PricePosted
from identity.schema import U63_MAX
from protocols.genesis import PPM
from protocols.ledger.availability import get_sellers
from protocols.ledger.books import Books
from protocols.ledger.market_model import Market, PriceBucket
from protocols.ledger.sellers import ELIGIBLE, PRESENT

BUCKETS_MAX: Final = 30
"""The number of time slices in the window of the mean price; awards expire a slice at a time."""
INTERVALS_MAX: Final = 64
"""After a gap without batches, the price is updated for at most this many missed intervals. That is
enough to lower it to a five-thousandth."""
STEP: Final = 8
"""A price moves by at most 1/STEP of itself in one interval."""


def compute_price(price: int, used_ppm: int, target_ppm: int) -> int:
    """The price after an interval in which `used_ppm` of the capacity was in use; at least 1."""
    if used_ppm > target_ppm:
        return price + max(price * (used_ppm - target_ppm) // target_ppm // STEP, 1)
    return max(1, price - price * (target_ppm - used_ppm) // target_ppm // STEP)


def bound_price(price: int, former: int, budget_max: int) -> int:
    """Cap the new `price` at `budget_max`, but lower it by at most an eighth of `former`."""
    return price if price <= budget_max else max(budget_max, former - former // STEP)


def is_halted(books: Books, capability: bytes) -> bool:
    market = books.markets.get(capability)
    return market is not None and market.halted_until_ms is not None


def next_due_ms(books: Books) -> int | None:
    """The next time at which a halt ends or, while tasks are under way, a price is updated."""
    due = []
    for market in books.markets.values():
        if market.halted_until_ms is not None:
            due.append(market.halted_until_ms)
        elif books.tasks:
            due.append((market.interval + 1) * books.parameters.price_interval_ms)
    return min(due, default=None)


def pass_time(books: Books) -> None:
    """End due halts and update the prices of finished intervals, in the order of capabilities. Drop
    markets that have neither sellers nor tasks.
    """
    if not books.markets:
        return
    interval = books.time_ms // books.parameters.price_interval_ms
    demand: _Demand | None = None
    for capability in sorted(books.markets):
        market = books.markets[capability]
        until_ms = market.halted_until_ms
        if until_ms is not None and books.time_ms >= until_ms:
            market = _reopen(books, market)
        if interval > market.interval:
            if demand is None:
                demand = _Demand(books)
            _begin_interval(books, market, interval, demand)


def note_award(books: Books, capability: bytes, price: int) -> None:
    """An auction of the capability was awarded at `price`; halt its market if that is due."""
    market = books.markets.get(capability)
    if market is None:
        interval = books.time_ms // books.parameters.price_interval_ms
        market = Market(capability, price, interval, in_force=0)
        _post(books, market, market, agreements=1, intervals=0)
    market = replace(market, awarded=market.awarded + 1)
    if market.halted_until_ms is None:
        market = _watch(books, market, price) if _has_halts(books) else _forget(market)
    books.markets[capability] = market


# --- posted prices -----------------------------------------------------------------------------


class _Demand:
    """The awarded tasks and the largest budget of each capability, at the end of an interval."""

    def __init__(self, books: Books) -> None:
        self.in_force: Counter[bytes] = Counter()
        self.largest_budgets: dict[bytes, int] = {}
        """The largest budget for one item among the tasks."""
        for task in books.tasks.values():
            self.in_force[task.capability] += task.executor is not None
            budget = self.largest_budgets.get(task.capability, 0)
            self.largest_budgets[task.capability] = max(budget, task.budget // task.items)


def _begin_interval(books: Books, market: Market, interval: int, demand: _Demand) -> None:
    capability = market.capability
    in_force = demand.in_force[market.capability]
    is_offered = bool(get_sellers(books).count(capability, ELIGIBLE))
    if market.halted_until_ms is None:
        is_idle = not in_force and capability not in books.queue
        if is_idle and not is_offered:
            del books.markets[capability]
            return
        if books.rules.bounded_prices:  # without a bound it may be anything
            market = replace(market, price=min(market.price, U63_MAX))
        budget_max = demand.largest_budgets.get(capability, market.price)
        market = _update_price(books, market, interval - market.interval, in_force, budget_max)
    books.markets[capability] = replace(market, interval=interval, in_force=in_force, awarded=0)


def _update_price(
    books: Books, market: Market, intervals: int, in_force: int, budget_max: int
) -> Market:
    """Update the price for the `intervals` that have ended. The first uses the market's recorded
    demand; the later ones assume that `in_force` awarded tasks were under way. Without sellers
    there is no capacity, and the price stays."""
    capacity = _count_room(books, market.capability)
    if not capacity:
        return market
    agreements = market.in_force + market.awarded
    target_ppm = books.parameters.price_target_ppm
    price = market.price
    used_ppm = _compute_utilisation_ppm(agreements, capacity)
    for _ in range(1 + min(intervals - 1, INTERVALS_MAX)):
        previous_price = price
        price = compute_price(price, used_ppm, target_ppm)
        if books.rules.bounded_prices:
            price = bound_price(price, previous_price, budget_max)
        used_ppm = _compute_utilisation_ppm(in_force, capacity)
    updated = replace(market, price=price)
    if price != market.price:
        _post(books, market, updated, agreements, intervals)
    return updated


def _post(books: Books, former: Market, market: Market, agreements: int, intervals: int) -> None:
    capacity = _count_room(books, market.capability)
    books.emit(
        PricePosted(
            capability=market.capability,
            price=market.price,
            former=former.price,
            agreements=agreements,
            capacity=capacity,
            utilisation_ppm=_compute_utilisation_ppm(agreements, capacity),
            intervals=intervals,
        )
    )


def _compute_utilisation_ppm(agreements: int, capacity: int) -> int:
    return min(PPM, agreements * PPM // capacity) if capacity else 0


def _count_room(books: Books, capability: bytes) -> int:
    """The capacity of a market: how many tasks its unpaused sellers can hold."""
    return get_sellers(books).count(capability, PRESENT) * books.parameters.awards_active_max


# --- halts -------------------------------------------------------------------------------------


def _has_halts(books: Books) -> bool:
    return not books.rules.halts_by_genesis or books.parameters.wants_halts()


def _forget(market: Market) -> Market:
    """The market without its price history for halts, which an earlier version may have kept."""
    return replace(market, buckets=(), off_since_ms=None)


def _watch(books: Books, market: Market, price: int) -> Market:
    """Halt the market if awarded prices, including `price`, have been far from the recent mean for
    long enough. Otherwise add `price` to that mean."""
    rules = books.parameters
    index = books.time_ms // max(1, rules.halt_window_ms // BUCKETS_MAX)
    buckets = [bucket for bucket in market.buckets if bucket.index > index - BUCKETS_MAX]
    total = sum(bucket.total for bucket in buckets)
    awards = sum(bucket.awards for bucket in buckets)
    off_ms = None
    is_off = abs(price * awards - total) * PPM > rules.halt_deviation_ppm * total
    if awards >= rules.halt_awards_min and is_off:
        off_ms = books.time_ms if market.off_since_ms is None else market.off_since_ms
    if off_ms is not None and books.time_ms - off_ms >= rules.halt_after_ms and rules.halt_ms:
        return _halt(books, market, price, total, awards, off_ms)
    if buckets and buckets[-1].index == index:
        last = buckets.pop()
        bucket = PriceBucket(index, last.total + price, last.awards + 1)
    else:
        bucket = PriceBucket(index, price, 1)
    return replace(market, buckets=(*buckets, bucket), off_since_ms=off_ms)


def _halt(
    books: Books, market: Market, price: int, total: int, awards: int, since_ms: int
) -> Market:
    until_ms = books.time_ms + books.parameters.halt_ms
    if books.rules.bounded_prices:  # a sum of huge prices can exceed 63 bits
        total = min(total, U63_MAX)
    books.emit(
        MarketHalted(
            capability=market.capability,
            price=price,
            total=total,
            awards=awards,
            since_ms=since_ms,
            deadline_ms=until_ms,
        )
    )
    return replace(market, halted_until_ms=until_ms)


def _reopen(books: Books, market: Market) -> Market:
    """End a market's halt, and restart its mean price from the next awards."""
    waiting = len(books.queue.get(market.capability, ()))
    books.emit(MarketReopened(capability=market.capability, tasks=waiting))
    market = replace(_forget(market), halted_until_ms=None)
    books.markets[market.capability] = market
    return market
