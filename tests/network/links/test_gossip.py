"""Gossip between real transports over loopback."""

import hashlib

import pytest
import trio
from Crypto.PublicKey import RSA
from libp2p.crypto.exceptions import MissingDeserializerError
from libp2p.crypto.pb import crypto_pb2
from libp2p.peer.id import ID
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.validators import signature_validator
from libp2p.security.noise.messages import NoiseHandshakePayload
from libp2p.security.noise.pb import noise_pb2

from node.network.links import libp2p_shims
from node.network.links.gossip import GOSSIP_BYTES_MAX, PUBLISH_BURST_MAX, GossipMessage, RateLimit
from node.network.links.libp2p_shims import GOSSIP_OUTBOUND_BYTES_MAX, CountedRpcQueue
from node.network.links.peer_ids import read_public_key
from node.network.links.transport import Transport
from tests.network.links.linking import address_of, make, running
from tests.waiting import until


async def meet(*transports: Transport, topic: str = "news") -> None:
    """All know each other and have each other in the topic's mesh."""
    for transport in transports:
        transport.set_peers(map(address_of, transports))
        await transport.subscribe(topic)
    others = len(transports) - 1
    await until(
        lambda: all(len(t._gossip.router.mesh.get(topic, ())) == others for t in transports)
    )


async def collect(transport: Transport, count: int) -> list[GossipMessage]:
    with trio.fail_after(15):
        return [await transport.gossip.receive() for _ in range(count)]


async def test_news_reaches_all_others_with_its_source_once():
    peers = [make(number) for number in range(1, 4)]
    async with running(*peers):
        await meet(*peers)
        for number in range(20):
            peers[0].publish("news", bytes([number]))
        for other in peers[1:]:
            got = await collect(other, 20)
            assert {item.data for item in got} == {bytes([number]) for number in range(20)}
            assert {(item.topic, item.source) for item in got} == {("news", peers[0].public_key)}
        with pytest.raises(trio.WouldBlock):
            peers[0].gossip.receive_nowait()


async def test_old_news_is_not_kept():
    one, other = make(1), make(2)
    async with running(one, other):
        await meet(one, other)
        one.publish("news", b"old")
        await collect(other, 1)
        for router in (one._gossip.router, other._gossip.router):
            await until(lambda router=router: not router.mcache.msgs)
            assert router.equivocation_detection == {}


async def test_gossip_goes_both_ways_when_a_new_connection_overlaps_the_old_one():
    steady, before, after = make(1), make(2), make(2)
    pubsub = steady._gossip.pubsub
    async with running(steady, after):
        await steady.subscribe("news")
        await after.subscribe("news")
        await after.subscribe("only after")
        async with running(before):
            before.set_peers([address_of(steady)])
            await until(lambda: pubsub.peers)
            after.set_peers([address_of(steady)])
            await until(lambda: "only after" in pubsub.peer_topics)
        await until(lambda: all(each._gossip.router.mesh["news"] for each in (steady, after)))
        for sender, receiver in ((steady, after), (after, steady)):
            sender.publish("news", b"again")
            assert [each.data for each in await collect(receiver, 1)] == [b"again"]


async def test_a_subscription_during_the_greeting_is_announced():
    one, other = make(1), make(2)
    pubsub = one._gossip.pubsub
    outdated = [pubsub.get_hello_packet()]
    current = pubsub.get_hello_packet
    open_stream = pubsub.host.new_stream

    async def subscribe_meanwhile(*arguments):
        await one.subscribe("news")
        return await open_stream(*arguments)

    pubsub.host.new_stream = subscribe_meanwhile
    pubsub.get_hello_packet = lambda: outdated.pop() if outdated else current()
    async with running(one, other):
        one.set_peers([address_of(other)])
        await until(lambda: "news" in other._gossip.pubsub.peer_topics)


async def test_a_node_restarted_with_its_key_that_publishes_fast_is_heard():
    listener, before, after = make(1), make(2), make(2)
    async with running(listener):
        async with running(before):
            await meet(listener, before)
            for number in range(PUBLISH_BURST_MAX - 1):
                before.publish("news", b"before %d" % number)
            await collect(listener, PUBLISH_BURST_MAX - 1)
        async with running(after):
            await meet(listener, after)
            for number in range(10):
                after.publish("news", b"after %d" % number)
            got = {item.data for item in await collect(listener, 10)}
            assert got == {b"after %d" % number for number in range(10)}


async def test_who_reads_nothing_has_little_waiting():
    queue, rpc = CountedRpcQueue(), rpc_pb2.RPC()
    rpc.publish.add(data=bytes(GOSSIP_BYTES_MAX))
    pushed = sum(queue.push(rpc) for _ in range(100))
    assert 0 < pushed * rpc.ByteSize() <= GOSSIP_OUTBOUND_BYTES_MAX < 100 * rpc.ByteSize()
    await queue.pop()
    assert queue.push(rpc)
    assert not queue.push(rpc)


async def test_our_own_rate_is_limited_and_counted():
    one = make(1)
    async with running(one):
        for _ in range(PUBLISH_BURST_MAX + 25):
            one.publish("news", b"x")
        assert one.gossip_drops()["publish_limit"] >= 24
        with pytest.raises(ValueError, match="at most"):
            one.publish("news", bytes(GOSSIP_BYTES_MAX + 1))


def test_the_rate_limit_refills_to_its_burst_and_no_further():
    limit = RateLimit(10, 5)
    assert [limit.take(100.0) for _ in range(6)] == [True] * 5 + [False]
    assert [limit.take(100.25) for _ in range(3)] == [True, True, False]
    assert [limit.take(900.0) for _ in range(6)] == [True] * 5 + [False]


async def test_the_largest_message_passes_and_a_refusing_or_raising_validator_refuses():
    def validate(source: bytes, data: bytes) -> bool:
        if data == b"raise":
            raise KeyError("a defect")
        return data != b"refuse"

    one, other = make(1), make(2)
    async with running(one, other):
        await other.subscribe("news", validate)
        await meet(one, other)
        for data in (b"raise", b"refuse", bytes(GOSSIP_BYTES_MAX), b"raise", b"last"):
            one.publish("news", data)
        got = await collect(other, 2)
        assert {len(item.data) for item in got} == {GOSSIP_BYTES_MAX, 4}


def test_keys_of_other_types_are_not_even_looked_at():
    """Strangers choose the exponent of an RSA key, and with it how long a check takes."""
    libp2p_shims.install()
    exponent = (1 << 2000) + 1
    rsa = RSA.construct(((1 << 2047) + 1, exponent), consistency_check=False).export_key("DER")
    type_ = crypto_pb2.KeyType.Value("RSA")
    key = crypto_pb2.PublicKey(key_type=type_, data=rsa).SerializeToString()
    sender = b"\x12\x20" + hashlib.sha256(key).digest()
    message = rpc_pb2.Message(from_id=sender, data=b"news", key=key, signature=bytes(256))
    with pytest.raises(MissingDeserializerError):
        signature_validator(message)
    payload = noise_pb2.NoiseHandshakePayload(identity_key=key, identity_sig=bytes(256))
    with pytest.raises(ValueError, match="public key"):
        NoiseHandshakePayload.deserialize(payload.SerializeToString())


def test_a_long_id_is_nobodys_and_is_not_spelled():
    class Unspelled(ID):
        def to_base58(self):
            raise AssertionError("this takes quadratic time")

    assert read_public_key(Unspelled(bytes(4_000))) is None


async def test_a_peer_that_was_greeted_twice_leaves_nothing_behind(monkeypatch):
    """As when two nodes dial each other at the same moment, after each restart of one."""
    staying, leaving, sending = make(1), make(2), set()
    pubsub = staying._gossip.pubsub
    greet, send = pubsub._handle_new_peer, pubsub.handle_sending_messages

    async def greet_twice(peer_id):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(greet, peer_id)
            nursery.start_soon(greet, peer_id)

    async def count_sending(peer_id, stream, queue):
        sending.add(queue)
        await send(peer_id, stream, queue)
        sending.remove(queue)

    monkeypatch.setattr(pubsub, "_handle_new_peer", greet_twice)
    monkeypatch.setattr(pubsub, "handle_sending_messages", count_sending)
    async with running(staying):
        async with running(leaving):
            await meet(staying, leaving)
            staying.publish("news", b"hello")
            assert (await collect(leaving, 1))[0].data == b"hello"
            assert sending
        await until(lambda: not sending)


async def test_a_node_that_stops_while_it_subscribes_ends_without_an_error(monkeypatch):
    transport, has_ended = make(1), trio.Event()

    async def run(task_status):
        try:
            await transport.run(task_status=task_status)
        finally:
            has_ended.set()

    async with trio.open_nursery() as nursery:
        await nursery.start(run)
        subscribe = transport._gossip.pubsub.subscribe

        async def finish_last(topic):
            subscription = await subscribe(topic)
            nursery.cancel_scope.cancel()
            with trio.CancelScope(shield=True):
                await has_ended.wait()
            return subscription

        monkeypatch.setattr(transport._gossip.pubsub, "subscribe", finish_last)
        await transport.subscribe("news")
    assert nursery.cancel_scope.cancelled_caught


async def test_a_stranger_hears_only_what_is_published_once_it_has_an_account():
    stranger, partner = make(2), make(3)
    accounts = {partner.public_key}
    node = make(1, allow=accounts.__contains__)
    async with running(node, stranger, partner):
        for each in (node, stranger, partner):
            await each.subscribe("news")
        for each in (stranger, partner):
            each.set_peers([address_of(node)])
        await until(lambda: len(node._gossip.router.mesh["news"]) == 2)
        node.publish("news", b"for accounts")
        await collect(partner, 1)
        await until(lambda: not node._gossip.router.mcache.msgs)
        accounts.add(stranger.public_key)
        node.publish("news", b"welcome")
        assert [each.data for each in await collect(stranger, 1)] == [b"welcome"]
