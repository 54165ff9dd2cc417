"""Lets only the sellers with the best records bid for a task whose result nobody else checks.

The committee awards the lowest bid. So the buyer's node orders under the id of its favourite, and
has the task avoid the sellers of that id whose records are worse.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import msgspec

from crdt.facts.resources import AVOIDED_MAX
from crdt.facts.tasks import Mechanism
from econode.formats.pack_format import compute_item_bytes
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from node.features.tasks.tasks.capability_names import Chosen
from node.features.tasks.tasks.latest_bids import LatestBids
from node.features.tasks.tasks.specs import Offering, add_run_time
from node.place import Place
from node.problem import Problem
from node.schemas.service import TaskBatch, TaskRequest
from node.schemas.task_options import TaskOptions
from node.services.ranking import words
from node.services.ranking.book import RatingBook, get_grant_id, make_demand
from node.services.ranking.store import OpenOrder, RatedPurchase
from protocols.agents.quotes import compute_ceiling
from protocols.agents.strategies import compute_ask
from protocols.calls.rates import MICRO
from protocols.economy.checking import WAYS
from protocols.ranking.choice import Choice, Demand, Estimate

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
    def demand(self) -> Demand:
        return make_demand(self.items, self.options.will_judge, self.options.wrong_cost)


@dataclass(frozen=True, slots=True)
class Shortlist:
    """The sellers that may bid for one task. There is no `choice` where the auction alone decides.

    `budget` is set if the favourite has yet to show that it matches a rival's price.
    """

    offering: Offering
    choice: Choice | None = None
    budget: int | None = None

    @property
    def mechanism(self) -> Mechanism | None:
        """The runner-up may sell another quality, so its bid is no fair price for the winner."""
        return "first_price" if self.choice and self.choice.is_by_records else None

    @property
    def why(self) -> str:
        return words.explain_choice(self.choice) if self.choice else words.BY_AUCTION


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
    asks, homes = {}, {}
    for offering in offerings:
        for seller, ask in _list_asks(place, offering, sketch):
            asks[seller], homes[seller] = ask, offering
    agents = place.chain.state.books.agents
    asks = {key: ask for key, ask in asks.items() if not agents[key].paused} or asks
    lowest = min((ask for ask in asks.values() if ask is not None), default=MICRO)
    # A price that is not known may be the lowest.
    prices = {key: lowest - 1 if ask is None else ask for key, ask in asks.items()}
    ranking = place.services[RatingBook].rank(first.name)
    limit = sketch.budget or compute_ceiling(place.chain.state, place.node.key.public, None)
    if sketch.substitution is not None:
        limit = min(limit, sketch.substitution.price_max or limit)
    affordable = {key: price for key, price in prices.items() if price <= limit * MICRO}
    if sketch.substitution is not None:
        good = (key for key in affordable if not ranking.is_bad(key, prices, sketch.demand))
        if not (prices := {key: affordable[key] for key in good}):
            raise Problem("no-seller", "no other good seller is within the budget", status=409)
    elif not prices:
        return Shortlist(offerings[0])
    else:
        prices = affordable or prices
    choice = ranking.choose(prices, sketch.demand)
    if len(offerings) > 1 and loads is not None:
        choice = _spread(place, choice, homes, loads)
    favourite = choice.favourite.seller
    offering = _narrow(place, homes[favourite], choice, is_strict=sketch.substitution is not None)
    has_to_match = asks[favourite] is None and any(
        asks[each.seller] == lowest and homes[each.seller] is not homes[favourite]
        for each in choice.invited
    )
    return Shortlist(offering, choice, max(1, lowest // MICRO) if has_to_match else None)


def _list_asks(
    place: Place, offering: Offering, sketch: TaskSketch
) -> Iterator[tuple[bytes, int | None]]:
    """Each seller's price for one input, in millionths of a credit; None if it is not known."""
    bids, chosen = place.services[LatestBids], offering.chosen
    terms = add_run_time(place, offering, sketch.item_bytes, sketch.run_us)
    for seller in offering.supply.with_flat_prices(sketch.item_bytes, terms).sellers:
        if bids.has_moving_price(chosen.id, seller.key):
            ask = bids.find(chosen.name, seller.key)
        elif seller.cost is not None:
            ask = compute_ask(seller.cost, sketch.item_bytes, terms.lease_ms)
        else:
            ask = seller.hint or None
        yield seller.key, None if ask is None else ask * MICRO


def _spread(
    place: Place, choice: Choice, homes: Mapping[bytes, Offering], loads: Counter[bytes]
) -> Choice:
    """Pass a task on from a busy favourite to an invited seller of another id, which no auction
    can do. As with a default budget, that seller may ask half as much again."""
    agents, favourite = place.chain.state.books.agents, choice.favourite

    def count_waves(each: Estimate) -> int:
        return loads[each.seller] // agents[each.seller].slots.get(homes[each.seller].chosen.id, 1)

    similar = (each for each in choice.invited if 2 * each.price <= 3 * favourite.price)
    best = min(similar, key=lambda x: (count_waves(x), x.price, x is not favourite))
    is_passed_on = homes[best.seller] is not homes[favourite.seller]
    return replace(choice, favourite=best, reason="free") if is_passed_on else choice


def _narrow(place: Place, offering: Offering, choice: Choice, *, is_strict: bool) -> Offering:
    """Have the task avoid all other sellers of the offering than the invited ones."""
    if not (choice.is_by_records or is_strict):
        return offering
    chosen, supply, terms = offering
    invited = {each.seller for each in choice.invited}
    named = set(terms.avoid or ())
    eligible = place.chain.state.books.list_eligible(chosen.id, place.node.key.public, None)
    others = set(eligible) - invited - named
    # The list is short, so it names those first who would win. One place stays for a second copy.
    prices = {each.seller: each.price for each in choice.passed_over}
    by_urgency = sorted(others, key=lambda key: (key not in prices, prices.get(key), key))
    avoided = named.union(by_urgency[: max(0, AVOIDED_MAX - 1 - len(named))])
    if avoided:
        terms = msgspec.structs.replace(terms, avoid=tuple(sorted(avoided)))
    sellers = [seller for seller in supply.sellers if seller.key in invited]
    return Offering(chosen, replace(supply, sellers=sellers), terms)


class Shortlister:
    """Chooses the sellers for the tasks of one request, and lists the opened tasks for ratings."""

    def __init__(self, place: Place, batch: TaskBatch, substitution: Substitution | None) -> None:
        self._place = place
        self._batch = batch
        self._substitution = substitution
        self._book = place.services[RatingBook]
        self._loads = Counter(each.favourite for each in self._book.open_tasks.values())
        self._shortlists: list[Shortlist] = []
        self._take_backs: list[Callable[[], None]] = []
        self.ahead: int | None = None
        """The most inputs that the request's job should have under way."""

    def narrow(self, task: TaskRequest, offerings: list[Offering]) -> tuple[Offering, TaskBatch]:
        batch, items = self._batch, task.items or 1
        size = self._place.node.blobs.store.store.size(bytes.fromhex(task.input))
        sketch = TaskSketch(
            batch.options,
            batch.budget,
            compute_item_bytes(size, items),
            items,
            task.run_us or 0,
            self._substitution,
        )
        shortlist = make_shortlist(self._place, offerings, sketch, self._loads)
        if shortlist.choice is not None:
            self._loads[shortlist.choice.favourite.seller] += 1
        self._shortlists.append(shortlist)
        self._take_backs.append(self._count_choice(shortlist, sketch.demand))
        options = batch.options
        if options.mechanism is None and shortlist.mechanism:
            options = msgspec.structs.replace(options, mechanism=shortlist.mechanism)
        budget = shortlist.budget or batch.budget
        return shortlist.offering, msgspec.structs.replace(batch, options=options, budget=budget)

    def list_chosen(self) -> list[Chosen]:
        return [shortlist.offering.chosen for shortlist in self._shortlists]

    def count_allowed(self) -> int:
        """The number of the request's first tasks that may be opened before any is judged."""
        room = self.ahead
        for count, task in enumerate(self._batch.tasks):
            if room is not None and (room := room - (task.items or 1)) < 0:
                return max(1, count)
        return len(self._batch.tasks)

    def note_opened(self, ids: Sequence[str]) -> None:
        """List the first tasks of the request, which were opened with these ids."""
        del self._take_backs[: len(ids)]
        for id_, task, shortlist in zip(ids, self._batch.tasks, self._shortlists, strict=False):
            if shortlist.offering.chosen.name not in FUNCTION_CAPABILITIES:
                self._book.put(id_, self._describe(task, shortlist))

    def forget_unopened(self) -> None:
        """Take back the trials that were meant for tasks which were not opened."""
        while self._take_backs:
            self._take_backs.pop()()

    def _count_choice(self, shortlist: Shortlist, demand: Demand) -> Callable[[], None]:
        batch, choice = self._batch, shortlist.choice
        if choice is None or not choice.is_judging:
            return lambda: None
        ranking = self._book.rank_for_order(shortlist.offering.chosen.name)
        is_paced = batch.paced and batch.run and not batch.options.pool
        if self.ahead is None and is_paced and demand.will_judge and choice.is_by_records:
            self.ahead = ranking.count_ahead(choice)
        return ranking.note_chosen(choice.favourite, choice, demand)

    def _describe(self, task: TaskRequest, shortlist: Shortlist) -> RatedPurchase:
        name, choice = shortlist.offering.chosen.name, shortlist.choice
        order = OpenOrder(committee=self._place.id)
        purchase = RatedPurchase(
            capability=name, grant=get_grant_id(), why=shortlist.why, order=order
        )
        if self._substitution is not None:
            purchase.rejecter = self._substitution.rejecter
        if choice is None:
            return purchase
        purchase.favourite = choice.favourite.seller
        purchase.warning = words.warn_of_choice(choice, name)
        rivals: list[Estimate] = [*choice.invited, *choice.passed_over]
        bidders = {seller.key for seller in shortlist.offering.supply.sellers}
        order.invited = tuple(bidders)
        order.substitutes = tuple(x.seller for x in rivals if not (x.is_bad or x.seller in bidders))
        purchase.has_rivals = any(x is not choice.favourite and not x.is_bad for x in rivals)
        if purchase.has_rivals:
            options = msgspec.structs.replace(self._batch.options, pool=0)
            alone = msgspec.structs.replace(
                self._batch, tasks=(task,), options=options, paced=False
            )
            order.request = msgspec.json.encode(alone)
        return purchase
