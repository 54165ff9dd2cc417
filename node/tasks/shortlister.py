"""Ranks the sellers for each task of one request, and lists the opened tasks for their ratings."""

from collections import Counter
from collections.abc import Callable, Sequence

import msgspec

from econode.formats.pack_format import compute_item_bytes
from node.agents.ranking import words
from node.agents.ranking.book import RatingBook, get_grant_id
from node.agents.ranking.store import OpenOrder, RatedPurchase
from node.agents.work.hirers import HIRER
from node.place import Place
from node.schemas.tasks import TaskBatch, TaskRequest
from node.tasks.capability_names import ChosenCapability
from node.tasks.shortlists import (
    FUNCTION_CAPABILITIES,
    Shortlist,
    Substitution,
    TaskSketch,
    make_shortlist,
)
from node.tasks.specs import Offering
from protocols.agents.ranking.choice import Estimate, OrderDemand
from protocols.ledger.operations.operation import TaskSpec


class Shortlister:
    """The shortlists of one request. Its `narrow` is the function that `make_specs` calls."""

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
        return shortlist.offering, msgspec.structs.replace(batch, options=options)

    def list_chosen(self) -> list[ChosenCapability]:
        return [shortlist.offering.chosen for shortlist in self._shortlists]

    def limit(self, specs: Sequence[TaskSpec]) -> list[TaskSpec]:
        """The first tasks that may be opened before any is judged, with their budgets limited."""
        allowed: list[TaskSpec] = []
        inputs = 0
        for spec, shortlist in zip(specs, self._shortlists, strict=False):
            items = spec.terms.items or 1
            inputs += items
            if allowed and self.ahead is not None and inputs > self.ahead:
                break
            budget = min(spec.budget, items * (shortlist.price_max or spec.budget))
            allowed.append(msgspec.structs.replace(spec, budget=budget))
        return allowed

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

    def _count_choice(self, shortlist: Shortlist, demand: OrderDemand) -> Callable[[], None]:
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
        order = OpenOrder(is_bound=bool(HIRER.get()))
        purchase = RatedPurchase(
            capability=name,
            committee=self._place.id,
            hirer=HIRER.get(),
            grant=get_grant_id(),
            why=shortlist.why,
            order=order,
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
        if any(x is not choice.favourite and not x.is_bad for x in rivals):
            options = msgspec.structs.replace(self._batch.options, pool=0)
            alone = msgspec.structs.replace(
                self._batch, tasks=(task,), options=options, paced=False
            )
            order.request = msgspec.json.encode(alone)
        return purchase
