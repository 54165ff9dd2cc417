"""Decides how many of the requested tasks can be submitted now, given the account's free credits,
the API token's spending limit and the committee's limit on open tasks.

An open task holds credits in escrow for the most that it may cost. A "paced" request may be served
in part, and its caller submits the rest later. The error `must-wait` says that a running task has
to end first. A `Promise` counts the credits of a request that is still being submitted, so that
concurrent requests do not plan with the same credits.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import accumulate
from typing import NamedTuple

from econode.errors import MORE_CREDITS
from econode.text.quantities import format_count
from identity.schema import U63_MAX
from node.grants.costs import compute_task_cost_max
from node.grants.purse import ASKER, Asker
from node.grants.words import explain_limit
from node.place import Place
from node.problem import Problem
from node.schemas.tasks import TaskBatch
from protocols.ledger.checking import read_checking
from protocols.ledger.operations.operation import TaskSpec
from protocols.tasks import meters
from protocols.tasks.keys import sum_key_fees


class Promise(NamedTuple):
    """The credits claimed by a request that is still being submitted: `cost_max` is the most that
    its tasks may reserve, and `asker` is its API token.
    """

    asker: Asker | None
    cost_max: int


@contextmanager
def promise_credits(
    place: Place, specs: Sequence[TaskSpec], promises: list[Promise]
) -> Iterator[None]:
    """Record the credits for the current request's tasks in `promises`, during the block."""
    cost_max = sum(compute_task_cost_max(place, spec) for spec in specs)
    promise = Promise(ASKER.get(), cost_max + place.chain.state.parameters.operation_fee)
    promises.append(promise)
    try:
        yield
    finally:
        promises.remove(promise)


def take_affordable(
    place: Place, specs: Sequence[TaskSpec], promises: Sequence[Promise]
) -> list[TaskSpec]:
    """The longest prefix of `specs` that the account's credits, the API token's limit and the
    committee's limit on open tasks allow now.

    Problems: must-wait (the end of a running task may fix it), insufficient-credits.
    """
    state = place.chain.state
    me = place.node.key.public
    fee = state.parameters.operation_fee
    promised = sum(promise.cost_max for promise in promises)
    own_tasks = [task for task in state.books.tasks.values() if task.requester == me]
    promised += sum_key_fees(state, me)
    free = state.stake.get(me, "free") - promised
    tied_up = promised + sum(task.escrow + task.key_fees for task in own_tasks)
    first_cost = compute_task_cost_max(place, specs[0]) + fee
    if first_cost > free + tied_up:
        raise Problem(
            "insufficient-credits",
            f"a task with a budget of {specs[0].budget} reserves"
            f" {format_count(first_cost, 'credit')}, including"
            f" verification and fees, but the account has {free + tied_up}",
            remedy=MORE_CREDITS,
            status=409,
        )
    if first_cost > free:
        raise _explain_wait(
            f"the next task needs {first_cost} free credits, and running tasks hold {tied_up}"
        )
    specs = _fit_token_limit(place, specs, promises, is_busy=tied_up > 0)
    free_slots = state.parameters.tasks_open_max - len(state.books.tasks)
    if free_slots < 1:
        raise _explain_wait(
            f"the committee has {len(state.books.tasks)} open tasks, which is its limit"
        )
    affordable = []
    free = free - fee
    for spec in specs[:free_slots]:
        free -= compute_task_cost_max(place, spec)
        if free < 0:
            break
        affordable.append(spec)
    return affordable


def take_reservable(
    place: Place, specs: Sequence[TaskSpec], batch: TaskBatch, unspent: int, reserved: int = 0
) -> list[TaskSpec]:
    """The longest prefix of `specs` that fits into the `unspent` part of a job's budget, of
    which open tasks hold `reserved`. Unless the request is paced, all tasks must fit.

    Raises Problem (must-wait, limit-reached).
    """
    fixed_cost = place.chain.state.parameters.operation_fee + batch.options.pool
    running_totals = list(
        accumulate((compute_task_cost_max(place, spec) for spec in specs), initial=fixed_cost)
    )[1:]
    needed = running_totals[0] if batch.paced and not batch.options.pool else running_totals[-1]
    if needed > unspent:
        detail = (
            f"the next work reserves {format_count(needed, 'credit')}, and {unspent} are"
            " left of the job's budget"
        )
        raise Problem("limit-reached", detail, remedy="raise the budget", status=409)
    if needed > unspent - reserved:
        raise _explain_wait("running tasks have reserved the rest of the job's budget")
    return [
        spec
        for spec, total in zip(specs, running_totals, strict=True)
        if total <= unspent - reserved
    ]


def add_reserves(
    place: Place,
    specs: Sequence[TaskSpec],
    promises: Sequence[Promise] = (),
    limits: Iterable[int] = (),
    pool: int = 0,
) -> list[TaskSpec]:
    """Add extra escrow (a reserve) to tasks that are paid by run time, in case they run longer than
    stated.

    Reserves use only credits that the account, the API token and the job (`limits`) can spare, so
    they never keep another task from being submitted.
    """
    state = place.chain.state
    me = place.node.key.public
    if not any(spec.terms.meter for spec in specs):
        return list(specs)
    spare = meters.count_spare_credits(state, me) - sum(promise.cost_max for promise in promises)
    left = min([count_token_spare(promises), *limits])
    return meters.add_reserves(state, me, specs, spare - pool, left - pool)


def count_token_spare(promises: Sequence[Promise] = ()) -> int:
    """The credits of the request's API token that are available for extra escrow: half of its
    unspent limit, minus all that is already reserved or promised.
    """
    asker = ASKER.get()
    if asker is None or (grant := asker.grant).limit is None:
        return U63_MAX
    promised = sum(promise.cost_max for promise in promises if promise.asker == asker)
    return (grant.limit - grant.spent) // 2 - grant.reserved - promised


def check_key_fees(
    place: Place, specs: Sequence[TaskSpec], pool: int, promises: Sequence[Promise]
) -> None:
    """Check that the account could open all these tasks at once, with a bonus `pool`, and still pay
    to send decryption keys.

    The buyer of a task with an encrypted input pays a fee later to send the key to its seller and
    checkers. The committee checks only the escrow when the task opens. Raises Problem
    (insufficient-credits) if too little would be left for the keys of these tasks or of open ones.
    """
    state = place.chain.state
    me = place.node.key.public
    owed = sum_key_fees(state, me)
    if not owed and not any(spec.terms.sealed for spec in specs):
        return
    needed = sum(compute_task_cost_max(place, spec) for spec in specs)
    needed += pool + owed + state.parameters.operation_fee
    free = max(0, state.stake.get(me, "free") - sum(promise.cost_max for promise in promises))
    if needed > free:
        raise Problem(
            "insufficient-credits",
            f"these tasks need {needed} free credits, including the fees for sharing the keys of"
            f" encrypted inputs, but the account has {free}",
            remedy=f"submit fewer tasks at once; {MORE_CREDITS}",
            status=409,
        )


def _fit_token_limit(
    place: Place, specs: Sequence[TaskSpec], promises: Sequence[Promise], *, is_busy: bool
) -> Sequence[TaskSpec]:
    """The longest prefix of `specs` that fits into the API token's spending limit.

    At least one task is returned. If even that exceeds the limit, it is refused later, when the
    operation is signed. Raises Problem (must-wait) if the first task will fit once running tasks
    end; `is_busy` says that the account has some.
    """
    asker = ASKER.get()
    if asker is None or asker.grant.limit is None:
        return specs
    book, grant = asker.book, asker.grant
    fee = place.chain.state.parameters.operation_fee
    # Without a fee to spare, the token could neither accept nor refuse a result.
    answer_fee = fee if any(read_checking(spec.terms).is_unchecked for spec in specs) else 0
    left = asker.grant.limit - grant.spent - fee - answer_fee
    available = (
        left
        - grant.reserved
        - sum(promise.cost_max for promise in promises if promise.asker == asker)
    )
    running_totals = list(accumulate(compute_task_cost_max(place, spec) for spec in specs))
    # A token's reservation is released only a moment after its task ends, and the task may be in
    # another committee. So look at the token's reservations as well as at `is_busy`.
    reservations = ((hold.grant, hold.kind) for holds in book.holds.values() for hold in holds)
    if available < running_totals[0] <= left and (is_busy or (grant.id, "task") in reservations):
        raise _explain_wait(
            "running tasks have reserved the rest of the spending limit of API token"
            f" {grant.name!r}"
        )
    if left < running_totals[0] <= left + answer_fee:
        raise explain_limit(grant, running_totals[0] + fee + answer_fee)
    return specs[: max(1, sum(total <= available for total in running_totals))]


def _explain_wait(detail: str) -> Problem:
    """Make the Problem `must-wait`. It has the status 403, because such a response is not cached
    under the request's idempotency key, so a retry is handled anew.
    """
    return Problem("must-wait", detail, remedy="try again when a task has ended", status=403)
