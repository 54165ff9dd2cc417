"""Chooses a task's settings for the user, by applying a table of rules to the request and to the
current offers and prices, and submits the task."""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress

import trio
from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import OfferedCapability, TaskTerms
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from identity.schema import U63_MAX
from node.agents.supply import gather_supply, quote_task
from node.extras.ask.schemas import Asked, AskOrder, AskPlan, AskPlanOrder
from node.home.ask_rules import load_rules
from node.ledger.history import read_cost, read_own_tasks
from node.place import NodeContext, Place
from node.problem import Problem, not_found
from node.schemas.task_options import VERIFICATIONS, TaskOptions
from node.schemas.tasks import TaskBatch, TaskRequest
from node.services import once
from node.tasks.capability_names import choose_capability, explain_pause, list_names
from node.tasks.service import TaskService
from node.tasks.specs import is_sealed_here
from protocols.agents.strategies import compute_ask
from protocols.extras.ask.choice import AskRequest, Unfit, Way, choose
from protocols.extras.ask.past import deserves_another, select_recent
from protocols.extras.ask.words import explain
from protocols.ledger.eligibility import list_eligible
from protocols.ledger.state import EconomyState
from protocols.tasks.leases import DURATION_MS
from protocols.tasks.quotes import RequestedTerms


class AskService:
    """Chooses a task's settings, such as the budget and the way to verify the result, from a table
    of rules, and previews or submits the task.

    NodeService's conventions apply. `committee` None means any that this node takes part in.
    Problems: `not-found`, `unknown-capability`, `invalid-rules`, `no-rule-fits`,
    `no-second-attempt`.
    """

    def __init__(self, node: NodeContext, at: Callable[[str], TaskService]) -> None:
        self._node = node
        self._at = at

    async def plan(self, wanted: AskPlanOrder, committee: str | None) -> AskPlan:
        """Return the settings that `submit` would choose now."""
        return await self._choose(wanted, committee, wanted.input_bytes, wanted.sealed)

    async def submit(self, wanted: AskOrder, committee: str | None) -> Asked:
        """Choose the settings, and submit an ordinary task; an API token's limit applies to it."""
        if (begun := once.get_earlier_attempt_committee()) is not None:
            committee = begun.hex()  # a retry: another committee would open the task again
        if wanted.after is not None:
            wanted = await self._deduct(wanted, wanted.after)
        digest = bytes.fromhex(wanted.input)
        store = self._node.blobs.store.store
        if not store.has(digest):
            raise not_found("blob", wanted.input, "upload the input first (PUT /v1/blobs)")
        size = store.size(digest)
        sealed = await is_sealed_here(self._node.main, digest)
        plan = await self._choose(wanted, committee, size, sealed)
        batch = TaskBatch(
            tasks=(TaskRequest(capability=plan.capability, input=wanted.input),),
            budget=plan.budget,
            duration_ms=wanted.duration_ms,
            options=plan.options,
        )
        done = await self._at(plan.committee).submit_tasks(batch)
        return Asked(task=done.tasks[0], position=done.position, plan=plan)

    async def _deduct(self, wanted: AskOrder, task: str) -> AskOrder:
        """Prepare a retry of the failed `task`: return the request with its budget and time reduced
        to what that first attempt left over.

        Raises Problem if that task may not be retried.
        """
        node = self._node
        await node.ledger.flush()
        for place in list(node.places.values()):
            for row in await node.ledger.find_tasks(place.id, task):
                cost = await trio.to_thread.run_sync(
                    read_cost, node.home.ledger_path, place.id, row
                )
                cost += place.chain.state.parameters.operation_fee
                budget = None if wanted.budget is None else wanted.budget - cost
                left_ms = row.deadline_ms - place.estimate_agreed_ms()
                is_own = row.requester == node.key.public
                if (
                    is_own
                    and deserves_another(row)
                    and left_ms > 0
                    and (budget is None or budget > 0)
                ):
                    return replace(wanted, budget=budget, duration_ms=left_ms)
        raise Problem(
            "no-second-attempt",
            f"task {task[:16]} cannot be retried: only this node's own tasks can, if no node ran"
            " them or their result could not be reproduced, and credits and time are left",
            where="after",
            remedy="send a new request, without `after`",
            status=409,
        )

    async def _choose(
        self, wanted: AskOrder | AskPlanOrder, committee: str | None, size: int, sealed: bool
    ) -> AskPlan:
        node = self._node
        rules = await trio.to_thread.run_sync(load_rules, node.home.ask_path)
        places = list(node.places.values())
        if committee is not None:
            places = [node.places[self._at(committee).get_id()]]
        await node.ledger.flush()
        named = wanted.capability
        ways = [way for place in places for way in await self._list_ways(place, named, size)]
        if not ways:
            raise _explain_absence(places, wanted.capability)
        if not (ways := [way for way in ways if way.offered.name != ACCEPTED_CAPABILITY]):
            detail = f"{named!r} runs Python functions, whose results only their buyer can check"
            remedy = "use `econode.Executor` or `econode run`; nothing was paid"
            raise Problem("no-rule-fits", detail, remedy=remedy, status=409)
        if not (ways := [way for way in ways if way.offered.way != "tolerance"]):
            raise Problem(
                "no-rule-fits",
                f"results of {named!r} are checked within a tolerance, and no rule of `ask` chooses"
                " such checks",
                remedy="use `econode task submit`, or `node.run` in Python; nothing was paid",
                status=409,
            )
        limits = (wanted.budget or U63_MAX, wanted.duration_ms or DURATION_MS)
        asked = (*limits, size, wanted.stakes, wanted.questions, sealed, wanted.budget is None)
        try:
            choice, against = choose(rules, AskRequest(node.key.public, *asked), ways)
        except Unfit as unfit:
            raise Problem(
                "no-rule-fits",
                "the node chooses a task's auction and verification by rules, and no rule fits"
                f" this request for {wanted.capability!r}; {unfit}",
                remedy="change the request, or the rules (`econode ask --rules`); nothing was paid",
                status=409,
            ) from None
        supply = choice.way.get_supply()
        if wanted.budget is None:  # without a budget, check the node's limit, as for any task
            place = next(each for each in places if each.name == choice.way.committee)
            quote_task(place, supply, RequestedTerms(size, replace(choice.terms, check_fee=UNSET)))
        return AskPlan(
            why=explain(choice, against),
            rule=choice.rule.name,
            committee=choice.way.committee,
            capability=choice.way.offered.id.hex(),
            budget=choice.budget,
            options=_make_options(choice.terms),
            most=choice.most,
            expected=choice.expected,
            asks=tuple(supply.list_asks(size)),
            recent=tuple(supply.recent),
        )

    async def _list_ways(self, place: Place, named: str, size: int) -> list[Way]:
        node = self._node
        me = self._node.key.public
        offered = list_offered(place.chain.state, named)
        if not offered:
            return []
        rows = await trio.to_thread.run_sync(read_own_tasks, node.home.ledger_path, place.id, me)
        ways = []
        for item in offered:
            supply = await gather_supply(place, item.id, item.verification)
            agents = dict.fromkeys(
                list_eligible(place.chain.state.books, item.id, me, item.verification), 0
            )
            for each in supply.sellers:
                agents[each.key] = each.hint if each.cost is None else compute_ask(each.cost, size)
            past = select_recent(rows, item.id, place.estimate_agreed_ms())
            ways.append(Way(place.name, place.chain.state, item, agents, past, supply))
        return ways


def list_offered(state: EconomyState, named: str) -> list[OfferedCapability]:
    """Find the offered variants of the capability `named`: for each way of verifying results, the
    version that most sellers offer.
    """
    found = []
    for mode in VERIFICATIONS:
        with suppress(Problem):  # nobody offers it in this mode
            meant = (choose_capability(state, named, mode).id, mode)
            items = (item for _, offer in state.offers() for item in offer)
            alike = Counter(item for item in items if (item.id, item.verification) == meant)
            found.append(alike.most_common(1)[0][0])
    return found


def _make_options(terms: TaskTerms) -> TaskOptions:
    options = TaskOptions(
        verification=terms.verification,
        panel=terms.panel,
        mechanism=terms.mechanism,
        check_fee=None if terms.check_fee is UNSET else terms.check_fee,
    )
    if votes := terms.votes:
        options = replace(options, questions=votes.questions, weights=votes.weights)
        return replace(options, votes=votes.seats, votes_max=votes.seats_max)
    return options


def _explain_absence(places: Sequence[Place], named: str) -> Problem:
    for place in places:
        if paused := explain_pause(place.chain.state, named):
            return paused
    names = sorted({name for place in places for name in list_names(place.chain.state).values()})
    remedy = f"offered now: {', '.join(names) or 'nothing'}"
    return Problem(
        "unknown-capability",
        f"no agent offers {named!r}: no node sells this kind of task now",
        remedy=remedy,
        status=404,
    )
