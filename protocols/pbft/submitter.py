"""The client's side of ordering: sign operations with consecutive nonces, repeat until executed.

Operations go to every member (so that a primary cannot drop them unnoticed) and are repeated until
the committed log shows them. One account has one submitter: two would use a nonce twice.
"""

import hashlib
from collections import OrderedDict
from collections.abc import Iterable

from identity import envelope, schema
from identity.envelope import Context, Statement
from identity.keys import PrivateKey
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    STATEMENT_EPOCH,
    AnyBody,
    Operation,
    Transfer,
)
from protocols.messages import BATCH_OPERATIONS_MAX, Submit
from protocols.pbft.committee import Committee
from protocols.pbft.pool import VerifiedOperation
from protocols.step import Send

RESEND_MS = 1_000
IN_FLIGHT_MAX = 512
"""Operations of one account that are sent and not executed yet."""
SUBMIT_BYTES_MAX = 512 * 1024
JOINED_BYTES_MAX = 16 * 1024
"""Submissions are joined up to this size. Longer ones get a batch of their own, which is ordered
while the next is being verified.
"""


class Submitter:
    """Signs and repeats one account's operations for one committee."""

    def __init__(self, committee: Committee, key: PrivateKey, next_nonce: int) -> None:
        self._committee = committee
        self._key = key
        self._next_nonce = next_nonce
        self._in_flight: OrderedDict[bytes, VerifiedOperation] = OrderedDict()
        self._held: set[bytes] = set()
        self._resend_at_ms: int | None = None

    @property
    def account(self) -> bytes:
        return self._key.public

    def __len__(self) -> int:
        return len(self._in_flight)

    def skip_to(self, next_nonce: int) -> None:
        """Skip the nonces below `next_nonce`, which is the account's next nonce in the committed
        state."""
        self._next_nonce = max(self._next_nonce, next_nonce)

    def sign(self, body: AnyBody) -> VerifiedOperation | None:
        """Sign `body` with the next nonce. None if IN_FLIGHT_MAX operations are still
        unexecuted."""
        if len(self._in_flight) >= IN_FLIGHT_MAX:
            return None
        operation = Operation(self._next_nonce, body)
        self._next_nonce += 1
        committee = self._committee
        context = Context(committee.network, committee.id, STATEMENT_EPOCH, OPERATION_KIND)
        statement: Statement = envelope.sign(self._key, context, schema.encode(operation))
        digest = hashlib.sha256(statement.data).digest()
        request = VerifiedOperation(digest, self._key.public, operation, statement.data)
        self._in_flight[digest] = request
        return request

    def hold(self, request: VerifiedOperation) -> None:
        """Do not send or repeat the request until `release` is called."""
        self._held.add(request.digest)

    def release(self, request: VerifiedOperation) -> None:
        self._held.discard(request.digest)

    def adopt(self, request: VerifiedOperation) -> list[VerifiedOperation]:
        """Resume sending an operation that was signed before a restart.

        Returns the requests to send. Operations with earlier nonces may be lost and would block
        this one, so each such nonce is first filled with a payment of the account to itself.
        Returns nothing if the operation's nonce is already used, or too far ahead.
        """
        nonce = request.operation.nonce
        if not 0 <= nonce - self._next_nonce < IN_FLIGHT_MAX - len(self._in_flight):
            return []
        fillers: list[VerifiedOperation] = []
        while self._next_nonce < nonce:
            filler = self.sign(Transfer(self.account, 1))
            assert filler is not None
            fillers.append(filler)
        self._next_nonce += 1
        self._in_flight[request.digest] = request
        return [*fillers, request]

    def withdraw(self, next_nonce: int) -> bool:
        """Forget all operations in flight, and sign from `next_nonce` again. Reusing nonces is safe
        because at most one operation with each nonce is executed. Returns False, and does nothing,
        while an operation is held back by `hold`."""
        if self._held:
            return False
        self._in_flight.clear()
        self._next_nonce = next_nonce
        return True

    def on_executed(self, next_nonce: int) -> None:
        """Forget the operations below `next_nonce`, the account's next nonce in the committed
        state."""
        executed = [
            digest
            for digest, request in self._in_flight.items()
            if request.operation.nonce < next_nonce
        ]
        for digest in executed:
            del self._in_flight[digest]
            self._held.discard(digest)
        self.skip_to(next_nonce)

    def get_overdue(self, now_ms: int) -> list[VerifiedOperation]:
        """The requests to send again now, in order of nonces and at most once in RESEND_MS."""
        if not self._in_flight:
            self._resend_at_ms = None
        elif self._resend_at_ms is None:
            self._resend_at_ms = now_ms + RESEND_MS
        elif now_ms >= self._resend_at_ms:
            self._resend_at_ms = now_ms + RESEND_MS
            return [
                request for request in self._in_flight.values() if request.digest not in self._held
            ]
        return []


def pack_submits(committee: bytes, requests: Iterable[VerifiedOperation]) -> list[Submit]:
    """Pack requests into as few `Submit` messages as the size limits allow."""
    packed: list[Submit] = []
    operations: list[bytes] = []
    size = 0
    for request in requests:
        if operations and (
            len(operations) >= BATCH_OPERATIONS_MAX or size + len(request.data) > SUBMIT_BYTES_MAX
        ):
            packed.append(Submit(committee=committee, operations=tuple(operations)))
            operations = []
            size = 0
        operations.append(request.data)
        size += len(request.data)
    if operations:
        packed.append(Submit(committee=committee, operations=tuple(operations)))
    return packed


def join_submits(sends: list[Send]) -> list[Send]:
    """Merge simultaneous submissions of several accounts into one message where they fit. Otherwise
    the primary would propose the first before it sees the others.
    """
    joined = sends[:1]
    for send in sends[1:]:
        first = joined[-1].message
        second = send.message
        are_broadcasts = joined[-1].to is None and send.to is None
        can_merge = are_broadcasts and joined[-1].is_repeat == send.is_repeat
        if can_merge and type(first) is Submit and type(second) is Submit:
            operations = first.operations + second.operations
            fits = (
                len(operations) <= BATCH_OPERATIONS_MAX
                and sum(map(len, operations)) <= JOINED_BYTES_MAX
            )
            if fits and first.committee == second.committee:
                submit = Submit(committee=first.committee, operations=operations)
                joined[-1] = Send(None, submit, send.is_repeat)
                continue
        joined.append(send)
    return joined
