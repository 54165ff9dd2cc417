"""The signed records that add a machine to an owner's group, or remove one.

A record is signed for the group's id in place of a network's, so it stays valid in a network that
succeeds the present one.
"""

from typing import Annotated

import msgspec

from identity import envelope, schema
from identity.envelope import COMMITTEE_ID_BYTES, Context
from identity.errors import InvalidSchema
from identity.keys import PrivateKey
from identity.schema import Key

ADDED_KIND = "machine_added"
REMOVED_KIND = "machine_removed"
MACHINES_MAX = 64
"""The most machines that a group can ever have had."""
RECORD_BYTES_MAX = 2_560
_NO_COMMITTEE = bytes(COMMITTEE_ID_BYTES)

InvitationId = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]


class MachineAdded(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A machine has joined the group by an invitation of the signer."""

    machine: Key
    invitation: InvitationId


class MachineRemoved(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A machine is out of the group for good. `kept` lists the others that the signer knows."""

    machine: Key
    kept: Annotated[tuple[Key, ...], msgspec.Meta(max_length=MACHINES_MAX)]


Change = MachineAdded | MachineRemoved
KINDS: dict[str, type[Change]] = {ADDED_KIND: MachineAdded, REMOVED_KIND: MachineRemoved}


def sign_change(key: PrivateKey, group: bytes, change: Change) -> bytes:
    kind = ADDED_KIND if isinstance(change, MachineAdded) else REMOVED_KIND
    return envelope.sign(key, Context(group, _NO_COMMITTEE, 0, kind), schema.encode(change)).data


def verify_change(data: bytes, group: bytes) -> tuple[bytes, Change]:
    """The signer and the content of a record. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=RECORD_BYTES_MAX)
    if statement.kind not in KINDS or statement.committee != _NO_COMMITTEE or statement.epoch:
        raise InvalidSchema(
            "expected a statement about a machine, without a committee or an epoch, got"
            f" {statement.kind[:32]!r} of epoch {statement.epoch}"
        )
    statement.check(group)
    change = schema.decode(statement.payload, KINDS[statement.kind], size_max=RECORD_BYTES_MAX)
    return statement.signer, change
