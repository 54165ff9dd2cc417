"""The selling side of a simulated member: the node's real planner, with runs that end at once.

The planner decides which operations a seller sends: bids, results and checks. An inventory is a
member's report of the operations that it holds for an overdue phase of a task.
"""

import hashlib
from typing import TYPE_CHECKING

from devnet.sim.foundation import CAPABILITY, VOTED, VOTES
from protocols.agents.answering import list_answering
from protocols.agents.due_work import list_work
from protocols.agents.findings import Findings, HeldOutput
from protocols.agents.plan import Planner
from protocols.agents.plan_offer import plan_offer
from protocols.agents.strategies import Cost, cost_plus
from protocols.ledger.operations.operation import AnyBody, Operation
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.submitter import RESEND_MS, Submitter, pack_submits
from protocols.step import Send

if TYPE_CHECKING:
    from devnet.sim.member import SimulatedMember
    from devnet.sim.world import World

OUTPUT_BYTES = 64
LIE_SHARE_MAX = 3
"""In one of this many seeds, Byzantine members also lie about the results of tasks."""


class SimulatedWorker:
    """Bids for tasks, runs and checks them, and sends inventories, on behalf of one member."""

    def __init__(self, world: World, member: SimulatedMember) -> None:
        self._world = world
        self._member = member
        secret = hashlib.sha256(b"sim/secret" + member.key.seed).digest()
        costs = dict.fromkeys((CAPABILITY.id, VOTED.id), Cost(base=100 + member.index))
        self._offered = (CAPABILITY, VOTED) if world.plan.has_votes else (CAPABILITY,)
        self._planner = Planner(world.committee, member.public, secret, cost_plus, costs)
        self._lies = not member.is_honest and world.plan.seed % LIE_SHARE_MAX == 0
        self._submitter: Submitter | None = None
        self._life = -1
        self._pending: list[Operation] = []
        self._is_acting = False
        world.at(RESEND_MS + member.id % 97, self._on_resend)

    def on_executed(self) -> None:
        """Submit the operations that the member owes in the newly committed state."""
        # Submitting an operation can execute a batch at once, which calls this method again.
        if self._is_acting:
            return
        self._is_acting = True
        try:
            self._act()
        finally:
            self._is_acting = False

    def _act(self) -> None:
        member = self._member
        submitter = self._get_submitter()
        if submitter is None or member.seat.catch_up.is_behind():
            return
        state = member.chain.state
        me = member.public
        submitter.on_executed(member.chain.get_next_nonce(me))
        next_nonce = member.chain.get_next_nonce(me)
        self._pending = [op for op in self._pending if op.nonce >= next_nonce]
        pending = list(self._pending)
        outcomes = {duty.task: self._run(duty.input) for duty in list_work(state, me, {})}
        held = [(r.signer, r.operation) for r in member.core.pool.requests()]
        offer = plan_offer(state, me, self._offered, pending)
        bodies: list[AnyBody] = [offer] if offer is not None else []
        answers = {(d.task, d.round): self._vote(d.input) for d in list_answering(state, me, ())}
        findings = Findings(answers=answers)
        bodies += self._planner.plan_operations(state, outcomes, pending, held, findings)
        for body in bodies:
            request = submitter.sign(body)
            if request is not None and member.is_up:
                self._pending.append(request.operation)
                self._submit([request])

    def _run(self, blob: bytes) -> HeldOutput:
        lie = self._member.public if self._lies else b""
        return HeldOutput(hashlib.sha256(b"sim/output" + blob + lie).digest(), OUTPUT_BYTES)

    def _vote(self, blob: bytes) -> bytes:
        """This member's answers in a vote on the input `blob`; a liar gives the opposite
        answers."""
        return bytes((number + self._lies) % 2 for number in blob[: VOTES.questions])

    def _get_submitter(self) -> Submitter | None:
        """The signer of this member's operations; None while it is down or paused. After a restart
        it begins again from the committed nonce."""
        member = self._member
        if not member.is_up or member.is_paused:
            return None
        if self._submitter is None or self._life != member.life:
            self._life = member.life
            self._pending = []
            next_nonce = member.chain.get_next_nonce(member.public)
            self._submitter = Submitter(self._world.committee, member.key, next_nonce)
        return self._submitter

    def _submit(self, requests: list[VerifiedOperation]) -> None:
        member = self._member
        committee = self._world.committee.id
        step = member.seat.on_own_requests(requests, member.read_timer_ms())
        step.sends += [Send(None, submit) for submit in pack_submits(committee, requests)]
        member.drive(step)

    def _on_resend(self) -> None:
        world = self._world
        world.at(world.now_ms + RESEND_MS, self._on_resend)
        submitter = self._get_submitter()
        if submitter is None:
            return
        overdue = submitter.get_overdue(world.now_ms)
        if overdue:
            self._submit(overdue)
        self.on_executed()
