"""Builds the messages about prices that `econode task submit` prints: before the user pays, and
when no node took the tasks."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from node.commands.common import hint
from node.tasks.commands.verdicts import describe_verification
from node.text.amounts import format_range
from node.text.shell import repeat_command

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.tasks import Task
    from node.tasks.commands.verdicts import SubmissionTerms


def check_before_paying(
    client: NodeClient, terms: SubmissionTerms, count: int, as_json: bool = False, size: int = 0
) -> bool:
    """Check a submission before any fee is paid. Returns whether checkers will run the work again.

    Prints how results are checked, unless they are checked exactly. Raises Problem if the committee
    would reject the tasks for lack of judges, voters or checkers.
    """
    from node.problem import Problem
    from node.schemas.refusals import explain_reason

    try:
        plan = client.auctions.plan_tasks(
            terms.capability, count, terms.budget, terms.duration_ms, terms.options, size
        )
    except Problem:
        return False  # the submission itself reports the error
    if count > 1 and plan.forecast.shortfall:
        hint(f"warning: {plan.forecast.shortfall}", False)
    verification = terms.options.get_verification() or plan.verification
    if verification != "exact":
        hint(
            f"results are {describe_verification(verification, plan.checks.endswith('tolerance'))}",
            as_json,
        )
    for reason in ("too_few_judges", "too_few_voters", "too_few_to_compare"):
        if reason in plan.obstacles:
            problem = explain_reason(reason)
            raise Problem(
                problem.type,
                problem.detail,
                remedy=f"{problem.remedy}; nothing was submitted",
                status=problem.status,
            )
    return verification == "exact" or plan.checks.endswith("tolerance")


def describe_prices(asks: Sequence[int], recent: Sequence[int], input_bytes: int) -> str:
    """One line with the sellers' prices for an input of this size, and the recently paid prices."""
    asked = f"agents ask {format_range(asks)}" if asks else "no agent publishes its price"
    return f"{asked} for {input_bytes} bytes; recent awards: {format_range(recent) or 'none'}"


def tell_unwanted(client: NodeClient, tasks: Sequence[Task], as_json: bool) -> None:
    """If tasks failed because their budget was below every seller's price, print the command with a
    sufficient budget."""
    unsold = [task for task in tasks if is_unwanted(task)]
    if not unsold:
        return
    task = max(unsold, key=lambda task: task.input_bytes or 0)
    price = find_price(client, task.capability, task.input_bytes or 0)
    if price is not None and price > task.budget:
        command = repeat_command("--budget", price)
        hint(f"{task.capability} costs about {price}: {command}", as_json)


def is_unwanted(task: Task) -> bool:
    """Whether the task failed because no seller bid for it."""
    from econode.formats import failure_codes

    code = failure_codes.choose_code(task.reason_code, task.reason)
    is_unsold = code in ("", failure_codes.NO_BID)
    return task.state == "failed" and task.executor is None and is_unsold


def find_price(client: NodeClient, capability: str, input_bytes: int = 0) -> int | None:
    """The expected price of a task with an input of this size; None if it is unknown."""
    from node.problem import Problem

    try:
        return client.auctions.plan_tasks(capability, 1, input_bytes=input_bytes).price
    except Problem:
        return None
