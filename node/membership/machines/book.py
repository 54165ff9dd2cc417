"""Keeps the roster of the owner's machines for a running node."""

import logging
import secrets
from abc import ABC, abstractmethod
from collections.abc import Iterable

from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.logger.lines import about
from node.machine.json_files import write_json
from node.membership.machines.file import FILE, MachinesFile, read_machines
from node.membership.machines.rights import delete_removed, list_other_machines
from node.membership.machines.schemas import OwnMachine, OwnMachines
from node.place import NodeContext
from node.problem import Problem, not_found
from protocols.membership.machines.records import Change, MachineRemoved, sign_change
from protocols.membership.machines.reinstating import reinstate
from protocols.membership.machines.roster import MachineGroup, MachineRoster

logger = logging.getLogger("econode.machines")


def _has_lost_machines(before: MachineRoster, after: MachineRoster) -> bool:
    if before.group != after.group or before.removed != after.removed:
        return True
    return bool(before.machines.keys() - after.machines.keys())


class RosterListener(ABC):
    @abstractmethod
    def follow_roster(self) -> None:
        """Act on a change of the owner's machines."""


class MachineBook:
    """Holds machines.json. Methods that change it raise Problem if it cannot be written; the change
    then holds until the node stops, so that a full disk cannot delay a removal."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self.stored = MachinesFile()
        self.roster: MachineRoster | None = None
        self._listeners = node.services.list_of(RosterListener)
        self._load_error: Problem | None = None
        self._written = self.stored
        self._rivals: dict[bytes, MachineRoster] = {}
        """The rosters of removed machines that hold their own removal to be void."""

    @property
    def others(self) -> frozenset[bytes]:
        """The other machines on the roster, also while their rights are suspended."""
        return list_other_machines(self.roster, self._me)

    async def load(self) -> None:
        try:
            self.stored, self.roster = read_machines(self._node.home)
        except Problem as problem:
            self._load_error = problem
        self._written = self.stored
        self._announce_change()

    def _announce_change(self) -> None:
        for listener in self._listeners:
            listener.follow_roster()

    def list_alarms(self) -> list[str]:
        if self._load_error:
            return [f"{self._load_error.detail}; {self._load_error.remedy}"]
        return []

    def list_warnings(self) -> list[str]:
        if self.roster and self._me in self.roster.former.keys() - self.roster.removed:
            return [
                *self._list_doubts(),
                (
                    "this machine was dropped from yours: it joined while another machine was"
                    " removed; join by a new line from `econode invite --mine`"
                ),
            ]
        return self._list_doubts() + [
            f"your machine {machine.peer_id} has not confirmed a removal:"
            " see `econode peers --mine`"
            for machine in self.describe().machines
            if not machine.knows_removals
        ]

    def _list_doubts(self) -> list[str]:
        """Warn of each removal that a thief may have signed."""
        removals = self.roster.removals if self.roster else {}
        doubts = []
        for machine, (signer, _) in removals.items():
            if signer in (self._me, machine) or machine in self.stored.upheld:
                continue
            if machine == self._me or machine in self._rivals or signer in removals:
                peer = compute_peer_id(machine)
                name = "this machine" if machine == self._me else peer
                doubts.append(
                    f"{name} was removed by {compute_peer_id(signer)}. If you did that, confirm it:"
                    f" `econode peers --remove {peer}`. If a thief did:"
                    f" `econode peers --reinstate {peer}`"
                )
        return doubts

    def note_rival(self, machine: bytes, roster: MachineRoster) -> None:
        """Keep the roster that a removed machine has sent, if its remover has left that one."""
        assert self.roster is not None
        remover = self.roster.removals[machine].signer
        if machine in roster.machines and remover not in roster.machines:
            self._rivals[machine] = roster

    def get_current(self) -> MachineRoster | None:
        """The roster, if this machine is on it."""
        if self.roster and self._me in self.roster.machines:
            return self.roster
        return None

    def describe(self) -> OwnMachines:
        removals = self.roster.removals if self.roster else {}
        removed_by = {
            compute_peer_id(key): compute_peer_id(removal.signer)
            for key, removal in removals.items()
        }
        removed = tuple(sorted(map(compute_peer_id, self.roster.removed if self.roster else ())))
        if (roster := self.get_current()) is None:
            return OwnMachines((), removed, removed_by)
        connected = self._node.transport.list_connected()
        machines = tuple(
            OwnMachine(
                peer_id=compute_peer_id(key),
                invited_by=compute_peer_id(additions[0].inviter) if additions else None,
                connected=key == self._me or key in connected,
                member=self._node.main.committee.is_member(key),
                knows_removals=not removed or key == self._me or key in self.stored.informed,
            )
            for key, additions in roster.machines.items()
        )
        return OwnMachines(machines, removed, removed_by)

    def ensure_group(self) -> MachineRoster:
        """Return this machine's group, and begin a new one if it has none."""
        roster = self.get_current() or MachineRoster(
            MachineGroup(secrets.token_bytes(32), self._me)
        )
        self.adopt(roster)
        return roster

    def remove(self, machine: bytes) -> None:
        roster = self.get_current()
        is_former = self.roster is not None and machine in self.roster.former
        if is_former and (roster is None or machine in roster.removed):
            self.change(upheld=self.stored.upheld | {machine})
            return
        if roster is None or not (is_former or machine in roster.machines):
            raise not_found("machine", compute_peer_id(machine), "see `econode peers --mine`")
        others = self.others
        if (
            machine == self._me
            and others
            and others.isdisjoint(self._node.transport.list_connected())
        ):
            raise Problem(
                "unreachable",
                "none of your other machines is connected, so they would go on trusting this one",
                remedy="start one of them; or, if all are gone, remove each of them instead",
                status=409,
            )
        # Former machines are listed, too. If a thief has removed them here, they belong elsewhere.
        known = [*roster.machines, *roster.former]
        self.sign(MachineRemoved(machine, tuple(key for key in known if key != machine)))

    def reinstate(self, machine: bytes) -> None:
        roster = self.roster
        if roster is not None and machine in roster.machines:
            self.save()
            return
        peer = compute_peer_id(machine)
        if roster is None or machine not in roster.former:
            raise not_found("removed machine", peer, "see `econode peers --mine`")
        if roster.removals[machine].signer in (self._me, machine):
            detail = f"{peer} has left by itself, or you have removed it here"
            raise Problem("invalid-request", detail, remedy="join with a new home", status=409)
        rival = self._rivals.get(machine)
        repaired = reinstate(roster, machine, self._node.key, rival.records if rival else ())
        if self._me not in repaired.machines:
            remedy = "reinstate this one first, or join by a new line from `econode invite --mine`"
            raise Problem(
                "invalid-request", "this is none of your machines", remedy=remedy, status=409
            )
        self._rivals.pop(machine, None)
        self.adopt(repaired)

    def sign(self, change: Change) -> None:
        assert self.roster is not None
        self.merge([sign_change(self._node.key, self.roster.group.id, change)])

    def merge(self, records: Iterable[bytes]) -> None:
        """Apply further records of this machine's group. Also raises InvalidBytes."""
        assert self.roster is not None
        if new := [data for data in records if data not in self.roster.records]:
            self.adopt(MachineRoster(self.roster.group, [*self.roster.records, *new]))

    def adopt(self, roster: MachineRoster) -> None:
        if self._load_error is not None and (self._node.home.path / FILE).exists():
            raise self._load_error
        self._load_error = None
        upheld = self.stored.upheld.intersection(roster.former)
        stored = replace(
            self.stored, group=roster.group, records=tuple(roster.records), upheld=upheld
        )
        if self.roster and _has_lost_machines(self.roster, roster):
            # A lost machine may have seen any invitation.
            stored = replace(stored.end_invitations(), informed=frozenset())
        others_before = self.others
        self.roster = roster
        self.stored = stored
        self._log_changes(others_before)
        self._announce_change()
        self.save()

    def change(self, **fields: object) -> None:
        self.stored = replace(self.stored, **fields)
        self.save()

    def save(self) -> None:
        if self.stored != self._written:
            write_json(self._node.home.path / FILE, self.stored)
            if self.roster is not None and self.roster.removed:
                delete_removed(self._node.home.config_path, self.roster)
            self._written = self.stored

    def _log_changes(self, others_before: frozenset[bytes]) -> None:
        others = self.others
        for key in others ^ others_before:
            peer = compute_peer_id(key)
            logger.info(
                "%s is %s one of your machines",
                peer,
                "now" if key in others else "no longer",
                extra=about("machines_changed", peer=peer),
            )
