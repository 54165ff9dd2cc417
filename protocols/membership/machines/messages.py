"""The messages between one owner's machines, and the ticket by which a new one joins them."""

import hmac
from typing import Annotated, Literal, get_args

import msgspec

from identity import cbor, schema
from identity.schema import Digest, Key
from protocols.membership.machines.records import RECORD_BYTES_MAX, InvitationId
from protocols.membership.machines.roster import RECORDS_MAX, MachineGroup

FEATURE = "machines"
"""The last part of the protocol id of the streams that carry these messages."""
MESSAGE_BYTES_MAX = 1 << 19

Reason = Literal["unknown", "ended", "used", "removed", "full"]


class MachineTicket(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The part of an invitation with which a machine asks `inviter` to add it to the group."""

    group: MachineGroup
    inviter: Key
    invitation: InvitationId
    secret: Digest


class _Message(msgspec.Struct, frozen=True):
    group: Digest


class MachinesJoin(_Message, frozen=True, tag="machines-join"):
    """Asks the inviter to add the sender. `proof` shows that the sender has the ticket."""

    invitation: InvitationId
    proof: Digest


class MachinesRefuse(_Message, frozen=True, tag="machines-refuse"):
    """The inviter does not add the receiver by this invitation."""

    invitation: InvitationId
    reason: Reason


class MachinesRecords(_Message, frozen=True, tag="machines-records"):
    """The sender's signed records, in the order in which it has applied them."""

    records: Annotated[
        tuple[Annotated[bytes, msgspec.Meta(max_length=RECORD_BYTES_MAX)], ...],
        msgspec.Meta(max_length=RECORDS_MAX),
    ]


class MachinesTakeSeat(_Message, frozen=True, tag="machines-take-seat"):
    """The committee's only member asks the receiver to apply for its seat."""


MachineMessage = MachinesJoin | MachinesRefuse | MachinesRecords | MachinesTakeSeat
_KINDS: dict[str, type[MachineMessage]] = {
    str(kind.__struct_config__.tag): kind for kind in get_args(MachineMessage)
}


def decode_machine_message(frame: bytes) -> MachineMessage:
    """Raises InvalidBytes."""
    value = cbor.decode_hop(frame, size_max=MESSAGE_BYTES_MAX)
    return schema.convert_tagged(value, _KINDS, "a message about machines")


def compute_proof(secret: bytes, machine: bytes) -> bytes:
    return hmac.digest(secret, machine, "sha256")
