"""Decides from signed records which machines belong to one owner.

Each machine applies records in the order in which it receives them, and a record counts only while
its signer belongs. A lost machine can still add others at a machine that has not received its
removal. The removal undoes that, since it lists the machines that its signer knew.
"""

from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from identity.schema import Digest, Key
from protocols.membership.machines.records import (
    MACHINES_MAX,
    MachineAdded,
    MachineRemoved,
    verify_change,
)

RECORDS_MAX = 3 * MACHINES_MAX
"""The most records with an effect. Each machine accounts for three: it is added, dropped along with
another machine, and removed by name."""


class MachineGroup(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The random id of one owner's machines, and the machine that made the first invitation."""

    id: Digest
    first: Key


class Addition(NamedTuple):
    machine: bytes
    inviter: bytes
    invitation: bytes


class Removal(NamedTuple):
    signer: bytes
    position: int
    """The number of records before it."""


class MachineRoster:
    """A group's machines after `records`. Raises InvalidBytes."""

    def __init__(self, group: MachineGroup, records: Iterable[bytes] = ()) -> None:
        self.group = group
        self.records: list[bytes] = []
        """The records that had an effect. Applying them in this order gives the same roster."""
        self.machines: dict[bytes, tuple[Addition, ...]] = {group.first: ()}
        """Each present machine, with its own addition, that of its inviter, and so on."""
        self.removed: set[bytes] = set()
        self.removals: dict[bytes, Removal] = {}
        """For each former machine, the first record that removed it, or else that dropped it."""
        self.former: dict[bytes, int] = {}
        """Each machine that was removed or dropped, with the number of records up to its end."""
        self._additions: list[Addition] = []
        for data in records:
            self.apply(data)

    @property
    def is_full(self) -> bool:
        return 1 + len(self._additions) >= MACHINES_MAX

    def count_uses(self, invitation: bytes) -> int:
        return sum(addition.invitation == invitation for addition in self._additions)

    def is_exposed(self, invitation: bytes) -> bool:
        """Whether a removed machine has joined by this invitation, and so knows its secret."""
        return any(
            addition.invitation == invitation and addition.machine in self.removed
            for addition in self._additions
        )

    def apply(self, data: bytes) -> None:
        """Apply a record, unless it is void or says nothing new. Raises InvalidBytes."""
        if data in self.records:
            return
        signer, change = verify_change(data, self.group.id)
        if signer not in self.machines:
            return
        if isinstance(change, MachineAdded):
            has_effect = self._add(signer, change)
        else:
            has_effect = self._remove(signer, change)
        if has_effect:
            self.records.append(data)

    def _add(self, inviter: bytes, change: MachineAdded) -> bool:
        if change.machine in self.machines or change.machine in self.removed:
            return False
        if self.is_full or self.is_exposed(change.invitation):
            return False
        addition = Addition(change.machine, inviter, change.invitation)
        self._additions.append(addition)
        self.machines[change.machine] = (addition, *self.machines[inviter])
        self.former.pop(change.machine, None)
        self.removals.pop(change.machine, None)
        return True

    def _remove(self, signer: bytes, change: MachineRemoved) -> bool:
        if change.machine not in self.machines and change.machine not in self.former:
            return False
        is_new = change.machine not in self.removed
        removal = Removal(signer, len(self.records))
        if is_new:
            self.removed.add(change.machine)
            self.removals[change.machine] = removal
        leaving = [machine for machine in self.machines if self._must_leave(machine, change)]
        for machine in leaving:
            del self.machines[machine]
            self.removals[machine] = removal
            self.former[machine] = len(self.records) + 1
        return is_new or bool(leaving)

    def _must_leave(self, machine: bytes, change: MachineRemoved) -> bool:
        """Whether a removal drops `machine`: it is the one named, or it joined through that one or
        through an exposed invitation, without the removal's signer knowing of it."""
        if machine == change.machine:
            return True
        for addition in self.machines[machine]:
            if addition.machine in change.kept:
                return False
            if addition.inviter == change.machine or self.is_exposed(addition.invitation):
                return True
        return False
