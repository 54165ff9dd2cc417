"""Signs and submits operations within the spending limit of the request's access token.

The most that an operation can cost is reserved before it is signed, and then recorded as holds,
which `settler.py` settles later.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from typing import NamedTuple

import trio

from node.grants.book import GrantBook
from node.grants.costs import CostPart, list_parts, name_subject
from node.grants.records import CreditHold, Grant
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.problem import Problem
from protocols.ledger.operations.operation import AnyBody

_ANSWER_WAIT_SECONDS = 30.0
PAUSE_SECONDS = 0.1
"""The pause between two attempts to sign while too many operations are pending."""

Keep = Callable[[SubmittedOperation], Awaitable[None]]
"""Keeps a signed operation on disk; called before it is sent."""


class Asker(NamedTuple):
    """The token of a request, and the registry that holds it."""

    book: GrantBook
    grant: Grant
    is_agent: bool = False
    """Whether the request comes from an AI agent's tool. It then reaches only the jobs and tasks
    that its token began, and changes only the notes that it wrote."""


ASKER: ContextVar[Asker | None] = ContextVar("asker", default=None)
"""The token of the request that the running task serves; None for the owner and the node."""


def get_agent() -> Asker | None:
    """The token of the running request, if that is an agent's."""
    asker = ASKER.get()
    return asker if asker is not None and asker.is_agent else None


async def submit(place: Place, body: AnyBody, keep: Keep | None = None) -> SubmittedOperation:
    """`Account.submit` within the token's limit.

    Raises Problem, and signs nothing, if the operation may cost more than the token has left.
    """
    if ASKER.get() is None and keep is None:
        return await place.account.submit(body)
    async with reserving(place, list_parts(place, body)) as hold:
        while (ordered := place.account.prepare(body)) is None:
            await trio.sleep(PAUSE_SECONDS)
        with trio.CancelScope(shield=True):  # an unsent nonce would block later operations
            await hold(ordered)
            if keep is not None:
                await keep(ordered)
            place.account.release(ordered)
    return ordered


async def cancel(
    place: Place, body: AnyBody, book: GrantBook, grant: int | None
) -> SubmittedOperation:
    """Submit a task's cancellation, and charge its fee to `grant`, the token that began the job.

    If that token is revoked, expired or at its limit, the task is cancelled without charging it,
    since letting the task run would cost the account more.
    """
    reset_token = ASKER.set(None)
    try:
        if grant is not None:
            with suppress(Problem):
                ASKER.set(Asker(book, book.get(grant)))
                return await submit(place, body)
        return await place.account.submit(body)
    finally:
        ASKER.reset(reset_token)


@asynccontextmanager
async def reserving(place: Place, parts: list[CostPart]) -> AsyncIterator[Keep]:
    """Reserve the parts against the request's token during the block. Raises Problem.

    Yields a function that ties the reservation to a signed operation, until `Settler` learns its
    cost. If that is not called, the reservation ends with the block.
    """
    asker = ASKER.get()
    if asker is None:
        yield _record_no_holds
        return
    book, grant = asker.book, asker.grant
    await book.check_writable()
    amount = sum(part.most for part in parts)
    is_held = False

    async def hold(ordered: SubmittedOperation) -> None:
        nonlocal is_held
        is_held = True
        book.hold(_make_holds(place, grant, parts, ordered))
        with suppress(Problem):  # a signed operation must be sent even if this fails
            await book.flush()

    if parts and parts[0].kind == "answer":
        await _wait_for_fee(book, grant, amount)
    book.reserve(grant, amount)
    try:
        yield hold
    finally:
        if not is_held:
            book.release(grant, amount)


async def _wait_for_fee(book: GrantBook, grant: Grant, fee: int) -> None:
    """Let answers take turns at the last credits of a token's limit.

    Each holds its fee only until it is ordered, and a result without an answer is paid in full.
    """
    with trio.move_on_after(_ANSWER_WAIT_SECONDS):
        while grant.limit is not None and grant.spent + grant.reserved + fee > grant.limit:
            holds = (hold for each in book.holds.values() for hold in each)
            lasting = sum(x.most for x in holds if x.grant == grant.id and x.kind != "answer")
            if grant.spent + lasting + fee > grant.limit:
                return
            await trio.sleep(PAUSE_SECONDS)


async def _record_no_holds(_: SubmittedOperation) -> None:
    """Record no holds: the owner has no limit."""


def _make_holds(
    place: Place, grant: Grant, parts: list[CostPart], ordered: SubmittedOperation
) -> Iterator[CreditHold]:
    operation = ordered.request.operation
    counts_by_kind = Counter[str]()
    for item, part in enumerate(parts):
        yield CreditHold(
            operation=ordered.request.digest,
            item=item,
            grant=grant.id,
            committee=place.id,
            nonce=operation.nonce,
            position=place.chain.get_position(),
            kind=part.kind,
            subject=name_subject(place, part, operation.nonce, counts_by_kind[part.kind]),
            most=part.most,
        )
        counts_by_kind[part.kind] += 1
