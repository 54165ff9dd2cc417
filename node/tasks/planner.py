"""Estimates what tasks would cost and who would run them, without submitting any."""

import dataclasses
from functools import partial

from msgspec.structs import replace

from identity.keys import compute_peer_id, parse_peer_id
from node.agents.fit import check_fit
from node.agents.supply import gather_supply, quote_task
from node.place import Place
from node.schemas.task_options import TaskOptions
from node.services.readers import Readers
from node.tasks import schemas
from node.tasks.capability_names import ChosenCapability, choose_capability
from node.tasks.forecasts.jobs import forecast_job
from node.tasks.forecasts.service import Forecasts
from node.tasks.run_reports import RunReports
from node.tasks.shortlists import TaskSketch, make_shortlist
from node.tasks.specs import Offering, gather_rivals, make_checked_terms
from protocols.tasks.quotes import RequestedTerms
from protocols.tasks.task_plan import make_demand, plan_tasks


class TaskPlanner:
    """Plans tasks in one committee, from its state and this node's forecasts."""

    def __init__(self, place: Place) -> None:
        self._place = place

    async def plan_tasks(self, request: schemas.TaskPlanOrder) -> schemas.TaskPlan:
        """Estimate the cost and the auction of the tasks as of now. Problems: unknown-capability,
        too-dear, and those of `check_fit`."""
        place = self._place
        await place.services[Readers].catch_up()
        verification = request.options.get_verification()
        me = place.node.key.public
        capability = choose_capability(place.chain.state, request.capability, verification, me)
        offerings = await gather_rivals(capability, partial(self._gather, request.options))
        sketch = TaskSketch(request.options, request.budget, request.input_bytes)
        shortlist = make_shortlist(place, offerings, sketch)
        capability, supply, terms = shortlist.offering
        terms = place.services[Forecasts].add_run_time(
            terms, supply, capability.id, request.input_bytes or None
        )
        task = RequestedTerms(
            request.input_bytes,
            terms,
            request.budget,
            request.duration_ms,
            request.options.mechanism or shortlist.mechanism,
        )
        quote = quote_task(place, supply, task)
        demand = make_demand(capability.id, request.count, quote)
        plan = plan_tasks(place.chain.state, me, demand, supply.recent)
        favourite = shortlist.choice and compute_peer_id(shortlist.choice.favourite.seller)
        expected = (f"{favourite} is expected to win: {shortlist.why}",) if favourite else ()
        return schemas.TaskPlan(
            **{
                **dataclasses.asdict(plan),
                "favourite": favourite,
                "why": (*plan.why, *expected),
                "position": place.chain.get_position(),
                "capability": request.capability,
                "count": request.count,
                "bidders": tuple(map(compute_peer_id, plan.bidders)),
                "verification": capability.verification,
                "budget": quote.budget,
                "duration_ms": quote.duration_ms,
                "asks": quote.asks,
                "forecast": forecast_job(place, supply, demand, plan, request.input_bytes),
                "recent": tuple(supply.recent),
                "choices": tuple(
                    schemas.ChecksChoice(**dataclasses.asdict(choice)) for choice in plan.choices
                ),
            }
        )

    async def _gather(
        self, options: TaskOptions, chosen: ChosenCapability, deadline: float | None
    ) -> Offering:
        place = self._place
        terms = make_checked_terms(place, chosen, options)
        supply = await gather_supply(
            place, chosen.id, chosen.verification, terms, deadline=deadline
        )
        if terms.needs or terms.avoid or not supply.sellers:
            check_fit(place, chosen.id, terms)
        return Offering(chosen, supply, terms)

    async def add_absent(self, plan: schemas.TaskPlan) -> schemas.TaskPlan:
        """Add to the plan which bidders are not connected now, and how many cores the others have.
        Connections must be checked, because the committee's log shows that a bidder is offline only
        after it has missed a deadline.
        """
        links = self._place.services[RunReports].links
        bidders = [*map(parse_peer_id, plan.bidders)]
        absent = await links.list_absent(self._place.id, bidders)
        agents = self._place.chain.state.books.agents
        machines = (agents[key].resources for key in bidders if key in agents and key not in absent)
        cores = sum(machine.cores if machine else 1 for machine in machines)
        return replace(plan, absent=tuple(map(compute_peer_id, absent)), cores=cores)
