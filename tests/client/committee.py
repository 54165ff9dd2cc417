"""Four members in memory, with the real consensus and the real rules, on trio's clock.

Programs reach each one through the client package. Only HTTP and the node around it are left out.
"""

import json
from collections import Counter

import trio

from crdt.facts import CellWritten
from econode.async_node import AsyncNode
from econode.client.address import Address
from econode.client.caller import ApiCaller
from econode.client.transport import HttpResponse
from econode.errors import TYPE_PREFIX
from identity import envelope, schema
from identity.envelope import Context
from identity.keys import compute_peer_id
from node.ledger.audit.verify import make_chain
from node.pbft.account import find_rejected
from protocols.genesis import Genesis, Member
from protocols.ledger.operations.cells import NameWriter, WriteCell
from protocols.ledger.operations.operation import OPERATION_KIND, STATEMENT_EPOCH, Operation
from protocols.ledger.requests import parse_request
from protocols.messages import Submit
from protocols.pbft.committee import Committee
from protocols.router import encode_frame
from tests.pbft.world import COMMITTEE, NETWORK, World

TICK_MS, RESEND_MS = 100, 1_000


class Members(World):
    """All cells are the first one's, and all may write them."""

    def __init__(self):
        self.outcomes, self.pending, self.nonces = {}, {}, Counter()
        self.ticked = trio.Event()
        super().__init__(4)
        for key in self.keys[1:]:
            self.order(self.nodes[0], NameWriter(key.public, True))
        self.tick(TICK_MS)

    def make_application(self):
        keys = self.committee.members
        members = tuple(Member(compute_peer_id(key), "", 10_000, 1_000_000) for key in keys)
        genesis = Genesis("cells", self.now_ms, members, semantics=3)
        return make_chain(genesis, Committee(NETWORK, COMMITTEE, 0, keys, semantics=3))

    def note(self, node, step):
        for executed in step.executed:
            for digest in executed.operation_digests:
                self.outcomes.setdefault(digest, executed)
                self.pending.pop(digest, None)

    def connect(self, number):
        door = _Door(self, self.nodes[number])
        return AsyncNode(ApiCaller(lambda: Address("", "token", None), door, "main"))

    @property
    def view(self):
        """The newest one that a quorum has reached."""
        return sorted(node.core.view for node in self.nodes)[1]

    def order(self, node, body):
        self.nonces[node] += 1
        context = Context(NETWORK, COMMITTEE, STATEMENT_EPOCH, OPERATION_KIND)
        signed = envelope.sign(node.key, context, schema.encode(Operation(self.nonces[node], body)))
        digest = parse_request(signed.data, node.core.committee)[0].digest
        frame = encode_frame(Submit(committee=COMMITTEE, operations=(signed.data,)))
        self.pending[digest] = node, frame
        self._send(node, frame)
        return digest

    def _send(self, node, frame):
        for other in self.others(node):
            self.queues[node.key.public, other].append(frame)
        self.deliver(self.client.public, node, frame)

    async def run(self):
        while True:
            await trio.sleep(TICK_MS / 1000)
            if self.now_ms % RESEND_MS == 0:
                for node, frame in list(self.pending.values()):
                    self._send(node, frame)
            self.tick(TICK_MS)
            self.ticked.set()
            self.ticked = trio.Event()

    async def wait(self, is_done):
        while not is_done():
            await self.ticked.wait()

    async def pause(self, seconds):
        until_ms = self.now_ms + seconds * 1000
        await self.wait(lambda: self.now_ms >= until_ms)

    async def depose(self, is_deaf, seconds):
        """Cut the leader off until `seconds` after it was replaced. One that `is_deaf` can still
        send: what its programs ask is done, and they learn it late."""
        view = self.view
        leader = self.keys[view % 4].public
        self.cut = {pair for pair in self.queues if leader in pair[is_deaf:]}
        other = self.nodes[(view + 1) % 4]  # a leader is missed only while something waits
        self.order(other, WriteCell(other.key.public, "other", b"", None, 0))
        await self.wait(lambda: self.view > view)
        await self.pause(seconds)
        self.cut = set()


class _Door:
    """A transport that answers from what one member has executed."""

    def __init__(self, members, node):
        self._members, self._node, self._owner = members, node, members.keys[0].public

    async def ask(self, request):
        await trio.lowlevel.checkpoint()
        if request.url == "/health":
            found = {"peer_id": ""}
        elif request.method == "GET":
            found = await self._get(**request.params)
        else:
            value = request.content if request.method == "PUT" else None
            found = await self._write(value, **request.params)
        return HttpResponse(409 if "type" in found else 200, json.dumps(found).encode(), {})

    async def _get(self, name, changed_from=None, seconds=20, **_):
        with trio.move_on_after(seconds):
            await self._members.wait(lambda: self._read(name)["revision"] != changed_from)
        return self._read(name)

    def _read(self, name):
        state = self._node.application.state
        cell = state.books.cells.get(self._owner, name, state.time_ms)
        if cell is None:
            return {"revision": 0, "text": None}
        return {
            "revision": cell.revision,
            "text": cell.value.decode(),
            "holder": compute_peer_id(cell.holder),
            "left_ms": cell.ends_ms - state.time_ms if cell.ends_ms else None,
        }

    async def _write(self, value, name, expected, lasts_ms=0, **_):
        members, node = self._members, self._node
        digest = members.order(node, WriteCell(self._owner, name, value, expected, lasts_ms or 0))
        await members.wait(lambda: digest in members.outcomes)
        executed = members.outcomes[digest]
        await members.wait(lambda: node.application.get_position() >= executed.position)
        if rejected := find_rejected(executed.facts).get(digest):
            return {"type": TYPE_PREFIX + rejected.reason.replace("_", "-")}
        written = (fact for fact in executed.facts if isinstance(fact, CellWritten))
        revisions = {(x.account, x.name, x.value): x.revision for x in written}
        return {"revision": revisions.get((node.key.public, name, value))}
