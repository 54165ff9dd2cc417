"""Simulated clients, which keep a simulated committee busy with payments and tasks.

A client signs operations and resends them until they are executed. `world` is the simulation that
it belongs to, and the world's plan sets its pace.
"""

import hashlib
from random import Random
from typing import TYPE_CHECKING

from crdt.facts import TaskTerms
from devnet.sim.foundation import CAPABILITY, VOTED, VOTES
from identity import envelope, schema
from identity.envelope import Context
from identity.keys import PrivateKey
from protocols.ledger.operations.operation import (
    RECEIPT_KIND,
    STATEMENT_EPOCH,
    AnyBody,
    OpenTasks,
    StorageReceipt,
    TaskSpec,
    Transfer,
)
from protocols.pbft.submitter import RESEND_MS, Submitter, pack_submits

if TYPE_CHECKING:
    from devnet.sim.world import World

IN_FLIGHT_MAX = 32
"""The most pending operations of a client. The ledger's rules would allow 64."""
TASK_PAUSE_MS = 6_000
TASK_DURATION_MS = 600_000
BUDGET = 1_000


class Client:
    """A client that repeatedly pays a random member a few credits, at the pace that the plan
    sets."""

    def __init__(self, world: World, id_: int, key: PrivateKey) -> None:
        self.world = world
        self.id = id_
        self.public = key.public
        self.peer = key.public
        """The key that members see as the sender of this client's frames."""
        self.key = key
        self.submitted: dict[int, int] = {}
        """For each pending operation, by nonce: the simulated time at which it was first sent."""
        self.pause_ms = world.plan.operation_pause_ms
        self.at_once = world.plan.operations_at_once
        self.hearers = world.plan.hearers or None
        """Indexes of the members that this client reaches; None if it reaches everybody."""
        self._submitter = Submitter(world.committee, key, 1)
        self._random = Random(world.plan.seed * 7 + id_)

    def start(self) -> None:
        self.world.at(100 + self.id % 7, self._on_submit)
        self.world.at(RESEND_MS + self.id % 7, self._on_resend)

    def make_body(self) -> AnyBody:
        members = self.world.committee.members
        to = members[int(self._random.random() * len(members))]
        return Transfer(to=to, amount=1 + int(self._random.random() * 5))

    def _on_submit(self) -> None:
        world = self.world
        world.at(world.now_ms + self.pause_ms, self._on_submit)
        self._forget()
        for _ in range(self.at_once):
            self._submit()

    def _submit(self) -> None:
        world = self.world
        if len(self._submitter) >= IN_FLIGHT_MAX:
            return
        request = self._submitter.sign(self.make_body())
        if request is not None:
            self.submitted[request.operation.nonce] = world.now_ms
            for message in pack_submits(world.committee.id, [request]):
                world.send_from_client(self, message)

    def _on_resend(self) -> None:
        world = self.world
        world.at(world.now_ms + RESEND_MS, self._on_resend)
        self._forget()
        overdue = self._submitter.get_overdue(world.now_ms)
        for message in pack_submits(world.committee.id, overdue):
            world.send_from_client(self, message)

    def _forget(self) -> None:
        """Stop tracking the operations that were executed, as a real client does once members have
        confirmed them.
        """
        nonce = self.world.judge.get_next_nonce(self.public)
        self._submitter.on_executed(nonce)
        for old in [known for known in self.submitted if known < nonce]:
            del self.submitted[old]


class TaskClient(Client):
    """A client that opens a task now and then; the members bid for it, run it and check it."""

    def __init__(self, world: World, id_: int, key: PrivateKey) -> None:
        super().__init__(world, id_, key)
        self.pause_ms = TASK_PAUSE_MS
        self.at_once = 1
        self.hearers = None
        self._count = 0

    def make_body(self) -> AnyBody:
        self._count += 1
        blob = hashlib.sha256(b"sim/input %d" % self._count).digest()
        spec = TaskSpec(CAPABILITY.id, blob, 100, BUDGET, TASK_DURATION_MS)
        if self.world.plan.has_votes and self._count % 2:
            terms = TaskTerms(verification="votes", votes=VOTES)
            spec = TaskSpec(VOTED.id, blob, 100, BUDGET, TASK_DURATION_MS, terms)
        committee = self.world.committee
        context = Context(committee.network, committee.id, STATEMENT_EPOCH, RECEIPT_KIND)
        payload = schema.encode(StorageReceipt((blob,)))
        receipts = tuple(
            envelope.sign(key, context, payload).data for key in self.world.foundation.keys
        )
        return OpenTasks((spec,), receipts)
