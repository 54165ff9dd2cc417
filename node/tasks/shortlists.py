"""Lets only the sellers with the best records bid for a task whose result nobody else checks.

The committee awards the lowest bid. So the buyer's node orders under the id of its favourite, and
has the task avoid the sellers of that id whose records are worse.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

import msgspec

from crdt.facts.resources import AVOIDED_MAX
from crdt.facts.tasks import Mechanism
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from node.agents.blocked import USUAL_ANSWER_MS, explain_block
from node.agents.ranking import words
from node.agents.ranking.book import RatingBook, make_demand
from node.agents.supply import is_held_to_price
from node.place import Place
from node.problem import Problem
from node.schemas.task_options import TaskOptions
from node.tasks.specs import Offering, add_run_time
from protocols.agents.ranking.choice import Estimate, OrderDemand, SellerChoice
from protocols.agents.strategies import compute_ask
from protocols.calls.rates import MICRO, round_up
from protocols.ledger.checking import WAYS
from protocols.ledger.eligibility import list_eligible
from protocols.tasks.quotes import UNKNOWN_ASK, compute_ceiling

FUNCTION_CAPABILITIES = (CAPABILITY, ACCEPTED_CAPABILITY)
"""An Executor checks the results of functions itself."""


class Substitution(NamedTuple):
    """The facts about a task that takes an earlier one's place. It costs at most `price_max`
    credits, if that is set. `rejecter` is the seller that has rejected its input."""

    price_max: int | None = None
    rejecter: bytes = b""


class TaskSketch(NamedTuple):
    """The parts of a request for one task on which the choice of its sellers depends."""

    options: TaskOptions
    budget: int | None
    item_bytes: int
    items: int = 1
    run_us: int = 0
    substitution: Substitution | None = None

    @property
    def demand(self) -> OrderDemand:
        wrong_cost = None if self.options.wrong_cost is msgspec.UNSET else self.options.wrong_cost
        return make_demand(self.items, bool(self.options.will_judge), wrong_cost)


class _Ask(NamedTuple):
    """A seller's price for one input, in millionths of a credit. One that `is_binding` is the most
    that the seller may bid."""

    offering: Offering
    price: int
    is_binding: bool


@dataclass(frozen=True, slots=True)
class Shortlist:
    """The sellers that may bid for one task. There is no `choice` where the auction alone decides.

    `price_max` limits the budget for one input, in credits.
    """

    offering: Offering
    choice: SellerChoice | None = None
    price_max: int | None = None
    block: str = ""
    """Why a seller was left out whatever its record and price, if one was."""

    @property
    def mechanism(self) -> Mechanism | None:
        """The runner-up may sell another quality, so its bid is no fair price for the winner."""
        return "first_price" if self.choice and self.choice.is_by_records else None

    @property
    def why(self) -> str:
        why = words.explain_choice(self.choice) if self.choice else words.BY_AUCTION
        return f"{why}; {self.block}" if self.block else why


def make_shortlist(
    place: Place,
    offerings: Sequence[Offering],
    sketch: TaskSketch,
    loads: Counter[bytes] | None = None,
) -> Shortlist:
    """Choose the sellers for one task. `loads` counts the open tasks that are meant for each.

    Raises Problem if a substitution finds no good seller.
    """
    first = offerings[0].chosen
    is_ranked = WAYS[first.verification].is_unchecked and first.name not in FUNCTION_CAPABILITIES
    if not (is_ranked and place.committee.rules.drawn_bidders):
        return Shortlist(offerings[0])
    asks = _collect_asks(place, offerings, sketch)
    books, delivered_by_ms = place.chain.state.books, place.estimate_agreed_ms() - USUAL_ANSWER_MS
    blocks = {key: explain_block(books, key, delivered_by_ms) for key in asks}
    asks = {key: ask for key, ask in asks.items() if not blocks[key]} or asks
    if not (prices := _select_affordable(place, first.name, asks, sketch)):
        return Shortlist(offerings[0])
    choice = place.services[RatingBook].rank(first.name).choose(prices, sketch.demand)
    is_busy = loads is not None and loads[choice.favourite.seller] > 0
    if is_busy and choice.is_by_records and sketch.budget is None:
        choice = _drop_dear(choice)
    if len(offerings) > 1 and loads is not None:
        choice = _spread(place, choice, asks, loads)
    ask = asks[choice.favourite.seller]
    offering = _narrow(place, ask.offering, choice, is_strict=sketch.substitution is not None)
    block = next(filter(None, blocks.values()), "")
    return Shortlist(offering, choice, _limit_price(choice, asks), block)


def _limit_price(choice: SellerChoice, asks: Mapping[bytes, _Ask]) -> int | None:
    """No auction holds a favourite to the prices of other ids, or of sellers that were passed over.
    So the budget must, unless its own ask binds it."""
    ask = asks[choice.favourite.seller]
    if ask.is_binding:
        return None
    if rivals := [x.price for x in choice.invited if asks[x.seller].offering is not ask.offering]:
        return max(1, round_up(max(ask.price, min(rivals))))
    if len(choice.invited) == 1 and not all(each.is_bad for each in choice.passed_over):
        return max(1, round_up(3 * ask.price // 2))
    return None


def _collect_asks(
    place: Place, offerings: Sequence[Offering], sketch: TaskSketch
) -> dict[bytes, _Ask]:
    """Each seller's ask. Paused sellers are listed only if there are no others."""
    asks, size = {}, sketch.item_bytes
    for offering in offerings:
        terms = add_run_time(place, offering, size, sketch.run_us)
        sellers, id_ = offering.supply.sellers, offering.chosen.id
        held = {x.key for x in sellers if is_held_to_price(place.chain.state, x, id_)}
        for seller in offering.supply.with_flat_prices(size, terms).sellers:
            price = compute_ask(seller.cost, size, terms.lease_ms) if seller.cost else seller.hint
            asks[seller.key] = _Ask(offering, (price or UNKNOWN_ASK) * MICRO, seller.key in held)
    agents = place.chain.state.books.agents
    return {key: ask for key, ask in asks.items() if not agents[key].paused} or asks


def _select_affordable(
    place: Place, capability: str, asks: Mapping[bytes, _Ask], sketch: TaskSketch
) -> dict[bytes, int]:
    """The prices of the sellers within the budget. If there are none, those of all sellers, so
    that the buyer learns why the task fails. Raises Problem if a substitution finds none."""
    limit = sketch.budget or compute_ceiling(place.chain.state, place.node.key.public, None)
    if sketch.substitution is not None:
        limit = min(limit, sketch.substitution.price_max or limit)
    prices = {key: ask.price for key, ask in asks.items()}
    affordable = {key: price for key, price in prices.items() if price <= limit * MICRO}
    if sketch.substitution is None:
        return affordable or prices
    is_bad = partial(place.services[RatingBook].rank(capability).is_bad, rivals=asks)
    good = {key: x for key, x in affordable.items() if not is_bad(key, demand=sketch.demand)}
    if not good:
        raise Problem("no-seller", "no other good seller is within the budget", status=409)
    return good


def _is_similar(rival: Estimate, favourite: Estimate) -> bool:
    """As with a default budget, a rival may ask half as much again."""
    return 2 * rival.price <= 3 * favourite.price


def _drop_dear(choice: SellerChoice) -> SellerChoice:
    """An auction passes a busy seller over at any price, so the dear rivals must stay out."""
    dear = tuple(each for each in choice.invited if not _is_similar(each, choice.favourite))
    invited = tuple(each for each in choice.invited if each not in dear)
    return replace(choice, invited=invited, passed_over=(*choice.passed_over, *dear))


def _spread(
    place: Place, choice: SellerChoice, asks: Mapping[bytes, _Ask], loads: Counter[bytes]
) -> SellerChoice:
    """Pass a task on from a busy favourite to an invited seller of another id, which no auction
    can do."""
    agents, favourite = place.chain.state.books.agents, choice.favourite

    def count_waves(each: Estimate) -> int:
        slots = agents[each.seller].slots.get(asks[each.seller].offering.chosen.id, 1)
        return loads[each.seller] // slots

    similar = (each for each in choice.invited if _is_similar(each, favourite))
    best = min(similar, key=lambda x: (count_waves(x), x.price, x is not favourite))
    is_passed_on = asks[best.seller].offering is not asks[favourite.seller].offering
    return replace(choice, favourite=best, reason="free") if is_passed_on else choice


def _narrow(place: Place, offering: Offering, choice: SellerChoice, *, is_strict: bool) -> Offering:
    """Have the task avoid all other sellers of the offering than the invited ones."""
    if not (choice.is_by_records or is_strict):
        return offering
    chosen, supply, terms = offering
    invited = {each.seller for each in choice.invited}
    named = set(terms.avoid or ())
    eligible = list_eligible(place.chain.state.books, chosen.id, place.node.key.public, None)
    others = set(eligible) - invited - named
    # The list is short, so it names those first who would win. One place stays for a second copy.
    prices = {each.seller: each.price for each in choice.passed_over}
    by_urgency = sorted(others, key=lambda key: (key not in prices, prices.get(key), key))
    avoided = named.union(by_urgency[: max(0, AVOIDED_MAX - 1 - len(named))])
    if avoided:
        terms = msgspec.structs.replace(terms, avoid=tuple(sorted(avoided)))
    sellers = [seller for seller in supply.sellers if seller.key in invited]
    return Offering(chosen, replace(supply, sellers=sellers), terms)
