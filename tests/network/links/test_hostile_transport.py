"""What one hostile peer can send must cost nobody else anything.

Each test attacks a real transport and then demands that honest links still carry frames both ways
and that `run` is alive (its nursery would have raised).
"""

import contextlib
import logging
import os
import struct
from itertools import pairwise

import pytest
import trio
from libp2p.peer.peerstore import create_signed_peer_record
from libp2p.pubsub.pb.rpc_pb2 import RPC, PeerInfo
from libp2p.utils.varint import encode_varint_prefixed

from node.network.links import framing, libp2p_shims, yamux
from node.network.links.bans import KEPT_OUT_SECONDS, SCORE_MAX, VIOLATION, Bans
from node.network.links.host import Libp2pHost
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.swarm import (
    CONNECTIONS_PER_PEER_MAX,
    PENDING_PER_ADDRESS_MAX,
    DialError,
    GuardedSwarm,
)
from node.network.links.transport import PeerAddress, Transport
from tests.network.links.linking import LOOPBACK, address_of, exchange, find_link, make, running
from tests.waiting import until

MESHSUB = "/meshsub/1.1.0"
# 51 bytes that no protobuf decoder takes: field 2 announces more bytes than there are.
GARBAGE_RPC = b"\x12\x7f" + bytes(range(49))
PING_SYN = struct.Struct("!BBHII")


@contextlib.asynccontextmanager
async def attacked(**options):
    """Two linked honest transports; the first is attacked. Afterwards both must still work."""
    victim, witness = make(1, **options), make(2)
    async with running(victim, witness):
        victim.set_peers([address_of(witness)])
        witness.set_peers([address_of(victim)])
        await exchange(victim, witness)
        yield victim
        await exchange(victim, witness)
        newcomer = make(3)
        async with running(newcomer):
            newcomer.set_peers([address_of(victim)])
            await exchange(newcomer, victim)


@contextlib.asynccontextmanager
async def attacker(victim: Transport, seed: bytes = bytes([66]) * 32):
    """A libp2p host of its own, connected to the victim: (host, connection)."""
    enemy = Libp2pHost(seed, is_reserved=lambda _: True, on_inbound=lambda _: None)
    async with trio.open_nursery() as nursery:
        await nursery.start(enemy.run)
        try:
            yield enemy, await enemy.dial(victim.public_key, victim.listen_addresses()[0])
        finally:
            await enemy.close()


async def open_tcp(victim: Transport) -> trio.SocketStream:
    port = int(victim.listen_addresses()[0].rsplit("/", 1)[1])
    return await trio.open_tcp_stream("127.0.0.1", port)


async def is_closed(stream: trio.SocketStream) -> bool:
    """True when the other side ends the connection."""
    with trio.fail_after(15), contextlib.suppress(trio.BrokenResourceError):
        while await stream.receive_some(65536):
            pass
    return True


async def test_undecodable_gossip():
    async with attacked() as victim:
        await victim.subscribe("news")
        async with attacker(victim) as (enemy, connection):
            for rpc in (GARBAGE_RPC, b"\xff" * 51):
                stream = await enemy.open_stream(connection, MESHSUB)
                await stream.write(bytes([len(rpc)]) + rpc)
            await until(lambda: victim.gossip_drops()["violations"] == 2)


async def test_gossip_control_makes_a_node_remember_and_dial_nothing():
    lure = make(9)
    async with attacked() as victim, running(lure):
        await victim.subscribe("news")
        gossip, swarm = victim._gossip, victim._host.swarm
        async with attacker(victim) as (enemy, connection):
            me = enemy.libp2p.get_id()
            signed = create_signed_peer_record(
                lure._host.libp2p.get_id(),
                lure._host.libp2p.get_transport_addrs(),
                lure._host.libp2p.get_private_key(),
            )
            recommended = PeerInfo(
                peerID=signed.record().peer_id.to_bytes(),
                signedPeerRecord=signed.marshal_envelope(),
            )
            rpc = RPC()
            for number in range(100):
                rpc.control.prune.add(topicID=f"{number}" * 1000, peers=[recommended])
            rpc.control.prune.add(topicID="news", peers=[recommended])
            stream = await enemy.open_stream(connection, MESHSUB)
            await stream.write(encode_varint_prefixed(rpc.SerializeToString()))
            await until(lambda: me in gossip.router.back_off.get("news", ()))
            rpc = RPC(subscriptions=[RPC.SubOpts(subscribe=True, topicid="later")])
            await stream.write(encode_varint_prefixed(rpc.SerializeToString()))
            await until(lambda: me in gossip.pubsub.peer_topics.get("later", ()))
            assert gossip.router.back_off.keys() == {"news"}
            assert not lure._host.swarm.connections
            assert swarm.peerstore.peer_ids() == [victim._host.libp2p.get_id()]
        await until(lambda: me not in swarm.connections)
        gossip.pubsub.forget_gone_peers()
        assert me not in gossip.router.back_off["news"]
        assert "later" not in gossip.pubsub.peer_topics


async def break_rules(victim: Transport, enemy: Libp2pHost, connection: object) -> None:
    """Until the victim has had enough."""
    for _ in range(SCORE_MAX // VIOLATION):
        stream = await enemy.open_stream(connection, MESHSUB)
        await stream.write(bytes([len(GARBAGE_RPC)]) + GARBAGE_RPC)
    await until(lambda: connection.is_closed)


async def test_who_breaks_rules_again_and_again_is_kept_out_for_a_while():
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        now = 0.0
        victim._bans = Bans(lambda: now)
        await break_rules(victim, enemy, connection)
        key = read_public_key(enemy.libp2p.get_id())
        assert find_link(victim, key).last_error.startswith("kept out until")
        with pytest.raises(DialError, match="has banned the peer"):
            await victim._host.dial(key, "/ip4/127.0.0.1/tcp/1")
        again = await enemy.dial(victim.public_key, victim.listen_addresses()[0])
        await until(lambda: again.is_closed)
        now = KEPT_OUT_SECONDS
        again = await enemy.dial(victim.public_key, victim.listen_addresses()[0])
        await enemy.open_stream(again, victim.protocol)


async def test_broken_yamux_again_and_again():
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        victim._bans = Bans(lambda: 0.0)
        for _ in range(SCORE_MAX // VIOLATION):
            await connection.muxed_conn._write_frame(PING_SYN.pack(0, 9, 0, 1, 0))
            await until(lambda: connection.is_closed)  # noqa: B023
            connection = await enemy.dial(victim.public_key, victim.listen_addresses()[0])
        key = read_public_key(enemy.libp2p.get_id())
        assert find_link(victim, key).last_error.startswith("kept out until")


async def test_forged_gossip_is_blamed_on_whoever_sent_it():
    async with attacked() as victim:
        victim._bans = Bans(lambda: 0.0)
        await victim.subscribe("news")
        async with attacker(victim) as (enemy, connection):
            stream = await enemy.open_stream(connection, MESHSUB)
            for number in range(SCORE_MAX // VIOLATION):
                rpc = RPC()
                rpc.publish.add(
                    from_id=make_peer_id(make(2).public_key).to_bytes(),  # an honest one's name
                    seqno=number.to_bytes(8),
                    data=b"false news",
                    topicIDs=["news"],
                    signature=bytes(64),
                )
                await stream.write(encode_varint_prefixed(rpc.SerializeToString()))
            key = read_public_key(enemy.libp2p.get_id())
            await until(lambda: victim._bans.is_out(key))
            assert len([peer for peer in victim._bans.list_out() if isinstance(peer, bytes)]) == 1


async def test_strangers_cannot_take_the_places_of_accounts(monkeypatch):
    monkeypatch.setattr("node.network.links.swarm.STRANGERS_MAX", 3)
    account = make(2)
    victim = make(1, allow=lambda key: key == account.public_key)
    async with running(victim, account), contextlib.AsyncExitStack() as stack:
        account.set_peers([address_of(victim)])
        await exchange(account, victim)
        for number in range(100, 108):
            await stack.enter_async_context(attacker(victim, bytes([number]) * 32))
        await until(lambda: len(victim._host.swarm._strangers) == 3)
        assert find_link(victim, account.public_key).connected


async def test_who_becomes_a_member_keeps_its_place(monkeypatch):
    monkeypatch.setattr("node.network.links.swarm.STRANGERS_MAX", 3)
    members: set[bytes] = set()
    account = make(2)
    victim = make(1, is_member=members.__contains__, allow=account.public_key.__eq__)
    async with running(victim, account), contextlib.AsyncExitStack() as stack:
        account.set_peers([address_of(victim)])
        await exchange(account, victim)
        muxed = victim._host.get_connection(account.public_key).muxed_conn
        assert muxed.find_pace() is not None
        members.add(account.public_key)
        assert muxed.find_pace() is None
        for number in range(100, 108):
            await stack.enter_async_context(attacker(victim, bytes([number]) * 32))
        await until(lambda: len(victim._host.swarm._strangers) == 3)
        assert find_link(victim, account.public_key).connected


async def test_streams_opened_one_after_the_other_without_end():
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        refused = 0
        for _ in range(2 * yamux.STREAMS_BURST_MAX):
            try:
                stream = await enemy.open_stream(connection, MESHSUB)
                await stream.reset()
            except DialError:
                refused += 1
        assert refused > yamux.STREAMS_BURST_MAX // 2
        assert not connection.is_closed


async def test_accounts_do_not_suffer_for_strangers_at_their_address():
    account = make(2)
    victim = make(1, allow=lambda key: key == account.public_key)
    victim._bans = Bans(lambda: 0.0)
    async with running(victim, account):
        async with attacker(victim) as (enemy, connection):
            await break_rules(victim, enemy, connection)
        async with attacker(victim, bytes([67]) * 32) as (_, connection):
            await until(lambda: connection.is_closed)
        account.set_peers([address_of(victim)])
        await exchange(account, victim)


def test_members_are_kept_out_for_what_no_release_does_alone():
    victim, member = make(1), make(2).public_key
    victim.set_peers([PeerAddress(member, "/ip4/127.0.0.1/tcp/1")])
    for _ in range(10 * SCORE_MAX):
        victim.faults.note(member, "unknown to this release")
    assert not victim._bans.list_out()


@pytest.mark.parametrize("frame", [b"\xff" * 9 + b"\x7f", b"\xff\xff\xff\xff\x0f", b"\x80" * 200])
async def test_gossip_that_announces_too_much(frame):
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        stream = await enemy.open_stream(connection, MESHSUB)
        await stream.write(frame)
        await until(lambda: stream.muxed_stream.reset_received)


async def test_a_handler_that_raises():
    async def handler(_stream: object) -> None:
        raise RuntimeError("a defect")

    async with attacked() as victim:
        victim._host.serve("/raises", handler)
        async with attacker(victim) as (enemy, connection):
            for _ in range(5):
                await enemy.open_stream(connection, "/raises")


async def test_random_bytes_on_the_port():
    async with attacked() as victim:
        for size in (1, 51, 1_000, 100_000):
            stream = await open_tcp(victim)
            with contextlib.suppress(trio.BrokenResourceError):
                await stream.send_all(os.urandom(size))
                await stream.send_eof()
            assert await is_closed(stream)
            await stream.aclose()


async def test_silent_connections_do_not_lock_others_out():
    async with attacked() as victim:
        streams = [await open_tcp(victim) for _ in range(PENDING_PER_ADDRESS_MAX + 20)]
        assert await is_closed(streams[0])  # the oldest made place
        await exchange_with_newcomer(victim)
        for stream in streams:
            await stream.aclose()


async def test_who_has_spoken_is_not_dropped_for_the_silent():
    async with attacked() as victim:
        speaker = await open_tcp(victim)
        await speaker.send_all(b"\x13/multistream/1.0.0\n")
        assert await speaker.receive_some(1)  # an answer: it was heard
        silent = [await open_tcp(victim) for _ in range(PENDING_PER_ADDRESS_MAX + 20)]
        assert await is_closed(silent[0])
        assert any(each.stream.has_spoken for each in victim._host.swarm._pending)
        for stream in (speaker, *silent):
            await stream.aclose()


async def exchange_with_newcomer(victim: Transport) -> None:
    newcomer = make(7)
    async with running(newcomer):
        newcomer.set_peers([address_of(victim)])
        await exchange(newcomer, victim)


@pytest.mark.parametrize("length", [0, 0xFFFFFFFF, framing.FRAME_BYTES_MAX + 1])
async def test_a_length_prefix_out_of_bounds(length):
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        stream = await enemy.open_stream(connection, victim.protocol)
        await stream.write(length.to_bytes(4) + b"beginning")
        await until(lambda: victim.violations == 1)


async def test_a_half_frame_may_not_stay_half(monkeypatch):
    monkeypatch.setattr("node.network.links.transport.FRAME_SECONDS_MAX", 0.2)
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        stream = await enemy.open_stream(connection, victim.protocol)
        await stream.write((1000).to_bytes(4) + b"half")
        await until(lambda: victim.violations == 1)


async def test_streams_opened_and_never_written():
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        for _ in range(3):  # each replaces the one before
            await enemy.open_stream(connection, victim.protocol)
        for _ in range(yamux.INBOUND_STREAMS_MAX * 3):  # not even a protocol named
            await connection.new_stream()
        inbound = next(iter(victim._host.swarm.connections[enemy.libp2p.get_id()])).muxed_conn
        await until(lambda: inbound._inbound_open > 2)
        assert len(victim._readers) == 2
        with pytest.raises(DialError):
            await enemy.open_stream(connection, victim.protocol)
        assert inbound._inbound_open <= yamux.INBOUND_STREAMS_MAX


async def test_more_bytes_than_the_window_ends_the_connection():
    async def never_read(_stream: object) -> None:
        await trio.sleep_forever()

    async with attacked() as victim:
        victim._host.serve("/sleeps", never_read)
        async with attacker(victim) as (enemy, connection):
            stream = await enemy.open_stream(connection, "/sleeps")
            stream.muxed_stream.send_window = 1 << 40
            # The victim may end the connection at any byte, as any of libp2p's errors.
            with contextlib.suppress(Exception):
                for _ in range(200):
                    await stream.write(bytes(60_000))
            await until(lambda: enemy.libp2p.get_id() not in victim._host.swarm.connections)


async def test_tiny_frames_are_handled_a_few_at_a_turn():
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        stream = await enemy.open_stream(connection, victim.protocol)
        number = stream.muxed_stream.stream_id
        (there,) = victim._host.swarm.connections[enemy.libp2p.get_id()]
        heard = there.muxed_conn.streams[number]
        windows = [heard.send_window]
        one_more_byte = PING_SYN.pack(0, 1, 0, number, 1)
        await connection.muxed_conn._write_frame(one_more_byte * 2_000)
        while windows[-1] < windows[0] + 2_000:
            await trio.lowlevel.checkpoint()
            windows.append(heard.send_window)
        assert max(b - a for a, b in pairwise(windows)) == yamux.TURN_FRAMES_MAX


async def test_asking_for_replies_and_reading_none(monkeypatch):
    monkeypatch.setattr(GuardedSwarm, "_find_pace", lambda *_: None)  # it would take a while
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        muxed = connection.muxed_conn
        pings = PING_SYN.pack(0, 2, 1, 0, 7) * 5_000
        # The victim may end the connection at any byte, as any of libp2p's errors.
        with trio.fail_after(30), contextlib.suppress(Exception):
            await muxed.secured_conn.conn.read_writer.read_write_closer.stream.read_lock.acquire()
            while not muxed._broken:
                await muxed._write_frame(pings)
        await until(lambda: enemy.libp2p.get_id() not in victim._host.swarm.connections)


@pytest.mark.parametrize(
    "frame",
    [
        PING_SYN.pack(9, 0, 0, 1, 0),  # version
        PING_SYN.pack(0, 9, 0, 1, 0),  # type
        PING_SYN.pack(0, 1, 1, 0, 0),  # opens stream 0
        PING_SYN.pack(0, 1, 1, 2, 0),  # opens a stream of ours
        PING_SYN.pack(0, 0, 0, 77, 0xFFFFFFFF),  # announces 4 GB
    ],
)
async def test_broken_yamux_frames(frame):
    async with attacked() as victim, attacker(victim) as (enemy, connection):
        await connection.muxed_conn._write_frame(frame)
        await until(lambda: connection.is_closed)
        assert enemy.get_connection(victim.public_key) is None


async def test_many_connections_of_one_peer_and_many_strangers(monkeypatch):
    monkeypatch.setattr("node.network.links.swarm.STRANGERS_PER_ADDRESS_MAX", 6)
    honest = {make(number).public_key for number in (2, 3)}
    async with attacked(allow=honest.__contains__) as victim, contextlib.AsyncExitStack() as stack:
        for number in range(100, 110):
            enemy, _ = await stack.enter_async_context(attacker(victim, bytes([number]) * 32))
        for _ in range(CONNECTIONS_PER_PEER_MAX + 3):
            await enemy.dial(victim.public_key, victim.listen_addresses()[0])
        swarm = victim._host.swarm
        await until(lambda: len(swarm.connections[enemy.libp2p.get_id()]) <= 4)
        await until(lambda: len(swarm._strangers) <= 6)
        assert all(link.connected for link in victim.links() if link.multiaddr)


async def test_reconnecting_never_uses_up_the_places():
    async with attacked() as victim:
        enemy = Libp2pHost(bytes([66]) * 32, is_reserved=lambda _: True, on_inbound=lambda _: None)
        async with trio.open_nursery() as nursery:
            await nursery.start(enemy.run)
            for _ in range(40):
                connection = await enemy.dial(victim.public_key, victim.listen_addresses()[0])
                connection.muxed_conn.abort()
            await enemy.close()
        swarm = victim._host.swarm
        await until(lambda: not swarm._pending and not swarm._strangers)
        assert enemy.libp2p.get_id() not in swarm.peerstore.peer_ids()


def test_an_upgrade_of_the_library_is_noticed(monkeypatch):
    monkeypatch.setattr(libp2p_shims, "_installed", False)
    monkeypatch.setattr(libp2p_shims, "LIBP2P_VERSION", "0.8.0")
    with pytest.raises(libp2p_shims.UnknownLibp2pVersion, match="locked dependencies"):
        libp2p_shims.install()


def test_the_library_warns_where_it_can_be_seen(caplog):
    make(1, LOOPBACK)
    logging.getLogger("libp2p.pubsub").warning("seen")
    assert "seen" in caplog.text
    assert not logging.getLogger("libp2p.pubsub").isEnabledFor(logging.DEBUG)


async def test_a_forgotten_link_is_none():
    one = make(1)
    assert find_link(one, bytes(32)) is None
