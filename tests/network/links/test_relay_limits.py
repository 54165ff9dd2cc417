"""What a relay grants to whom. The peers are streams in memory."""

import math
from types import SimpleNamespace

import pytest
import trio
from libp2p.relay.circuit_v2.pb.circuit_pb2 import HopMessage, PeerId, Status, StopMessage
from libp2p.stream_muxer.exceptions import MuxedStreamEOF
from multiaddr import Multiaddr

from identity.keys import PrivateKey
from node.network.links.circuit import receive_message, send_message
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.relay import RateLimiter, Relay, RelayLimits

PEERS = [PrivateKey(bytes([n]) * 32).public for n in range(6)]
A, B, C, D, GUEST, STRANGER = PEERS
MEMBERS, ACCOUNTS = {A, B, C, D}, {A, B, C, D, GUEST}
LIMITS = RelayLimits(places=2, circuits=2, bytes_per_s=1 << 20, seconds=60)


class Stream:
    """One end of a stream, as the relay sees those of a peer."""

    def __init__(self, pipe, peer, relay=""):
        self._pipe = pipe
        self.muxed_conn = SimpleNamespace(peer_id=make_peer_id(peer), relay=relay)
        self.told = None
        self.muxed_stream = self

    async def read(self, n):
        try:
            data = await self._pipe.receive_some(n)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            data = b""
        if not data:
            raise MuxedStreamEOF
        return data

    async def write(self, data):
        await self._pipe.send_all(data)

    def get_remote_address(self):
        return ("198.51.100.1", 4000 + PEERS.index(read_public_key(self.muxed_conn.peer_id)))

    async def close(self):
        await self._pipe.aclose()

    reset = close


class Peers:
    """The relay's host, and the peers that are connected to it."""

    def __init__(self, nursery, limits=LIMITS, *, is_dialable=True, allowed=ACCOUNTS):
        self.connected, self.silent = {*ACCOUNTS, STRANGER}, set()
        self._nursery, self._called = nursery, {}
        self.libp2p = SimpleNamespace(get_addrs=list)
        self.relay = Relay(
            self,
            limits,
            is_member=MEMBERS.__contains__,
            allow=allowed.__contains__,
            is_account=ACCOUNTS.__contains__,
            is_dialable=lambda: is_dialable,
        )

    def get_direct(self, peer):
        return peer if peer in self.connected else None

    async def open_stream(self, peer, _protocol):
        near, far = trio.testing.memory_stream_pair()
        self._called[peer] = Stream(far, peer)
        if peer not in self.silent:
            self._nursery.start_soon(agree, self._called[peer])
        return Stream(near, peer)

    async def ask(self, peer, message, relay=""):
        """What the relay answers, and the stream on which it did."""
        near, far = trio.testing.memory_stream_pair()
        self._nursery.start_soon(self.relay.serve, Stream(far, peer, relay))
        stream = Stream(near, peer)
        await send_message(stream, message)
        answer = await receive_message(stream, HopMessage)
        stream.told = answer.peer
        return answer.status, stream

    async def reserve(self, peer, relay=""):
        return (await self.ask(peer, HopMessage(type=HopMessage.RESERVE), relay))[0]

    async def connect(self, source, target):
        """The relay's answer, and both ends of the circuit."""
        wanted = PeerId(id=make_peer_id(target).to_bytes())
        status, stream = await self.ask(source, HopMessage(type=HopMessage.CONNECT, peer=wanted))
        return status, stream, self._called.get(target)


async def agree(stream):
    """As a peer that a relay brings a connection."""
    asked = await receive_message(stream, StopMessage)
    assert asked.type == StopMessage.CONNECT
    stream.told = asked.peer
    await send_message(stream, StopMessage(type=StopMessage.STATUS, status=Status.OK))


@pytest.fixture
async def peers(nursery):
    return Peers(nursery)


async def is_open(one, other):
    """Whether what `one` sends reaches `other`."""
    try:
        await one.write(b"x")
        with trio.fail_after(1):
            return await other.read(1) == b"x"
    except MuxedStreamEOF, trio.BrokenResourceError:
        return False


async def test_accounts_get_places_and_as_many_as_there_are(peers):
    assert await peers.reserve(STRANGER) == Status.PERMISSION_DENIED
    assert await peers.reserve(A, relay="/p2p/x/p2p-circuit") == Status.PERMISSION_DENIED
    for member in (A, B, A):
        assert await peers.reserve(member) == Status.OK
    assert await peers.reserve(C) == Status.RESERVATION_REFUSED
    peers.connected.remove(A)
    assert await peers.reserve(C) == Status.OK


async def test_a_guest_gives_its_place_to_a_member_and_takes_none(peers):
    for peer in (GUEST, A):
        assert await peers.reserve(peer) == Status.OK
    _, near, far = await peers.connect(A, GUEST)
    assert await is_open(near, far)
    assert await peers.reserve(B) == Status.OK
    assert not await is_open(near, far)
    assert (await peers.connect(A, GUEST))[0] == Status.NO_RESERVATION
    assert await peers.reserve(GUEST) == Status.RESERVATION_REFUSED


async def test_a_circuit_to_a_guest_gives_way_to_one_between_members(nursery):
    peers = Peers(nursery, RelayLimits(places=2, circuits=1, bytes_per_s=1 << 20, seconds=60))
    for peer in (GUEST, A):
        await peers.reserve(peer)
    _, near, far = await peers.connect(B, GUEST)
    assert (await peers.connect(B, A))[0] == Status.OK
    assert not await is_open(near, far)


async def test_a_key_without_an_account_gives_way_and_displaces_nobody(nursery):
    limits = RelayLimits(places=1, circuits=1, bytes_per_s=1 << 20, seconds=60)
    peers = Peers(nursery, limits, allowed=PEERS)
    for peer in (STRANGER, GUEST):
        assert await peers.reserve(peer) == Status.OK
    assert await peers.reserve(STRANGER) == Status.RESERVATION_REFUSED
    assert (await peers.connect(STRANGER, GUEST))[0] == Status.OK
    _, near, far = await peers.connect(A, GUEST)
    assert (await peers.connect(STRANGER, GUEST))[0] == Status.RESOURCE_LIMIT_EXCEEDED
    assert await is_open(near, far)


async def test_a_node_that_cannot_be_dialled_is_no_relay(nursery):
    assert await Peers(nursery, is_dialable=False).reserve(A) == Status.RESERVATION_REFUSED


async def test_a_circuit_carries_bytes_both_ways_until_its_time_is_over(autojump_clock, peers):
    assert (await peers.connect(B, A))[0] == Status.NO_RESERVATION
    await peers.reserve(A)
    status, near, far = await peers.connect(B, A)
    assert status == Status.OK
    assert await is_open(near, far)
    assert await is_open(far, near)
    await trio.sleep(LIMITS.seconds)
    assert not await is_open(near, far)


async def test_both_ends_are_told_where_the_other_one_is(peers):
    await peers.reserve(A)
    for source in (B, GUEST):
        _, *ends = await peers.connect(source, A)
        for end, other in zip(ends, (A, source), strict=True):
            assert end.told.id == make_peer_id(other).to_bytes()
            found = [str(Multiaddr(place)) for place in end.told.addrs]
            assert found == [f"/ip4/198.51.100.1/tcp/{4000 + PEERS.index(other)}"]


async def test_a_circuit_ends_at_both_ends_at_once(peers):
    await peers.reserve(A)
    _, near, far = await peers.connect(B, A)
    await near.close()
    with pytest.raises(MuxedStreamEOF):
        await far.read(1)


async def test_nobody_takes_all_the_room_of_another(peers):
    """The same peer again replaces its circuit, and a guest gives way to a member."""
    await peers.reserve(A)
    _, first, first_end = await peers.connect(GUEST, A)
    _, second, second_end = await peers.connect(GUEST, A)
    assert not await is_open(first, first_end)
    assert (await peers.connect(B, A))[0] == Status.OK
    assert await is_open(second, second_end)
    assert (await peers.connect(C, A))[0] == Status.OK
    assert not await is_open(second, second_end)
    assert (await peers.connect(D, A))[0] == Status.RESOURCE_LIMIT_EXCEEDED


async def test_a_target_that_does_not_answer_costs_seconds(autojump_clock, peers):
    await peers.reserve(A)
    peers.silent.add(A)
    assert (await peers.connect(B, A))[0] == Status.CONNECTION_FAILED


async def test_bytes_beyond_the_pace_wait(autojump_clock):
    pace, began = RateLimiter(1000), trio.current_time()
    for _ in range(5):
        await pace.wait(500)
    assert math.isclose(trio.current_time() - began, 1.5)
