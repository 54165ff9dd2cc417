"""Decides how many of the requested tasks can be submitted now, given the account's free credits,
the API token's spending limit and the committee's limit on open tasks."""

from collections.abc import Sequence

from node.grants.purse import ASKER
from node.place import Place
from node.problem import Problem
from protocols.economy.operations.operation import TaskSpec
from protocols.economy.task_terms import compute_escrow


def count_escrow(place: Place, specs: Sequence[TaskSpec]) -> int:
    rules, members = place.chain.state.parameters, place.committee.n
    return sum(compute_escrow(rules, members, spec.budget, spec.terms) for spec in specs)


def take_affordable(place: Place, specs: Sequence[TaskSpec], promised: int) -> list[TaskSpec]:
    """The first tasks for which the account, the request's token and the committee have room now.
    `promised` credits are for tasks that are being opened. Problems: must-wait, which the end of a
    task under way may mend; insufficient-credits."""
    state, me, asker = place.chain.state, place.node.key.public, ASKER.get()
    fee = state.parameters.operation_fee
    free = state.stake.get(me, "free") - promised
    coming = promised + sum(t.escrow for t in state.books.tasks.values() if t.requester == me)
    first = count_escrow(place, specs[:1]) + fee
    if first > free + coming:
        raise Problem(
            "insufficient-credits",
            f"a task with a budget of {specs[0].budget} reserves {first} credits, including"
            f" verification and fee, but the account has {free + coming}",
            remedy="have credits sent to this account, or see `econode stake show`",
            status=409,
        )
    if first > free:
        raise _wait(f"the next task needs {first} free credits, and running tasks hold {coming}")
    grant = None if asker is None else asker.grant
    if grant is not None and grant.limit is not None:
        left = grant.limit - grant.spent
        if left - grant.reserved < first <= left and coming:
            raise _wait(
                "running tasks have reserved the rest of the spending limit of API token"
                f" {grant.name!r}"
            )
        free = min(free, max(first, left - grant.reserved))  # signing refuses what is beyond it
    room = state.parameters.tasks_open_max - len(state.books.tasks)
    if room < 1:
        raise _wait(f"the committee has {len(state.books.tasks)} open tasks, which is its limit")
    taken, free = [], free - fee
    for spec in specs[:room]:
        free -= count_escrow(place, [spec])
        if free < 0:
            break
        taken.append(spec)
    return taken


def _wait(detail: str) -> Problem:
    """403 is a status whose answer is not kept under the request's key."""
    return Problem("must-wait", detail, remedy="try again when a task has ended", status=403)
