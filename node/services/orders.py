"""Submits signed requests to a committee on behalf of the node's owner, and waits until they are
executed."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

from crdt.facts import Fact
from node.grants.purse import ASKER, Keep
from node.pbft.account import SubmittedOperation
from node.pbft.waiters import await_committee
from node.place import Place
from node.problem import Problem
from node.schemas.facts import describe_fact
from node.schemas.operations import Executed
from node.schemas.refusals import Rejection, explain_reason, explain_refusal
from node.services import once
from node.services.trading import (
    AWAITS_PARTNERS,
    CATCHING_UP,
    find_refusal,
    may_lack_own_operations,
)
from protocols.ledger.operations.operation import AnyBody, Transfer
from protocols.ledger.refused import OperationRefused

RESTORED_WAIT_SECONDS = 25.0


@contextmanager
def explained() -> Iterator[None]:
    """Turn a refusal by the committee's rules, checked locally in the block, into a Problem."""
    try:
        yield
    except OperationRefused as refused:
        raise explain_reason(refused.reason) from None


async def order(
    place: Place, body: AnyBody, *, is_last: bool = False, keep: Keep | None = None
) -> SubmittedOperation:
    """Submit an operation and wait until it is executed. Raises Problem if it is rejected.

    `is_last` says that the API request does nothing after this but respond.
    """
    await _check_can_sign(place)
    ordered = await once.submit(place, body, keep)
    # The last step of a request with an idempotency key needs no flush: storing its response
    # flushes the ledger anyway.
    is_flushed_later = is_last and once.ASKED.get() is not None
    return await finish(place, ordered, must_flush=not is_flushed_later)


async def finish_earlier_attempt(place: Place) -> bool:
    """Whether an earlier attempt at the running request has had its operation executed, so that the
    request's checks no longer apply. Raises Problem if that operation was rejected."""
    with await_committee():
        earlier = await once.recall_earlier_attempt(place)
    if earlier is not None:
        await finish(place, earlier)
    return earlier is not None


async def order_transfer(place: Place, transfer: Transfer) -> SubmittedOperation:
    """Like `order` for a transfer, which shares one operation with other waiting transfers.

    It gets an operation of its own if the committee's version of the rules cannot combine
    transfers, or if an access token pays, since a token's spending is counted by operation.
    """
    if not place.committee.rules.joint_transfers or ASKER.get() is not None:
        return await order(place, transfer)
    await _check_can_sign(place)
    return await finish(place, await once.pay(place, transfer))


async def _check_can_sign(place: Place) -> None:
    """Raise Problem if this node cannot sign operations now.

    A node that was restored from a backup does not know its account's next nonce until it has
    caught up. That usually takes moments, so this first waits up to RESTORED_WAIT_SECONDS.
    """
    with trio.move_on_after(RESTORED_WAIT_SECONDS), await_committee():
        while _must_wait(place, problem := find_refusal(place)):
            await trio.sleep(once.PAUSE_SECONDS)
    if problem is not None:
        raise problem


def _must_wait(place: Place, refusal: Problem | None) -> bool:
    if refusal is None:
        return may_lack_own_operations(place)
    return refusal.type in (AWAITS_PARTNERS, CATCHING_UP)


async def order_fact(place: Place, body: AnyBody, is_told: Callable[[Fact], bool]) -> Executed:
    """Submit an operation, wait for its execution, and describe the last of its facts (ledger
    events) that `is_told` selects.
    """
    return tell_fact(await order(place, body), is_told)


def tell_fact(ordered: SubmittedOperation, is_told: Callable[[Fact], bool]) -> Executed:
    """Describe an executed operation by the last of its facts that `is_told` selects."""
    selected = [fact for fact in ordered.facts if is_told(fact)]
    return Executed(
        operation=ordered.request.digest.hex(),
        position=ordered.position,
        fact=describe_fact(selected[-1]),
    )


async def finish(
    place: Place, ordered: SubmittedOperation, *, must_flush: bool = True
) -> SubmittedOperation:
    """Wait until a submitted operation is executed. Raises Problem if it is rejected."""
    try:
        await ordered.wait()
        if must_flush:
            await place.node.ledger.flush()  # so that the next request sees the result
    except Rejection as refused:
        raise explain_refusal(refused) from None
    return ordered


def require_rules(place: Place, since: int, what: str) -> None:
    """Raise Problem if the committee's rules predate version `since`, which added `what`."""
    current = place.committee.semantics
    if current < since:
        raise Problem(
            "rules-too-old",
            f"committee {place.name} needs an upgrade for this request: it follows version"
            f" {current} of the rules, but {what} only from version {since} on",
            remedy="have the members upgrade first: econode upgrade status",
            status=409,
        )
