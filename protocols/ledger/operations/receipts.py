"""Receipts: signed statements of members that they hold blobs."""

import hashlib

from identity import envelope, schema
from identity.errors import InvalidSchema
from protocols.ledger.operations.operation import (
    RECEIPT_BYTES_MAX,
    RECEIPT_KIND,
    STATEMENT_EPOCH,
    StorageReceipt,
)
from protocols.pbft.committee import Committee


def check_receipt(committee: Committee, data: bytes) -> tuple[bytes, StorageReceipt]:
    """The signer of a receipt for `committee` and what it holds. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=RECEIPT_BYTES_MAX)
    context = (statement.kind, statement.committee, statement.epoch)
    if context != (RECEIPT_KIND, committee.id, STATEMENT_EPOCH):
        raise InvalidSchema("not a receipt for this committee")
    receipt = schema.decode(statement.payload, StorageReceipt, size_max=RECEIPT_BYTES_MAX)
    statement.check(committee.network)
    return statement.signer, receipt


def compute_digest_with_files(output: bytes) -> bytes:
    """The digest that a receipt names if the member holds this output and every file in it. It is
    not a SHA-256, so that nobody can craft a blob with this digest.
    """
    return hashlib.sha3_256(b"econode/with-files" + output).digest()
