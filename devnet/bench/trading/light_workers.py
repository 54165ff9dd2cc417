"""Runs hundreds of light sellers (nodes that hold no log) in one process, for a benchmark.

Each has real connections, follows the members' updates (briefs), and plans its work as a node does.
It has no ledger, API or worker processes: its capability returns the input.
"""

import hashlib

import trio

from crdt.facts import OfferedCapability
from identity.keys import PrivateKey, parse_peer_id
from node.ledger.audit.verify import make_chain
from node.machine.clock import read_timer_ms
from node.network.links.transport import PeerAddress, Transport
from protocols.agents.findings import HeldOutput
from protocols.agents.plan import Planner
from protocols.agents.plan_offer import plan_offer
from protocols.agents.strategies import STRATEGIES, Cost
from protocols.genesis import Genesis
from protocols.ledger.briefs.excerpt import Excerpt
from protocols.ledger.briefs.follower import BriefFollower
from protocols.ledger.briefs.messages import ToLight
from protocols.ledger.operations.operation import AnyBody, Bond
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.submitter import Submitter, pack_submits
from protocols.router import decode_frame, encode_frame

_TICK_SECONDS = 0.5


def make_worker_key(number: int) -> PrivateKey:
    return PrivateKey(hashlib.sha256(b"econode bench light %d" % number).digest())


class LightWorker:
    """A light seller: once its account has credits, it pays a deposit (bond) and offers
    `capability` at `price`.
    """

    def __init__(
        self, genesis: Genesis, key: PrivateKey, capability: OfferedCapability, price: int
    ) -> None:
        self._committee = committee = genesis.make_committee()
        self._key = key
        self._capability = capability
        self._peers = [PeerAddress(parse_peer_id(x.peer), x.address) for x in genesis.members]
        self._transport = Transport(key.seed, [], network_id=committee.network)
        self._follower = BriefFollower(committee, key.public)
        self._excerpt = Excerpt()
        self._state = make_chain(genesis, committee).state
        costs = {capability.id: Cost(price)}
        self._planner = Planner(committee, key.public, key.seed, STRATEGIES["truthful"], costs)
        self._submitter = Submitter(committee, key, 1)
        self._pending: list[VerifiedOperation] = []

    def is_offering(self) -> bool:
        return self._state.get_offer(self._key.public) is not None

    async def run(self) -> None:
        follower = self._follower
        transport = self._transport
        transport.on_link = lambda peer, is_up: follower.on_link(peer, is_up, read_timer_ms())
        async with trio.open_nursery() as nursery:
            await nursery.start(transport.run)
            transport.set_peers(self._peers)
            nursery.start_soon(self._keep_time)
            async for inbound in transport.inbound:
                if isinstance(message := decode_frame(inbound.frame), ToLight):
                    follower.handle(inbound.peer, message, read_timer_ms())
                    self._act()

    async def _keep_time(self) -> None:
        while True:
            await trio.sleep(_TICK_SECONDS)
            self._follower.on_timer(read_timer_ms())
            self._act()
            self._submit(self._submitter.get_overdue(read_timer_ms()))

    def _act(self) -> None:
        follower = self._follower
        state = self._state
        while follower.sends:
            send = follower.sends.pop(0)
            self._transport.send(send.to or b"", encode_frame(send.message))
        if not follower.updates:
            return
        while follower.updates:
            self._excerpt.apply(follower.updates.pop(0).brief)
        state.books = state.make_books(self._committee)
        self._excerpt.fill(state.books)
        nonce = state.next_nonce(self._key.public)
        self._submitter.on_executed(nonce)
        self._pending = [each for each in self._pending if each.operation.nonce >= nonce]
        signed = list(filter(None, map(self._submitter.sign, self._plan())))
        self._pending += signed
        self._submit(signed)

    def _plan(self) -> list[AnyBody]:
        state = self._state
        me = self._key.public
        planner = self._planner
        pending = [each.operation for each in self._pending]
        if not state.get_standing_bond(me):
            return [] if pending else [Bond(state.parameters.bond_min)]
        offer = plan_offer(state, me, (self._capability,), pending, planner.list_quotes())
        outputs = {x.id: HeldOutput(x.input, x.input_bytes) for x in state.books.tasks.values()}
        return [*filter(None, [offer]), *planner.plan_operations(state, outputs, pending)]

    def _submit(self, requests: list[VerifiedOperation]) -> None:
        for frame in map(encode_frame, pack_submits(self._committee.id, requests)):
            for member in self._committee.members:
                self._transport.send(member, frame)
