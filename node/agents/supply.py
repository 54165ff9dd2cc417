"""Reads who sells a capability in a committee, and at what prices, for this node as a buyer.

A capability is a type of task, and its `SellerSupply` is its sellers with their prices. An award is
the outcome of an earlier task's auction. A quote is the budget and terms that the node derives from
the supply for a new task.
"""

from dataclasses import replace
from functools import lru_cache

import trio

from crdt.directory import Directory
from crdt.facts import TaskTerms, Verification
from econode.formats.fuel import RATES
from identity.errors import InvalidBytes
from node.place import Place
from node.problem import Problem
from protocols.agents.price_list import ASKS, PRICES, decode_prices
from protocols.agents.strategies import Cost, Costs
from protocols.ledger.checking import WAYS
from protocols.ledger.eligibility import list_eligible, select_able
from protocols.ledger.state import EconomyState
from protocols.tasks.quotes import (
    QuotedSeller,
    RequestedTerms,
    SellerSupply,
    TaskQuote,
    TooExpensive,
    check_ceiling,
    make_affordable_quote,
)

RECENT_MAX = 20
"""The number of recent awards whose prices are read."""
PRICE_LIST_TIMEOUT_SECONDS = 3.0
"""The longest wait for a seller's price list, which may arrive later than its offer."""
POLL_SECONDS = 0.05
LISTS_CACHED_MAX = 1_024


async def gather_supply(
    place: Place,
    capability: bytes,
    verification: Verification,
    terms: TaskTerms | None = None,
    *,
    only_to_quote: bool = False,
    deadline: float | None = None,
) -> SellerSupply:
    """The capability's sellers and recent prices.

    Waits a moment, or until `deadline`, if too few sellers' prices are known and more are on their
    way. Reading the recent awards takes a search of all tasks. With `only_to_quote` that is skipped
    if the sellers' own prices are enough for a quote.
    """
    directory = place.node.logs.directory
    me = place.node.key.public
    deadline = deadline or trio.current_time() + PRICE_LIST_TIMEOUT_SECONDS
    while True:
        await place.refresh_market()
        state = place.chain.state
        supply = read_supply(state, directory, me, capability, verification, terms)
        unpriced = [seller for seller in supply.sellers if seller.cost is None and not seller.hint]
        asks = supply.list_asks(0, only_members=WAYS[verification].reruns)
        if not unpriced or len(asks) >= state.books.agreeing_min or trio.current_time() >= deadline:
            break
        await trio.sleep(POLL_SECONDS)
    if only_to_quote and supply.is_priced():
        return supply
    recent = await place.node.ledger.read_prices(place.id, capability, RECENT_MAX)
    return SellerSupply(supply.sellers, recent, supply.is_fuelled)


def read_supply(
    state: EconomyState,
    directory: Directory,
    buyer: bytes,
    capability: bytes,
    verification: Verification,
    terms: TaskTerms | None = None,
) -> SellerSupply:
    """The sellers for a task with these `terms`, without recent awards.

    Sellers whom the committee has paused are listed only if there are no others.
    """
    eligible = list_eligible(state.books, capability, buyer, verification)
    if terms is not None:
        eligible = select_able(state.books, eligible, capability, terms)
    active = [key for key in eligible if not state.books.agents[key].paused] or eligible
    offered = (item for key in active for item in state.books.agents[key].capabilities)
    names = [item.name for item in offered if item.id == capability]
    # The capability is priced by fuel (counted instructions) if most of its offers are.
    fuelled_count = sum(name in RATES for name in names)
    is_fuelled = fuelled_count > len(names) / 2
    sellers = [read_seller(state, directory, key, capability) for key in active]
    return SellerSupply(sellers, (), is_fuelled)


def quote_task(
    place: Place, supply: SellerSupply, wanted: RequestedTerms, *, is_own: bool = True
) -> TaskQuote:
    """Complete the terms and budget of a task. Raises Problem (too-dear).

    `is_own` says that this account's credits in this committee pay for the task.
    """
    payer = place.node.key.public if is_own else None
    quote = make_affordable_quote(place.chain.state, payer, supply, wanted)
    try:
        check_ceiling(place.chain.state, place.node.key.public, wanted, quote)
    except TooExpensive as error:
        remedy = f"to accept that price, set a budget of {error.asked}; nothing was paid"
        raise Problem("too-dear", str(error), where="budget", remedy=remedy, status=409) from None
    return quote


def read_seller(
    state: EconomyState, directory: Directory, key: bytes, capability: bytes
) -> QuotedSeller:
    """The seller `key` of a capability, with the prices that it has published."""
    asks = directory.get_data(key, *ASKS)
    if asks is not None and (ask := _decode(asks.value).get(capability)):
        return QuotedSeller(key, state.committee.is_member(key), ask, is_moving=True)
    price_list = directory.get_data(key, *PRICES)
    card = directory.get_card(key)
    cost = None if price_list is None else _decode(price_list.value).get(capability)
    # A price list may come later than the offer. A buyer that guessed the price meanwhile would
    # pass a cheap seller over, or state no run time and pay the far higher flat price.
    cost = cost or _read_ledger_cost(state, key, capability)
    offered = (offer for offer in state.books.agents[key].capabilities if offer.id == capability)
    if cost is not None and (rate := next((offer.second_price for offer in offered), None)):
        cost = replace(cost, second_price=rate)
    is_on_card = card is not None and any(item.id == capability for item in card.capabilities)
    hint = max(card.price_hint, 1) if card is not None and is_on_card else 0
    return QuotedSeller(key, state.committee.is_member(key), cost, hint)


def is_held_to_price(state: EconomyState, seller: QuotedSeller, capability: bytes) -> bool:
    """Whether the committee refuses bids above the seller's price list. It knows only the quote in
    the ledger, and a seller may gossip another."""
    if seller.cost is None or seller.is_moving:
        return False
    return _read_ledger_cost(state, seller.key, capability) == replace(seller.cost, second_price=0)


def _read_ledger_cost(state: EconomyState, key: bytes, capability: bytes) -> Cost | None:
    for quote in state.books.agents[key].quotes:
        if quote.capability == capability:
            return Cost(
                quote.base, quote.per_kib, quote.margin_ppm, quote.per_second, per_mib=quote.per_mib
            )
    return None


@lru_cache(maxsize=LISTS_CACHED_MAX)
def _decode(data: bytes) -> Costs:
    try:
        return decode_prices(data)
    except InvalidBytes:  # a newer format, or garbage: the seller's prices are unknown
        return {}
