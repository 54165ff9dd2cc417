"""What hostile peers send to a running committee of real processes costs nobody else anything.

Attacks come from strangers, from an account that is no member, and from a genesis member (INSIDER,
f = 1 of 5).
Afterwards the same four processes still order transfers, have counted and told of the faults, and
hold about as much memory as before.
"""

import contextlib
import hashlib
import os
import re

import cbor2
import pytest
import trio

from crdt.log import HEAD_KIND, Head
from devnet.bench.overload.misdeeds import make_garbage
from identity import envelope, keys, schema
from identity.envelope import Context
from identity.keys import PrivateKey, compute_peer_id, parse_peer_id
from node.network.links.host import Libp2pHost
from node.network.links.swarm import DialError
from node.pbft.driver import VIOLATION_BYTES
from node.problem import Problem
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id
from protocols.ledger.members.fees import SHARED_MIN
from protocols.ledger.operations.operation import OPERATION_KIND, Operation, Transfer
from protocols.messages import (
    CHECKPOINT_KIND,
    COMMIT_KIND,
    NEW_VIEW_KIND,
    PRE_PREPARE_KIND,
    PREPARE_KIND,
    VIEW_CHANGE_KIND,
    Batches,
    CarryNewView,
    CarryViewChange,
    Checkpoint,
    Commit,
    CommittedBatch,
    NewView,
    Prepare,
    PrePrepare,
    Propose,
    Status,
    Submit,
    ViewChange,
    Votes,
    compute_batch_digest,
)
from protocols.pbft.committee import Committee
from tests.system.conftest import ACCOUNT, INSIDER, OTHER_ACCOUNT
from tests.system.network import POLL_S, Network, RealNode

MESHSUB = "/meshsub/1.1.0"
# 51 bytes that no protobuf decoder takes: field 2 announces more bytes than there are.
GARBAGE_RPC = b"\x12\x7f" + bytes(range(49))
RSS_GROWTH_BYTES_MAX = 48 << 20
"""One inbound queue (32 MiB) and what an allocator keeps; a leak of the attacks below is larger."""
ATTACK_S_MAX = 20.0

LAST_FRAME = cbor2.dumps("last")
"""Garbage at the end of what an attacker sends: once it is counted, all before it was handled."""


STRANGER = PrivateKey(hashlib.sha256(b"stranger").digest())


@pytest.fixture(params=[ACCOUNT, INSIDER], ids=["account", "insider"])
def key(request):
    """The attacker's key."""
    return request.param


class Siege:
    """The running village under attack, and what was true of it before."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.committee = Committee(
            network.id,
            compute_committee_id(network.id, MAIN_COMMITTEE),
            0,
            network.genesis.get_member_keys(),
        )
        self.pids = [node.pid for node in network.nodes]
        self.before = [node.client.status() for node in network.nodes]

    def sign(self, key: PrivateKey, kind: str, payload: object) -> bytes:
        context = Context(self.committee.network, self.committee.id, 0, kind)
        return envelope.sign(key, context, schema.encode(payload)).data

    async def wait_counted(self, node: RealNode, count: int) -> None:
        """Until the node has counted `count` more faults than before."""
        wanted = self.before[self.network.nodes.index(node)].faults + count
        with trio.fail_after(ATTACK_S_MAX):
            while node.client.status().faults < wanted:
                await trio.sleep(POLL_S)


@pytest.fixture
def siege(village):
    siege = Siege(village)
    yield siege
    village.check_alive(siege.pids)
    for node, before in zip(village.nodes, siege.before, strict=True):
        after = node.client.status()
        assert after.rss_bytes - before.rss_bytes < RSS_GROWTH_BYTES_MAX
        assert after.connected_peers >= len(village.nodes) - 1
        assert not re.search(r" ERROR (?!libp2p\.)", node.read_log())


@contextlib.asynccontextmanager
async def connected(key: PrivateKey, node: RealNode):
    """A libp2p host of the attacker with a connection to the node."""
    host = Libp2pHost(key.seed, is_reserved=lambda _: True, on_inbound=lambda _: None)
    with trio.fail_after(ATTACK_S_MAX):
        async with trio.open_nursery() as nursery:
            await nursery.start(host.run)
            try:
                info = node.home.load_info()
                yield host, await host.dial(parse_peer_id(info.peer_id), info.listen[0])
            finally:
                await host.close()


async def send(siege: Siege, key: PrivateKey, *frames: bytes, faults: int = 0) -> None:
    """Frames on a frames stream to every node, which must count `faults` for them."""
    for node in siege.network.nodes:
        async with open_frames(siege, key, node) as stream:
            for frame in (*frames, LAST_FRAME):
                await stream.write(len(frame).to_bytes(4) + frame)
            await siege.wait_counted(node, faults + 1)


@contextlib.asynccontextmanager
async def open_frames(siege: Siege, key: PrivateKey, node: RealNode):
    async with connected(key, node) as (host, connection):
        yield await host.open_stream(connection, name_protocol(siege))


def name_protocol(siege: Siege) -> str:
    return f"/econode/1/{siege.network.id.hex()[:16]}/frames"


def encode(*messages: object) -> list[bytes]:
    return [schema.encode(message) for message in messages]


@pytest.mark.parametrize("key", [STRANGER, INSIDER], ids=["stranger", "insider"])
async def test_undecodable_gossip(siege, key):
    for node in siege.network.nodes:
        async with connected(key, node) as (host, connection):
            for rpc in (GARBAGE_RPC, b"\xff" * 51):
                stream = await host.open_stream(connection, MESHSUB)
                await stream.write(bytes([len(rpc)]) + rpc)
            await siege.wait_counted(node, 2)
        assert "gossip stream closed" in node.read_log()


async def test_random_bytes_and_silence_on_the_port(siege):
    for node in siege.network.nodes:
        port = int(node.home.load_info().listen[0].rsplit("/", 1)[1])
        silent = [await trio.open_tcp_stream("127.0.0.1", port) for _ in range(40)]
        for size in (1, 51, 100_000):
            stream = await trio.open_tcp_stream("127.0.0.1", port)
            with trio.fail_after(ATTACK_S_MAX), contextlib.suppress(trio.BrokenResourceError):
                await stream.send_all(os.urandom(size))
                await stream.send_eof()
                while await stream.receive_some(65536):
                    pass
            await stream.aclose()
        for stream in silent:
            await stream.aclose()


@pytest.mark.parametrize("key", [OTHER_ACCOUNT, INSIDER], ids=["account", "insider"])
async def test_a_prefix_of_four_gigabytes(siege, key):
    for node in siege.network.nodes:
        async with open_frames(siege, key, node) as stream:
            await stream.write(b"\xff\xff\xff\xff" + bytes(60_000))
            await siege.wait_counted(node, 1)
        if key is not INSIDER:  # whose first fault this was
            assert "bytes, got 4294967295" in node.read_log()


async def test_strangers_are_not_listened_to(siege):
    """The stream of whoever has no account is closed before a byte of it is read."""
    for node in siege.network.nodes:
        async with connected(STRANGER, node) as (host, connection):
            protocol = name_protocol(siege)
            # The node ends the stream at any byte, which libp2p says in many ways; but it ends.
            with contextlib.suppress(Exception):
                stream = await host.open_stream(connection, protocol)
                for frame in make_garbage(siege.committee.id):
                    await stream.write(len(frame).to_bytes(4) + frame)
                while await stream.read(1):
                    pass
        assert node.client.status().faults == siege.before[siege.network.nodes.index(node)].faults


async def test_frames_of_garbage(siege, key):
    frames = [each for each in make_garbage(siege.committee.id) if len(each) < VIOLATION_BYTES]
    await send(siege, key, *frames, faults=len(frames))


async def test_forged_and_foreign_votes(siege, key):
    """Signatures that do not fit, votes of no member, proposals of a backup, and, from the
    member, well signed votes for what nobody proposed and for a view nobody wants."""
    committee, seq = siege.committee, siege.before[0].position + 1
    other = hashlib.sha256(b"other").digest()
    digest = compute_batch_digest(0, [])
    votes = [
        siege.sign(key, PREPARE_KIND, Prepare(0, seq, other)),
        siege.sign(key, COMMIT_KIND, Commit(0, seq, other, 1)),
        siege.sign(key, COMMIT_KIND, Commit(0, seq + 1, other, (1 << 63) - 1)),
        siege.sign(key, CHECKPOINT_KIND, Checkpoint(seq + 40, other, other)),
        siege.sign(key, HEAD_KIND, Head(committee.id, seq, other)),
    ]
    as_primary = committee.get_primary(0)
    forged = [vote.replace(key.public, as_primary) for vote in votes]
    assert all(as_primary in vote for vote in forged)
    proposal = siege.sign(key, PRE_PREPARE_KIND, PrePrepare(0, seq, digest))
    leaving = siege.sign(key, VIEW_CHANGE_KIND, ViewChange(7, 0, b"", ()))
    entering = siege.sign(key, NEW_VIEW_KIND, NewView(7, (other,) * committee.q, ()))
    batch = CommittedBatch(seq, 1, (), tuple(votes[1:2]) * committee.q)
    await send(
        siege,
        key,
        *encode(
            Votes(committee=committee.id, statements=tuple(votes)),
            Votes(committee=committee.id, statements=tuple(forged)),
            Propose(
                committee=committee.id, pre_prepare=proposal, time_ms=0, operations=(), clock=()
            ),
            Propose(
                committee=committee.id,
                pre_prepare=proposal.replace(key.public, as_primary),
                time_ms=0,
                operations=(),
                clock=(),
            ),
            Status(
                committee=committee.id,
                epoch=0,
                view=9,
                active=False,
                stable=1 << 40,
                executed=1 << 40,
                certified=1 << 40,
                waiting=True,
            ),
            Batches(committee=committee.id, batches=(batch,)),
            CarryViewChange(committee=committee.id, statement=leaving),
            CarryViewChange(
                committee=committee.id, statement=leaving.replace(key.public, as_primary)
            ),
            CarryNewView(committee=committee.id, statement=entering),
        ),
        faults=1,
    )


async def test_replayed_and_unfunded_operations_move_nothing(siege, key):
    """Every operation ever ordered, again; and orders of whoever has no credits."""
    node = siege.network.nodes[0]
    node.client.transfer(siege.network.nodes[1].peer_id, 5)
    siege.network.wait_equal()
    stake = node.client.stake()
    replayed = node.read_operations(node.client.status().position)
    assert replayed
    poor = PrivateKey(hashlib.sha256(key.seed).digest())
    unfunded = [
        siege.sign(poor, OPERATION_KIND, Operation(n, Transfer(key.public, n))) for n in (1, 2, 99)
    ]
    rich = parse_peer_id(node.peer_id)
    nonce = sum(envelope.parse(data, size_max=1 << 20).signer == rich for data in replayed) + 1
    forged = siege.sign(poor, OPERATION_KIND, Operation(nonce, Transfer(key.public, 7)))
    stolen = [forged.replace(poor.public, rich)]  # signed by another than whom it names
    for data, kind in (
        (replayed[-1], "not-admitted"),
        (unfunded[0], "not-admitted"),
        (stolen[0], "invalid-operation"),
        (b"\xff", "invalid-operation"),
    ):
        with pytest.raises(Problem) as refused:
            node.client.submit_operation(data)
        assert refused.value.type == kind
    submits = [
        Submit(committee=siege.committee.id, operations=tuple(operations[i : i + 200]))
        for operations in (replayed, unfunded, stolen)
        for i in range(0, len(operations), 200)
    ]
    await send(siege, key, *encode(*submits), faults=1)
    siege.network.check_alive(siege.pids)
    spent = len(siege.network.nodes)  # check_alive: one transfer of each node, with its fee
    spenders = {each.peer_id for each in siege.network.nodes}
    after = node.client.stake()
    # Those fees may have filled the treasury: then it is shared among the members.
    share, rest = divmod(stake.treasury + spent - after.treasury, siege.committee.n)
    assert (share, rest) in ((0, 0), (SHARED_MIN, 0))
    assert {a.peer_id: a.free for a in after.accounts} == {
        a.peer_id: a.free - (a.peer_id in spenders) + share * bool(a.bonded) for a in stake.accounts
    }
    assert all(each.client.status().pending_operations == 0 for each in siege.network.nodes)


async def test_a_stranger_who_stays_is_cut_off_and_others_come_in(siege):
    """Many strangers at once cannot keep a node's peers out."""
    node = siege.network.nodes[0]
    async with contextlib.AsyncExitStack() as stack:
        for number in range(10):
            key = PrivateKey(hashlib.sha256(b"crowd%d" % number).digest())
            with contextlib.suppress(DialError):
                await stack.enter_async_context(connected(key, node))
        siege.network.check_alive(siege.pids)


async def test_a_member_that_votes_twice_loses_its_bond_once(siege):
    """The last of all: from here on the member is banned."""
    committee, seq = siege.committee, siege.before[0].position + 20
    votes = [
        siege.sign(INSIDER, PREPARE_KIND, Prepare(0, seq, hashlib.sha256(text).digest()))
        for text in (b"one", b"other")
    ]
    frames = encode(*(Votes(committee=committee.id, statements=(vote,)) for vote in votes))
    await send(siege, INSIDER, *frames)
    peer_id = keys.compute_peer_id(INSIDER.public)
    for node in siege.network.nodes:
        with trio.fail_after(ATTACK_S_MAX):
            while node.client.stake(peer_id).accounts[0].bonded:
                await trio.sleep(POLL_S)
    node = siege.network.nodes[0]
    entries = node.client.facts(siege.before[0].position, 200).entries
    slashed = [fact for entry in entries for fact in entry.facts if fact["kind"] == "slashed"]
    assert [fact["offender"] for fact in slashed] == [peer_id]
    assert node.client.stake().conserved


async def test_one_large_broken_frame_keeps_its_sender_out(siege):
    frame = max(make_garbage(siege.committee.id), key=len)
    node = siege.network.nodes[0]
    async with open_frames(siege, OTHER_ACCOUNT, node) as stream:
        await stream.write(len(frame).to_bytes(4) + frame)
        while f"peer {compute_peer_id(OTHER_ACCOUNT.public)} is banned" not in node.read_log():
            await trio.sleep(POLL_S)
