"""Undoes a removal that a lost machine has signed.

Records cannot show which of two machines that remove each other is the stolen one. So no message
does this: only the owner's command on the machine that was misled.
"""

from collections.abc import Iterable

from identity.keys import PrivateKey
from protocols.membership.machines.records import (
    MachineAdded,
    MachineRemoved,
    sign_change,
    verify_change,
)
from protocols.membership.machines.roster import MachineRoster


def reinstate(
    roster: MachineRoster, machine: bytes, key: PrivateKey, its_records: Iterable[bytes]
) -> MachineRoster:
    """Return a roster in which the signer of `machine`'s removal is removed in its place.

    That signer counts as lost from that record on. Its later removals are void, and the machines
    that it has added since are dropped. Its earlier records may be the owner's, and stay.
    `its_records` are those of `machine`, which may drop further keys of the thief.
    The result is of use only if `key` belongs to it.
    """
    group = roster.group
    lost, position = roster.removals[machine]
    repaired = MachineRoster(group, roster.records[:position])
    known = {*repaired.machines, *repaired.former, key.public}
    own_targets = [lost]
    other_removals = []
    for data in roster.records[position:]:
        signer, change = verify_change(data, group.id)
        if isinstance(change, MachineAdded):
            repaired.apply(data)
        elif signer == key.public:
            own_targets.append(change.machine)
        elif change.machine != machine:
            other_removals.append(data)
    # These are signed anew, since release 0.4.0 did not list a removed machine as kept.
    for target in own_targets:
        kept = tuple(sorted(known - {target}))
        repaired.apply(sign_change(key, group.id, MachineRemoved(target, kept)))
    for data in (*its_records, *other_removals):
        repaired.apply(data)
    return repaired
