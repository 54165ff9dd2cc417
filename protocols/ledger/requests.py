"""Turns the bytes of an operation into a verified request. Every operation passes through here."""

import hashlib
from collections.abc import Iterable, Sequence

from identity import envelope
from identity.envelope import Statement
from identity.errors import ForgedSignature, InvalidBytes, InvalidSchema
from protocols.ledger.operations.operation import (
    OPERATION_BYTES_MAX,
    OPERATION_KIND,
    STATEMENT_EPOCH,
    decode_operation,
)
from protocols.ledger.semantics import check_operation
from protocols.pbft.committee import Committee
from protocols.pbft.core import Core
from protocols.pbft.pool import VerifiedOperation

STATEMENT_BYTES_MAX = OPERATION_BYTES_MAX + envelope.STATEMENT_OVERHEAD_BYTES


def parse_request(data: bytes, committee: Committee) -> tuple[VerifiedOperation, Statement]:
    """Parse an operation, and check that it is for this committee and valid in its version of the
    rules. The signature is not checked yet. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=STATEMENT_BYTES_MAX)
    context = (statement.kind, statement.committee, statement.epoch)
    if context != (OPERATION_KIND, committee.id, STATEMENT_EPOCH):
        raise InvalidSchema("not an operation for this committee")
    operation = decode_operation(statement.payload)
    check_operation(operation, committee.semantics)
    digest = hashlib.sha256(data).digest()
    return VerifiedOperation(digest, statement.signer, operation, data), statement


def load_batch(core: Core, operations: Sequence[bytes]) -> tuple[VerifiedOperation, ...]:
    """Verify a batch's operations, except those in the pool, which are verified already.

    Raises InvalidBytes for the first that is not valid.
    """
    return tuple(_load(core, data) for data in operations)


def load_admissible(
    core: Core, operations: Iterable[bytes]
) -> tuple[list[VerifiedOperation], InvalidBytes | None]:
    """Return the operations that are new, admissible and verified, and the sender's first fault.

    An operation that is merely late or unfunded is no fault. A forged signature ends the loop: an
    honest peer verifies operations before it forwards them, and verifying is the costliest step.
    """
    requests: list[VerifiedOperation] = []
    fault: InvalidBytes | None = None
    for data in operations:
        if core.pool.get(hashlib.sha256(data).digest()) is not None:
            continue
        try:
            request, statement = parse_request(data, core.committee)
            if core.application.admit(request.signer, request.operation) is None:
                core.check(statement)
                requests.append(request)
        except ForgedSignature as error:
            return requests, error
        except InvalidBytes as error:
            fault = fault or error
    return requests, fault


def _load(core: Core, data: bytes) -> VerifiedOperation:
    known = core.pool.get(hashlib.sha256(data).digest())
    if known is not None:
        return known
    request, statement = parse_request(data, core.committee)
    core.check(statement)
    return request
