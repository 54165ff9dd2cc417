"""Bidding strategies: `decide(view, rng)` says what an agent (a node's bidder) bids, or that it
passes.

A shipped strategy is pure: it knows only the view and `rng`, which is seeded by the agent's secret
and the auction, so a restarted agent decides the same again. A sealed bid for a task is revealed by
deciding once more, so a task's view holds nothing that changes in between. An owner's own strategy
need not be pure: it is asked once (`own_prices.py`).

In second-price, multi-unit, VCG and call auctions (`protocols/auction`), bidding the true cost or
value is best. Where winners pay their own bids, that earns nothing. There `truthful` shades its bid
by 1/n of the distance to the limit, with n bidders, which is best against rivals with uniformly
distributed values (Vickrey 1961; Krishna, Auction Theory, 2.3).

In a forward auction the agent buys lots (items); in a reverse one, such as a task's, it sells. In
an english auction bids outdo each other openly; in a dutch one the price moves by the clock until
somebody accepts it.
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Protocol

from crdt.facts import OfferedQuote
from crdt.facts.auctions import AuctionKind, BundleBid, Direction, Pricing
from econode.agents.pricing import JobToPrice
from econode.formats.fuel import INCLUDED_S
from econode.formats.pack_format import compute_item_bytes
from identity.schema import U63_MAX
from protocols.genesis import PPM
from protocols.ledger.duties import Duty
from protocols.ledger.task_terms import compute_time_price

KIB = 1024
MIB = 1024 * KIB
RIVALS_UNKNOWN = 3
"""The number of rivals to assume in an auction that is open to everybody."""
ONE_LOT = b"\x00"
"""A task's auction has a single lot, the task itself. This is its lot number."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of running a capability, in credits.

    `base` is for each run, `per_kib` for each started KiB of input, and `per_mib` for each whole
    MiB. `per_second` is for each started second of the task's lease (its allowed time) beyond
    INCLUDED_S.
    """

    base: int
    per_kib: int = 0
    margin_ppm: int = 0
    per_second: int = 0
    sells_fuel: bool = False
    """The lease sets this capability's instruction budget, so even a default lease is charged."""
    per_mib: int = 0
    second_price: int = 0
    """The price of a second of run time, in millionths of a credit; 0 without a price by time."""


Costs = Mapping[bytes, Cost]
"""Costs by capability id. An agent does not bid for a capability that has no entry."""


@dataclass(frozen=True, slots=True)
class Worth:
    """The value of a set of lots to the agent (forward), or their cost to it (reverse), in credits.

    `limit` is the lowest (forward) or the highest (reverse) valid bid for them.
    """

    lots: bytes
    amount: int
    limit: int


@dataclass(frozen=True, slots=True, kw_only=True)
class View:
    """The facts about an auction on which a strategy decides.

    `auction` is the id of the auction or task. `worth` lists the sets of lots to bid on; only one
    set can be won, except in a call auction, where each lot is traded separately. `capability` and
    `input_bytes` describe a task, and are None and 0 in other auctions. `cap` is the highest
    allowed bid in a forward auction. `rivals` is the number of other bidders, if the auction lists
    who may bid.

    `price` is the next valid bid in an english auction, or the current price in a dutch one.
    `leads` says whether the agent holds the best english bid.

    `free` is the agent's free credits, and `posted` the price posted for the capability. Each is
    None if it is unknown. Both are None for a task's sealed bid: they may change before the agent
    repeats its decision to reveal the bid.

    `job` has the load and the recent prices. Only an owner's own strategy gets it.
    """

    kind: AuctionKind
    direction: Direction
    worth: tuple[Worth, ...]
    auction: bytes = b""
    margin_ppm: int = 0
    capability: bytes | None = None
    input_bytes: int = 0
    pricing: Pricing = "vcg"
    cap: int = 0
    rivals: int | None = None
    price: int | None = None
    leads: bool = False
    free: int | None = None
    posted: int | None = None
    job: JobToPrice | None = None


@dataclass(frozen=True, slots=True)
class Decision:
    """A bid: a price for each set of lots. Without any bundles the agent passes.

    In a dutch auction the price is the one to wait for and accept; in an english one it is the next
    bid.
    """

    bundles: tuple[BundleBid, ...]


PASS = Decision(())


class Chance(Protocol):
    """The only source of randomness that a strategy may use."""

    def randrange(self, stop: int, /) -> int: ...


class Strategy(Protocol):
    """How an agent bids. A strategy may learn, but must repeat its decision for the same view and
    rng until its sealed bid in that auction is revealed.
    """

    def decide(self, view: View, rng: Chance) -> Decision: ...


class CostPlus:
    """Asks its cost plus the margin when it sells, and offers its value less the margin when it
    buys. In english and dutch auctions that price is its limit.
    """

    def decide(self, view: View, rng: Chance) -> Decision:
        return _bid(view, lambda worth: _add_margin(view, worth))


class Truthful:
    """Bids the true cost or value where that is best, and else shades it. In an english auction it
    bids by the increment, up to its value or down to its cost.
    """

    def decide(self, view: View, rng: Chance) -> Decision:
        if _pays_own_price(view):
            return _bid(view, lambda worth: _shade(view, worth))
        return _bid(view, lambda worth: worth.amount)


class Underbid:
    """Asks for 1 credit whatever the work costs, to win every reverse auction that it can. Buys
    nothing.
    """

    def decide(self, view: View, rng: Chance) -> Decision:
        if view.direction == "forward":
            return PASS
        return _bid(view, lambda worth: 1)


cost_plus = CostPlus()
truthful = Truthful()
underbid = Underbid()
STRATEGIES: dict[str, Strategy] = {
    "cost_plus": cost_plus,
    "truthful": truthful,
    "underbid": underbid,
}


def compute_cost(cost: Cost, input_bytes: int, lease_ms: int = 0) -> int:
    """The seller's cost of one run, without its margin. `lease_ms` is the task's allowed time."""
    started_kib = -(-input_bytes // KIB)
    started_seconds = -(-lease_ms // 1_000)
    by_size = cost.per_kib * started_kib + cost.per_mib * (input_bytes // MIB)
    by_time = cost.per_second * max(0, started_seconds - INCLUDED_S)
    return cost.base + by_size + by_time


def flatten_cost(cost: Cost, input_bytes: int, run_us: int, items: int = 1) -> Cost:
    """The flat cost of a whole task of `items` inputs that states its run time.

    `cost` is returned unchanged if it has no price by time, or no run time is stated.
    """
    if not (run_us and cost.second_price):
        return cost
    by_size = compute_cost(replace(cost, base=0), input_bytes)
    by_time = compute_time_price(cost.second_price, run_us, items)
    return Cost(items * by_size + by_time, margin_ppm=cost.margin_ppm)


def count_priced_units(duty: Duty, cost: Cost) -> int:
    """The number by which a seller multiplies its unit price to get its bid: the task's number of
    inputs, or 1 if the whole task is priced by its run time.
    """
    return 1 if duty.run_us and cost.second_price else duty.items


def compute_ask(cost: Cost, input_bytes: int, lease_ms: int = 0) -> int:
    """The price that `cost_plus` bids for such a run. No other strategy asks for more."""
    run_cost = compute_cost(cost, input_bytes, lease_ms)
    return min(max(1, run_cost + run_cost * cost.margin_ppm // PPM), U63_MAX)


def make_offered_quote(capability: bytes, cost: Cost, strategy: Strategy) -> OfferedQuote | None:
    """The price formula that an agent with this cost and strategy publishes in its offer. None for
    a strategy that is not built in, whose bids cannot be foreseen.
    """
    if isinstance(strategy, Underbid):
        return OfferedQuote(capability, 1, 0, 0, 0, 0)
    if not isinstance(strategy, CostPlus | Truthful):
        return None
    margin_ppm = cost.margin_ppm if isinstance(strategy, CostPlus) else 0
    rates = (cost.base, cost.per_kib, cost.per_mib, cost.per_second, margin_ppm)
    return OfferedQuote(capability, *(min(rate, U63_MAX) for rate in rates))


def view_duty(duty: Duty, cost: Cost) -> View:
    """The view of a task's auction for a seller with this cost. Cost and budget are for one unit of
    the task; the bid is the unit price times `count_priced_units`.
    """
    is_charged = cost.sells_fuel or not duty.is_lease_chosen
    size = compute_item_bytes(duty.input_bytes, duty.items)
    run_cost = compute_cost(
        flatten_cost(cost, size, duty.run_us, duty.items), size, duty.lease_ms if is_charged else 0
    )
    return View(
        kind="vickrey",
        direction="reverse",
        auction=duty.task,
        worth=(Worth(ONE_LOT, run_cost, duty.budget // count_priced_units(duty, cost)),),
        margin_ppm=cost.margin_ppm,
        capability=duty.capability,
        input_bytes=size,
    )


class SeededChance:
    """Deterministic randomness: the SHA-256 of the seed and a counter."""

    def __init__(self, seed: bytes) -> None:
        self._seed = seed
        self._count = 0

    def randrange(self, stop: int, /) -> int:
        """An integer from 0 to `stop` - 1; `stop` is far below 2^256."""
        self._count += 1
        digest = hashlib.sha256(self._seed + self._count.to_bytes(8)).digest()
        return int.from_bytes(digest) % stop


def get_price(decision: Decision) -> int | None:
    """The price of a decision about one lot, None for a pass."""
    return decision.bundles[0].price if decision.bundles else None


def _add_margin(view: View, worth: Worth) -> int:
    margin = worth.amount * view.margin_ppm // PPM
    if view.direction == "forward":
        return worth.amount - margin
    return worth.amount + margin


def _pays_own_price(view: View) -> bool:
    is_first_price = view.kind in ("first_price", "dutch")
    return is_first_price or (view.kind == "combinatorial" and view.pricing == "pay_as_bid")


def _shade(view: View, worth: Worth) -> int:
    """The own value or cost moved a share of 1/n towards the limit, in the agent's favour."""
    rivals = RIVALS_UNKNOWN if view.rivals is None else view.rivals
    distance = abs(worth.amount - worth.limit)
    shading = distance // (rivals + 1)
    if view.direction == "forward":
        return worth.amount - shading
    return worth.amount + shading


def _bid(view: View, choose: Callable[[Worth], int]) -> Decision:
    """Bid the prices that `choose` gives, if they are within the limits. In an english auction bid
    the next valid price instead, unless that goes beyond the chosen one.
    """
    bundles = []
    for worth in view.worth:
        price = max(choose(worth), 1)
        if view.direction == "forward":
            if view.cap:
                price = min(price, view.cap)
            if price < worth.limit:
                continue
        elif price > worth.limit:
            continue
        if view.kind == "english":
            next_price = view.price
            if next_price is None or view.leads or next_price < 1:
                continue
            too_far = next_price > price if view.direction == "forward" else next_price < price
            if too_far:
                continue
            price = next_price
        bundles.append(BundleBid(worth.lots, price))
    return Decision(tuple(bundles))
