"""An operation as the rules receive it: verified, and ordered in a batch."""

from dataclasses import dataclass

from protocols.ledger.operations.operation import Operation


@dataclass(frozen=True, slots=True)
class OrderedOperation:
    """A verified operation of a batch. `digest` is the SHA-256 of the statement's data."""

    digest: bytes
    signer: bytes
    operation: Operation
