"""Simulates membership changes: joining, leaving, removal and expulsion.

The owners of members submit operations to join, to leave, to vote, and to accuse members that
contradict themselves. These reach the committee like any client's, so an owner can submit while its
process is down.

Each change begins a new epoch. `check_light` checks that a light client, which holds no log, can
follow the changes by their certificates.
"""

from collections import deque
from typing import TYPE_CHECKING

from crdt.facts import EpochBegan
from devnet.sim.clients import Client
from devnet.sim.plan import MembershipChange
from identity.errors import EconodeError, InvalidBytes
from protocols.ledger.operations.members import TakePlace, VoteMember
from protocols.ledger.operations.operation import Accuse, AnyBody, JoinCommittee, LeaveCommittee
from protocols.ledger.proofs import light
from protocols.ledger.semantics import FIRST
from protocols.pbft.evidence import check_equivocation, read_epoch
from protocols.pbft.submitter import RESEND_MS, pack_submits
from protocols.step import Equivocation

if TYPE_CHECKING:
    from devnet.sim.member import SimulatedMember
    from devnet.sim.world import World

JOIN_BOND = 20_000
TAKE_PAUSES_MS = (1_000, 5_000, 20_000)
"""Delays after a vote to replace a member, at which its successor tries to take over."""


class Owner(Client):
    """A member's owner: a client that signs operations with the member's key, in order."""

    def __init__(self, world: World, id_: int, member: SimulatedMember) -> None:
        super().__init__(world, id_, member.key)
        # Send under a client's identity, so that members do not take these messages as a sign that
        # the owner's own process is running.
        self.peer = world.foundation.clients[0].public
        self.hearers = None
        self._index = member.index
        self._wanted: deque[AnyBody] = deque()

    def start(self) -> None:
        world = self.world
        for change in world.plan.changes:
            if change.kind in ("remove", "replace"):
                self._vote(change)
            elif change.node == self._index:
                joins = change.kind == "join"
                body = JoinCommittee(JOIN_BOND) if joins else LeaveCommittee()
                world.at(change.at_ms, self.ask, body)
        world.at(RESEND_MS + self.id % 7, self._on_resend)

    def _vote(self, change: MembershipChange) -> None:
        world = self.world
        node = change.node
        member = world.foundation.keys[node].public
        spare = world.foundation.spares[0].public
        successor = spare if change.kind == "replace" else None
        if self._index >= world.plan.n:
            for pause_ms in TAKE_PAUSES_MS if successor else ():
                world.at(change.at_ms + pause_ms, self.ask, TakePlace(member, world.plan.semantics))
        elif self._index != node:
            world.at(change.at_ms, self.ask, VoteMember(member, successor))

    def ask(self, body: AnyBody) -> None:
        """Submit an operation, after those that are still waiting to be signed."""
        self._wanted.append(body)
        self._forget()
        while self._wanted:
            request = self._submitter.sign(self._wanted[0])
            if request is None:
                return  # too many are pending; the next call tries again
            self._wanted.popleft()
            self.submitted[request.operation.nonce] = self.world.now_ms
            for message in pack_submits(self.world.committee.id, [request]):
                self.world.send_from_client(self, message)


class MemberOwners:
    """The owners of all members that join, leave, vote or accuse in the simulation's plan."""

    def __init__(self, world: World, first_id: int) -> None:
        self._world = world
        self._accused: set[bytes] = set()
        changed = {change.node for change in world.plan.changes}
        has_votes = world.plan.semantics > FIRST
        self._by_key: dict[bytes, Owner] = {}
        for member in world.members:
            if has_votes or member.index in changed or (world.plan.accuses and member.is_honest):
                owner = Owner(world, first_id + len(self._by_key), member)
                self._by_key[member.public] = owner

    def list_clients(self) -> list[Owner]:
        return list(self._by_key.values())

    def on_evidence(self, member: SimulatedMember, evidence: Equivocation) -> None:
        """Have the owner of `member` accuse the signer of two contradictory statements, unless that
        signer was accused before."""
        first = evidence.first.data
        second = evidence.second.data
        try:
            committee = member.chain.find_committee(read_epoch(first))
            if committee is None:
                return
            offender = check_equivocation(committee, first, second).offender
        except InvalidBytes:
            return  # VIEW-CHANGEs and NEW-VIEWs are too large to be ordered
        owner = self._by_key.get(member.public)
        if owner is not None and offender not in self._accused:
            self._accused.add(offender)
            owner.ask(Accuse(first, second))


def check_light(member: SimulatedMember, now_ms: int) -> str | None:
    """Check that a light client, using certificates alone, gets from the genesis to the last epoch
    in this member's ledger. Returns the problem, or None."""
    ends: list[light.EpochEnd] = []
    for executed in member.disk.batches[: member.disk.durable]:
        last = executed.facts[-1:]
        if not last or not isinstance(last[0], EpochBegan):
            continue
        if last[0].epoch != len(ends) + 1:
            break  # the member fetched a state, and so lacks the entry that ended an epoch
        certificate = member.disk.certificates.get(executed.position)
        if certificate is None:
            break  # the run ended before this epoch's end was certified
        header = executed.entry.header
        items = executed.entry.items
        ends.append(light.EpochEnd(light.prove_items(header, items, [len(items) - 1]), certificate))
    if not ends:
        return None
    committee = member.chain.get_committee()
    end = ends[-1]
    bundle = light.Bundle(
        committee.network, committee.id, tuple(ends[:-1]), end.entry, (), end.certificate
    )
    try:
        proven = light.verify_bundle(bundle, light.make_anchor(member.world.genesis), now_ms)
    except EconodeError as error:
        return str(error)
    began = proven.facts[0]
    if not isinstance(began, EpochBegan):
        return f"{began} ends no epoch"
    known = member.chain.find_committee(began.epoch)
    if known is not None and known.members != began.members:
        return f"{began} is not what the chain holds"
    return None
