"""Makes sure that an API request with an idempotency key is submitted to the committee exactly
once, even across a restart.

The operation that is signed for such a request is stored under its key before it is sent. When the
request comes again after the node ended in the middle of it, the log tells what became of that
operation.
"""

import hashlib
import secrets
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from functools import partial

import msgspec
import trio

from crdt.facts import decode_fact
from node.grants import purse
from node.ledger.operations import find_operation, has_gap
from node.pbft.account import SubmittedOperation, find_rejected
from node.pbft.payer import find_own
from node.pbft.waiters import await_committee
from node.place import Place
from node.problem import Problem
from protocols.ledger.operations.operation import AnyBody, Transfer
from protocols.ledger.requests import parse_request

PAUSE_SECONDS = 0.1


class Begun(msgspec.Struct, frozen=True, array_like=True):
    """A signed request to a committee, saved before it is sent so that a retry after a restart can
    find out whether it was executed.

    It was signed when the committee's log was at `position`. If several transfers share the
    operation, `index` identifies this one.
    """

    committee: bytes
    position: int
    statement: bytes
    index: int = 0


class RequestTracker:
    """Tracks one API request with an idempotency key, so that a retry does not repeat what an
    earlier attempt did.

    `begun` is the operation left by an earlier attempt; `is_known` is set once its outcome has been
    determined.
    """

    def __init__(
        self, begun: Begun | None, note: Callable[[Begun], Awaitable[None]], key: str = ""
    ) -> None:
        self.begun = begun
        self.key = key
        self.is_known = begun is None
        self._save = note

    async def note(self, place: Place, ordered: SubmittedOperation, index: int = 0) -> None:
        """Store the signed operation durably under the request's key. It may be sent after that."""
        self.begun = Begun(place.id, place.chain.get_position(), ordered.request.data, index)
        self.is_known = True
        await self._save(self.begun)


ASKED: ContextVar[RequestTracker | None] = ContextVar("asked", default=None)
"""The API request that the running task serves; None if it has no idempotency key."""


async def submit(place: Place, body: AnyBody, keep: purse.Keep | None = None) -> SubmittedOperation:
    """Sign and submit an operation. For a repeated API request, return the operation of its earlier
    attempt instead. `keep` is awaited with a newly signed operation before it is sent.
    """
    savers = [save for save in (_find_saver(place), keep) if save]

    async def save_all(ordered: SubmittedOperation) -> None:
        for save in savers:
            await save(ordered)

    with await_committee():
        if earlier := await recall_earlier_attempt(place):
            return earlier
        return await purse.submit(place, body, save_all if savers else None)


async def pay(place: Place, transfer: Transfer) -> SubmittedOperation:
    """`submit` for a transfer, which shares one operation with other waiting transfers."""
    with await_committee():
        if earlier := await recall_earlier_attempt(place):
            return earlier
        return await place.payer.pay(transfer, _find_saver(place))


async def recall_earlier_attempt(place: Place) -> SubmittedOperation | None:
    """The executed operation of an earlier attempt at the running request; it is given once."""
    api_request = ASKED.get()
    if (
        api_request is None
        or api_request.begun is None
        or api_request.is_known
        or api_request.begun.committee != place.id
    ):
        return None
    earlier = await recall(place, api_request.begun)
    api_request.is_known = True
    if earlier is None:
        return None
    return find_own(earlier, api_request.begun.index)


async def discard_unexecuted_attempt(place: Place) -> None:
    """Treat the request as a new one if its earlier operation never took effect."""
    api_request = ASKED.get()
    if api_request is None or api_request.is_known or api_request.begun is None:
        return
    if api_request.begun.committee == place.id and await recall(place, api_request.begun) is None:
        api_request.begun = None
        api_request.is_known = True


def _find_saver(place: Place) -> Callable[..., Awaitable[None]] | None:
    api_request = ASKED.get()
    return None if api_request is None else partial(api_request.note, place)


def name_request(about: bytes) -> bytes:
    """An id for the object that this request creates; a retry with its key gets the same id."""
    api_request = ASKED.get()
    if api_request is None or not api_request.key:
        return secrets.token_bytes(32)
    return hashlib.sha256(about + api_request.key.encode()).digest()


def is_repeated() -> bool:
    """Whether an earlier attempt at the running request has signed an operation."""
    api_request = ASKED.get()
    return api_request is not None and api_request.begun is not None


def get_earlier_attempt_committee() -> bytes | None:
    """The committee for which an earlier attempt at the running request has signed an operation."""
    api_request = ASKED.get()
    if api_request is None or api_request.begun is None:
        return None
    return api_request.begun.committee


def take_begun() -> bytes | None:
    """The digest of the operation that an earlier attempt at this request signed, or None.

    The caller must look up the outcome in its own records: this module then treats the outcome as
    known, and returns the digest only once.
    """
    api_request = ASKED.get()
    if api_request is None or api_request.begun is None or api_request.is_known:
        return None
    api_request.is_known = True
    return hashlib.sha256(api_request.begun.statement).digest()


async def note(place: Place, ordered: SubmittedOperation) -> None:
    """Store a prepared operation under the present request's key, before it is sent."""
    api_request = ASKED.get()
    if api_request is not None:
        await api_request.note(place, ordered)


async def recall(place: Place, begun: Begun) -> SubmittedOperation | None:
    """Resend a stored operation, and return it once executed; None if it never will be.

    Raises Problem if this node lacks that part of the log.
    """
    request, _ = parse_request(begun.statement, place.committee)
    place.account.resume(request.data)  # sends it again, unless its nonce is taken
    application = place.seat.core.application
    while (
        application.get_next_nonce(request.signer) <= request.operation.nonce
        or place.seat.catch_up.is_behind()
    ):
        await trio.sleep(PAUSE_SECONDS)
    await place.flush()
    position = await _find_position(place, request.signer, begun)
    if position is None:
        return None
    ledger = place.node.ledger
    (batch,) = await ledger.read_batches(place.id, position, count_max=1, bytes_max=1)
    ordered = SubmittedOperation(request)
    facts = tuple(map(decode_fact, batch.entry.items))
    ordered.settle(batch.position, facts, find_rejected(facts).get(request.digest))
    return ordered


async def _find_position(place: Place, account: bytes, begun: Begun) -> int | None:
    """The log position of the operation, or None. Raises Problem if the log has a gap there."""
    ledger = place.node.ledger
    since = begun.position
    digest = hashlib.sha256(begun.statement).digest()
    position = await find_operation(ledger, place.id, account, digest, since)
    if position is None and await has_gap(ledger, place.id, since):
        raise explain_unknown("this node does not have that part of the log")
    return position


def explain_unknown(why: str) -> Problem:
    return Problem(
        "outcome-unknown",
        f"cannot tell whether the request with this Idempotency-Key was carried out: {why}",
        where="Idempotency-Key",
        remedy="check whether it was carried out (`econode ledger log`, on another node too)"
        " before you repeat it",
        status=409,
    )
