"""Stored progress of "fundings", so that they continue after a restart.

A funding pays for this node's tasks in one committee with credits from another.
"""

from typing import Annotated, get_args

import msgspec

from identity import schema
from identity.schema import U63, CommitteeId, Digest, TimeMs
from node.ledger.crossings.schemas import Stage
from protocols.ledger.operations.operation import ITEMS_MAX, OPERATION_BYTES_MAX, TaskSpec

STAGES: tuple[Stage, ...] = get_args(Stage)
ENDED: tuple[Stage, ...] = ("done", "failed")
NOTE_BYTES_MAX = OPERATION_BYTES_MAX + 64 * 1024


class FundingNote(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Moves `amount` credits from `source` to `target`, pays `tasks` there, returns the rest.

    Its stages: `leaving` (the export is being ordered), `crossing` (the transfer is pending),
    `opening` (the tasks are being ordered), `working` (they are under way), `returning` (the rest
    is being exported), `homeward` (that transfer is pending), and `done` or `failed`. A failed
    funding has a `reason`, and any credits that had left and were not spent are back.
    """

    id: Digest
    """The digest of the operation that exports the credits from `source`, as it was first signed.
    The id stays the same if that operation is signed again.
    """
    source: CommitteeId
    target: CommitteeId
    tasks: Annotated[tuple[TaskSpec, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]
    amount: U63
    created_ms: TimeMs
    stage: Stage
    statement: bytes = b""
    """The operation of this stage, signed; kept before it is sent."""
    signed_at: U63 = 0
    """The position of the committee's log when that operation was signed."""
    sent_number: U63 = 0
    """The sequence number of the transfer to `target`."""
    exported_position: U63 = 0
    opened: tuple[Digest, ...] = ()
    """Ids of the tasks."""
    opened_position: U63 = 0
    returned: U63 = 0
    back_number: U63 = 0
    """The sequence number of the transfer back to `source`."""
    returned_position: U63 = 0
    reason: str = ""


def encode(funding: FundingNote) -> bytes:
    return schema.encode(funding)


def decode(data: bytes) -> FundingNote:
    """Raises InvalidBytes for a damaged note."""
    return schema.decode(data, FundingNote, size_max=NOTE_BYTES_MAX)
