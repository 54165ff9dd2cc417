"""econode task plan: estimates the cost of tasks without submitting them."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import format_count
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    open_client,
    render_pairs,
    show,
)
from node.tasks.commands.files import encode_params
from node.tasks.commands.inputs import find_files
from node.tasks.commands.verdicts import (
    HOW_CHECKED,
    AvoidOption,
    BudgetOption,
    ChecksOption,
    DeadlineOption,
    NeedsOption,
    QuestionsOption,
    ToleranceOption,
    VotersOption,
    VotesOption,
    describe_verification,
    make_options,
    parse_deadline,
    parse_placement,
)
from node.text.amounts import format_range

if TYPE_CHECKING:
    from node.tasks.forecasts.schemas import JobForecast
    from node.tasks.schemas import ChecksChoice, TaskPlan

COUNT_MAX = 100_000


def plan(
    capability: Annotated[str, typer.Option(metavar="NAME", help="The capability to run.")],
    count: Annotated[int, typer.Option(min=1, max=COUNT_MAX, help="The number of tasks.")] = 1,
    budget: BudgetOption = None,
    deadline: DeadlineOption = None,
    file: Annotated[
        Path | None,
        typer.Option("--input", metavar="FILE", help="Compute prices for the size of this input."),
    ] = None,
    votes: VotesOption = None,
    voters: VotersOption = None,
    questions: QuestionsOption = 1,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
    checks: ChecksOption = "all",
    needs: NeedsOption = None,
    avoid: AvoidOption = None,
    tolerance: ToleranceOption = None,
) -> None:
    """Preview the auction and cost of `task submit`, without submitting anything.

    Exits with 1 if the task would be refused now.

    \b
    Example:
      econode task plan --capability file-stats --count 20
    """
    duration_ms = parse_deadline(deadline)
    size = 0  # the size adds nothing to the price of a command with files
    if file is not None and encode_params(home, committee, capability, []) is None:
        size = find_files([file], None, 0, json)[0].stat().st_size
    parties = {"votes": votes, "voters": voters or (), "questions": questions}
    options = make_options(
        {}, **parties, checks=checks, tolerance=tolerance, **parse_placement(needs, avoid)
    )
    with open_client(home, committee) as client:
        task_plan = client.auctions.plan_tasks(
            capability, count, budget, duration_ms, options, size
        )
    show(task_plan, json, lambda: _render(task_plan))
    if task_plan.obstacles:
        raise typer.Exit(1)


def _render(plan: TaskPlan) -> list[str]:
    if plan.kind == "draw":
        return render_pairs([*_describe_votes(plan), *_list_obstacles(plan)])
    expected = "unknown: no agent publishes its prices, and none was awarded yet"
    if plan.price is not None:
        source = "by the asks" if plan.price_from == "asks" else "median of recent awards"
        expected = f"{plan.price} each ({source})"
        if plan.price > plan.budget:
            expected += f": above the budget of {plan.budget}, so there may be no bids"
    operations = f"{plan.operations_min} to {plan.operations_max}"
    if plan.operations_min == plan.operations_max:
        operations = str(plan.operations_min)
    pairs: list[tuple[str, Any]] = [
        ("tasks", f"{plan.count} of {plan.capability}"),
        ("results", describe_verification(plan.verification, plan.checks.endswith("tolerance"))),
        ("auction", f"{plan.direction} {plan.kind}, one for each task and round"),
        *(("why" if number == 0 else "", line) for number, line in enumerate(plan.why)),
        ("bidders", len(plan.bidders)),
        ("verifiers", _describe_verifiers(plan)),
        *(_describe_choice(plan, choice) for choice in plan.choices),
        ("asks", format_range(plan.asks) or "unknown"),
        ("recent awards", format_range(plan.recent) or "none"),
        ("budget", f"{plan.budget} each"),
        ("expected price", expected),
        ("check fee", "none" if plan.check_fee is None else f"{plan.check_fee} for each check"),
        ("expected total", _describe_total(plan)),
        *_describe_forecast(plan.forecast, plan.count),
        (
            "escrow",
            f"{format_count(plan.escrow, 'credit')}, {plan.fees} more as fees; the rest comes back",
        ),
        ("bids lock", f"{format_count(plan.deposit, 'credit')} each"),
        ("operations", f"{operations}, by all together"),
        ("messages", f"{plan.messages_min} at least; {plan.messages_per_batch} for each batch"),
        ("waves", plan.waves),
        (
            "time",
            f"{plan.round_ms_max / 1000:g} s a round at most, much less if every agent responds",
        ),
        ("deadline", f"{plan.duration_ms // 1000} s; {plan.shortest_ms / 1000:g} s at least"),
    ]
    return render_pairs([*pairs, *_list_obstacles(plan)])


def _describe_forecast(forecast: JobForecast, count: int) -> list[tuple[str, str]]:
    lines = ["no times yet: they need 20 ended tasks"]
    if forecast.half_ms and forecast.most_ms:
        half, most, job = (
            f"{(ms or 0) / 1000:,.1f} s"
            for ms in (forecast.half_ms, forecast.most_ms, forecast.job_ms)
        )
        lines = [f"half end within {half} of their award, nine in ten within {most}", forecast.why]
        if forecast.judged > 0:
            lines.append(f"that held for {forecast.held} of the last {forecast.judged}")
        if count > 1:
            lines.append(f"the job takes about {job} on idle sellers")
    if forecast.ended > 0:
        lines.append(f"{forecast.failed} of the last {forecast.ended} failed")
    if forecast.credits and count > 1:
        lines.append(
            forecast.shortfall
            or f"the job costs at least {format_count(forecast.credits, 'credit')}"
        )
    return [("" if number else "forecast", line) for number, line in enumerate(lines)]


def _describe_choice(plan: TaskPlan, choice: ChecksChoice) -> tuple[str, str]:
    name = f"--checks {choice.checks.partition('_')[0]}"
    if choice.obstacle:
        return name, f"refused now: {choice.obstacle.replace('_', ' ')}"
    runs = f"{choice.runs_ppm / 1_000_000:.2g} further runs and {choice.batches} batches"
    costs = (
        f"{format_count(choice.fees, 'credit')} of check fees in all; for each task up to {runs}"
    )
    marker = "(chosen) " if choice.checks == plan.checks else ""
    return name, f"{marker}{choice.promise}; {costs}"


def _count_paid_checkers(plan: TaskPlan) -> tuple[int, int]:
    """The minimum and maximum number of checkers or judges that are paid for a result."""
    if plan.verifiers_min is None or plan.verifiers_max is None:
        return plan.verifiers, plan.verifiers
    return plan.verifiers_min, plan.verifiers_max


def _describe_verifiers(plan: TaskPlan) -> str:
    least, most = _count_paid_checkers(plan)
    other = f"; {most} if the executor is not a member" if most != least else ""
    return f"{least} paid for each result, of {plan.verifiers_eligible} eligible{other}"


def _describe_total(plan: TaskPlan) -> str:
    from protocols.ledger.sampling import SAMPLE_ONE_IN

    if plan.price is None:
        return "unknown"
    check_fees = plan.count * (plan.check_fee or 0)
    if plan.checks.startswith("spot"):
        check_fees //= SAMPLE_ONE_IN
    totals = {
        plan.count * plan.price + checkers * check_fees + plan.fees
        for checkers in _count_paid_checkers(plan)
    }
    total = " to ".join(map(str, sorted(totals)))
    if plan.kind == "draw":
        return f"{total} credits with fees"
    return f"{total} credits with checks and fees; excellent results get a bonus beyond that"


def _describe_votes(plan: TaskPlan) -> list[tuple[str, Any]]:
    """The rows for tasks decided by vote. They have no auction: the budget sets each voter's
    pay."""
    return [
        ("tasks", f"{plan.count} of {plan.capability}"),
        ("results", f"{plan.verification}: {HOW_CHECKED[plan.verification]}"),
        *(("why" if number == 0 else "", line) for number, line in enumerate(plan.why)),
        ("expected price", f"{plan.price} each"),
        ("expected total", _describe_total(plan)),
        (
            "escrow",
            f"{format_count(plan.escrow, 'credit')}, {plan.fees} more as fees; the rest comes back",
        ),
        ("deadline", f"{plan.duration_ms // 1000} s; {plan.shortest_ms / 1000:g} s at least"),
    ]


def _list_obstacles(plan: TaskPlan) -> list[tuple[str, Any]]:
    return [
        ("refused now" if number == 0 else "", reason.replace("_", " "))
        for number, reason in enumerate(plan.obstacles)
    ]
