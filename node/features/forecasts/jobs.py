"""Forecasts the time, the cost and the risk of a planned job."""

from msgspec.structs import replace

from crdt.facts import TaskTerms
from econode.jobs.scheduler import AHEAD
from node.consensus.driver import read_clock_ms
from node.features.forecasts.schemas import JobForecast
from node.features.forecasts.service import Forecasts
from node.grants.purse import ASKER
from node.place import Place
from protocols.agents.quotes import Supply
from protocols.agents.task_plan import Demand, TaskPlan, expect_award
from protocols.agents.workload import PREFETCH_MS
from protocols.economy.sampling import ONE_IN
from protocols.economy.tasks.packs import is_packable


def forecast_job(
    place: Place, supply: Supply, demand: Demand, plan: TaskPlan, size: int
) -> JobForecast:
    books = place.chain.state.books
    me = place.node.key.public
    checks = (plan.verifiers_min or 0) / (ONE_IN if plan.checks.startswith("spot") else 1)
    found = JobForecast(credits=_count_credits(supply, demand, plan, size, checks))
    if found.credits:
        shortfall = _tell_shortfall(found.credits, demand.count, books.count_task_credits(me))
        found = replace(found, shortfall=shortfall)
    if (known := place.services[Forecasts].find(demand.capability)) is None:
        return found
    track = known.choose_track()
    found = replace(found, failed=sum(track.failed), ended=len(track.failed))
    half_ms = track.half.forecast(size)
    most_ms = track.most.forecast(size)
    if half_ms is None or most_ms is None:
        return found
    run_ms = max(1, (track.find_run_us(size) or track.find_run_us()) / 1_000 or half_ms)
    agents = (books.agents[x.key] for x in supply.sellers if x.key in books.agents)
    slots = (agent.slots.get(demand.capability, 1) for agent in agents)
    workers = sum(max(1, each // (1 + PREFETCH_MS // run_ms)) for each in slots) or 1
    whose = "your own" if track is known.own else "all buyers'"
    return replace(
        found,
        half_ms=round(half_ms),
        most_ms=round(max(half_ms, most_ms)),
        held=sum(track.most.held),
        judged=len(track.most.held),
        job_ms=round(half_ms + (demand.count - 1) * run_ms * (1 + checks) / workers),
        why=f"by {whose} tasks; what erred least lately: {track.most.contest.best}",
    )


def _tell_shortfall(credits: int, count: int, owned: int) -> str:
    """Return a warning if the account or the request's API token cannot pay for the job, or ""."""
    has = f"the account has {owned}"
    unless = "credits come in"
    if (asker := ASKER.get()) and (grant := asker.grant).limit is not None:
        grant.begin_period(read_clock_ms())
        if (left := max(0, grant.limit - grant.spent)) < owned:
            owned = left
            has = f"the API token {grant.name!r} has {left} left"
            unless = f"a new {grant.period} begins" if grant.period else "it gets another token"
    if credits <= owned:
        return ""
    return (
        f"this job costs at least {credits} credits, and {has}: it stops after about"
        f" {count * owned // credits} of {count} inputs, unless {unless}"
    )


def _count_credits(
    supply: Supply, demand: Demand, plan: TaskPlan, size: int, checks: float
) -> int | None:
    """Return the least that the job will cost, in credits. Returns None if the price is unknown, or
    depends on a run time that is unknown.
    """
    terms = demand.terms or TaskTerms()
    is_packed = supply.has_time_prices() and demand.count > AHEAD and is_packable(terms)
    if plan.price is None or (is_packed and not terms.run_us):
        return None
    if not is_packed:
        return int(demand.count * (plan.price + checks * (plan.check_fee or 0))) + plan.fees
    asks = supply.fix(size, replace(terms, items=demand.count)).list_asks(0)
    return int(expect_award(asks, terms, demand.count * demand.budget) * (1 + checks))
