"""Invalidates stored API responses that refer to log entries which `ledger rejoin` discards.

The node stores each response under its request's idempotency key, to replay it for a repeat.
The other history may have the same operation, so no key is forgotten. It goes back to the state of
an interrupted request, whose repeat searches the log (node/services/once.py).
"""

import sqlite3
from collections.abc import Iterator
from hashlib import sha256
from itertools import islice

import msgspec
from msgspec.structs import replace

from identity import envelope
from node.ledger.rows import decode_list
from node.schemas.kept import BEGUN
from node.services.once import Begun, explain_unknown
from protocols.ledger.operations.operation import decode_operation
from protocols.ledger.operations.payments import Transfers
from protocols.ledger.requests import STATEMENT_BYTES_MAX
from protocols.pbft.submitter import IN_FLIGHT_MAX

_UPDATE = "UPDATE answers SET status = ?, media = ?, body = ? WHERE key = ?"
_NO_STATUS = 0
"""The stored HTTP status of a request that has no response yet."""


class _LogReference(msgspec.Struct, frozen=True):
    """The fields by which a response refers to the log."""

    position: int | None = None
    exported_position: int | None = None
    operation: str = ""


def withdraw_answers(
    ledger: sqlite3.Connection, me: bytes, committee: bytes, position: int
) -> None:
    """Withdraw the responses from `position` on. The log must not have been cut yet."""
    # A node cannot resend an operation whose nonce is far ahead of its account's.
    earliest = islice(_read_own_operations(ledger, me, committee, position), IN_FLIGHT_MAX // 2)
    # A response does not say which of an operation's several transfers it reports.
    resumable = {sha256(data).hexdigest(): data for data, is_shared in earliest if not is_shared}
    unknown_outcome = explain_unknown("this node has given up the history in which it was")
    document = msgspec.json.encode(unknown_outcome.to_document())
    rows = ledger.execute("SELECT key, status, media, body FROM answers WHERE status < 300")
    for key, status, media, body in rows.fetchall():
        reported = _read_log_reference(body) if status else _LogReference()
        if media == BEGUN:
            begun = msgspec.msgpack.decode(body, type=Begun)
            if begun.committee == committee and begun.position >= position:
                _mark_interrupted(ledger, key, replace(begun, position=position - 1))
        elif statement := resumable.get(reported.operation):
            _mark_interrupted(ledger, key, Begun(committee, position - 1, statement))
        elif (reported.position or reported.exported_position or 0) >= position:
            ledger.execute(
                _UPDATE, (unknown_outcome.status, "application/problem+json", document, key)
            )


def _mark_interrupted(ledger: sqlite3.Connection, key: str, begun: Begun) -> None:
    ledger.execute(_UPDATE, (_NO_STATUS, BEGUN, msgspec.msgpack.encode(begun), key))


def _read_log_reference(body: bytes) -> _LogReference:
    try:
        return msgspec.json.decode(body, type=_LogReference)
    except msgspec.DecodeError:  # not every response is a JSON object
        return _LogReference()


def _read_own_operations(
    ledger: sqlite3.Connection, me: bytes, committee: bytes, position: int
) -> Iterator[tuple[bytes, bool]]:
    """Yield this node's operations, each with whether several requests may have shared it."""
    query = "SELECT operations FROM batches WHERE committee = ? AND position >= ? ORDER BY position"
    for (packed,) in ledger.execute(query, (committee, position)):
        for data in decode_list(packed):
            statement = envelope.parse(data, size_max=STATEMENT_BYTES_MAX)
            if statement.signer == me:
                yield data, isinstance(decode_operation(statement.payload).body, Transfers)
