"""Forecasts the time, the cost and the risk of a planned job."""

from msgspec.structs import replace

from crdt.facts import TaskTerms
from econode.tasks.scheduler import AHEAD
from node.grants.purse import ASKER
from node.pbft.driver import read_clock_ms
from node.place import Place
from node.tasks.forecasts.schemas import JobForecast
from node.tasks.forecasts.service import Forecasts
from protocols.agents.workload import PREFETCH_MS
from protocols.ledger.sampling import SAMPLE_ONE_IN
from protocols.ledger.task_rules.packs import is_packable
from protocols.tasks.quotes import SellerSupply
from protocols.tasks.task_plan import TaskDemand, TaskEstimate, estimate_award_price


def forecast_job(
    place: Place, supply: SellerSupply, demand: TaskDemand, plan: TaskEstimate, size: int
) -> JobForecast:
    """Forecast `demand.count` tasks with inputs of `size` bytes; times need earlier such tasks."""
    books = place.chain.state.books
    me = place.node.key.public
    check_interval = SAMPLE_ONE_IN if plan.checks.startswith("spot") else 1
    checks_per_task = (plan.verifiers_min or 0) / check_interval
    forecast = JobForecast(
        credits=_estimate_least_cost(supply, demand, plan, size, checks_per_task)
    )
    if forecast.credits:
        shortfall = _describe_shortfall(
            forecast.credits, demand.count, books.count_task_credits(me)
        )
        forecast = replace(forecast, shortfall=shortfall)
    if (history := place.services[Forecasts].find(demand.capability)) is None:
        return forecast
    track = history.choose_stats()
    forecast = replace(forecast, failed=sum(track.failed), ended=len(track.failed))
    median_ms = track.median.forecast(size)
    p90_ms = track.p90.forecast(size)
    if median_ms is None or p90_ms is None:
        return forecast
    run_us = track.find_run_us(size) or track.find_run_us()
    run_ms = max(1, run_us / 1_000 if run_us else median_ms)
    agents = (books.agents[seller.key] for seller in supply.sellers if seller.key in books.agents)
    slots = (agent.slots.get(demand.capability, 1) for agent in agents)
    slots_per_worker = 1 + PREFETCH_MS // run_ms
    workers = sum(max(1, count // slots_per_worker) for count in slots) or 1
    after_first_ms = (demand.count - 1) * run_ms * (1 + checks_per_task) / workers
    whose = "your own" if track is history.own else "all buyers'"
    return replace(
        forecast,
        half_ms=round(median_ms),
        most_ms=round(max(median_ms, p90_ms)),
        held=sum(track.p90.held),
        judged=len(track.p90.held),
        job_ms=round(median_ms + after_first_ms),
        why=f"by {whose} tasks; what erred least lately: {track.p90.contest.best}",
    )


def _describe_shortfall(credits: int, count: int, available: int) -> str:
    """Return a warning if the account or the request's API token cannot pay for the job, or ""."""
    funds_text = f"the account has {available}"
    remedy = "credits come in"
    if (asker := ASKER.get()) and (grant := asker.grant).limit is not None:
        grant.begin_period(read_clock_ms())
        if (token_credits := max(0, grant.limit - grant.spent)) < available:
            available = token_credits
            funds_text = f"the API token {grant.name!r} has {token_credits} left"
            remedy = f"a new {grant.period} begins" if grant.period else "it gets another token"
    if credits <= available:
        return ""
    return (
        f"this job costs at least {credits} credits, and {funds_text}: it stops after about"
        f" {count * available // credits} of {count} inputs, unless {remedy}"
    )


def _estimate_least_cost(
    supply: SellerSupply, demand: TaskDemand, plan: TaskEstimate, size: int, checks_per_task: float
) -> int | None:
    """Return the least that the job will cost, in credits. Returns None if the price is unknown, or
    depends on a run time that is unknown.
    """
    terms = demand.terms or TaskTerms()
    is_packed = supply.has_time_prices() and demand.count > AHEAD and is_packable(terms)
    if plan.price is None or (is_packed and not terms.run_us):
        return None
    if not is_packed:
        cost_per_task = plan.price + checks_per_task * (plan.check_fee or 0)
        return int(demand.count * cost_per_task) + plan.fees
    asks = supply.with_flat_prices(size, replace(terms, items=demand.count)).list_asks(0)
    return int(
        estimate_award_price(asks, terms, demand.count * demand.budget) * (1 + checks_per_task)
    )
