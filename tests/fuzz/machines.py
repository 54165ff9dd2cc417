"""The records and messages of one owner's machines."""

from contextlib import suppress

from identity import envelope, schema
from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from protocols.membership.machines import messages
from protocols.membership.machines.records import KINDS, MachineAdded, MachineRemoved, sign_change
from protocols.membership.machines.roster import MachineGroup, MachineRoster

KEY = PrivateKey(b"m" * 32)
GROUP = MachineGroup(bytes(32), KEY.public)
CHANGES = [MachineAdded(b"a" * 32, bytes(16)), MachineRemoved(b"a" * 32, (KEY.public,))]
RECORDS = tuple(sign_change(KEY, GROUP.id, change) for change in CHANGES)


def read_message(data):
    """A message, or the content of a record that a machine of the group has signed."""
    for kind in KINDS:
        signed = envelope.sign(KEY, envelope.Context(GROUP.id, bytes(16), 0, kind), data).data
        with suppress(InvalidBytes):
            roster = MachineRoster(GROUP, [RECORDS[0], signed])
            assert roster.removed.isdisjoint(roster.machines)
    message = messages.decode_machine_message(data)
    if isinstance(message, messages.MachinesRecords):
        MachineRoster(GROUP, message.records)


def make_messages():
    made = [
        messages.MachinesJoin(GROUP.id, bytes(16), bytes(32)),
        messages.MachinesRefuse(GROUP.id, bytes(16), "used"),
        messages.MachinesRecords(GROUP.id, RECORDS),
        messages.MachinesTakeSeat(GROUP.id),
    ]
    return [schema.encode(each) for each in (*made, *CHANGES)]
