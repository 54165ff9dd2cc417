"""Links between real transports over loopback."""

import contextlib
import gc
import os
import signal
import subprocess
import sys

import pytest
import trio
from multiaddr import Multiaddr

from node.network.links.framing import (
    FRAME_BYTES_MAX,
    QUEUE_FRAMES_MAX,
    FrameSplitter,
    FrameViolation,
    OutQueue,
)
from node.network.links.link import compute_retry
from node.network.links.transport import ListenError, PeerAddress, Transport
from tests.network.links.linking import LOOPBACK, address_of, exchange, find_link, make, running
from tests.waiting import until

# -- framing -----------------------------------------------------------------------------------


def test_frames_survive_any_cut():
    queue = OutQueue()
    frames = [os.urandom(size) for size in (1, 3, 200, 70_000, 5)]
    assert all(queue.put(frame) for frame in frames)
    wire, count = queue.take()
    assert count == 5
    assert queue.bytes == 0
    for step in (1, 2, 7, 4096, len(wire)):
        splitter = FrameSplitter()
        out = [f for at in range(0, len(wire), step) for f in splitter.feed(wire[at : at + step])]
        assert out == frames
        assert not splitter.is_partial


@pytest.mark.parametrize("length", [0, FRAME_BYTES_MAX + 1, 0xFFFFFFFF])
def test_a_length_out_of_bounds_is_refused_on_sight(length):
    with pytest.raises(FrameViolation):
        FrameSplitter().feed(length.to_bytes(4))


def test_the_queue_is_bounded_in_count_and_bytes():
    queue = OutQueue()
    assert sum(queue.put(b"x") for _ in range(QUEUE_FRAMES_MAX + 5)) == QUEUE_FRAMES_MAX
    assert queue.clear() == QUEUE_FRAMES_MAX
    assert sum(queue.put(bytes(FRAME_BYTES_MAX)) for _ in range(9)) == 4
    for bad in (b"", bytes(FRAME_BYTES_MAX + 1)):
        with pytest.raises(ValueError, match="a frame has"):
            queue.put(bad)


# -- links -------------------------------------------------------------------------------------


async def test_a_peer_learned_inbound_is_answered_over_its_connection():
    one, other = make(1), make(2)
    async with running(one, other):
        one.set_peers([address_of(other)])
        await exchange(one, other)
        await exchange(one, other, os.urandom(FRAME_BYTES_MAX))
        link = find_link(other, one.public_key)
        assert link is not None
        assert link.multiaddr == ""
        assert link.frames_in == link.frames_out == 2
        await until(lambda: find_link(one, other.public_key).rtt_ms is not None)


async def test_four_peers_keep_order_in_every_direction():
    peers = [make(number) for number in range(1, 5)]
    count = 10_000
    got: dict[tuple[bytes, bytes], int] = {}

    async def feed(sender: Transport, receiver: bytes) -> None:
        for number in range(count):
            while not sender.send(receiver, number.to_bytes(4)):
                await trio.sleep(0.001)
            if number % 500 == 0:
                await trio.sleep(0)

    async def drain(receiver: Transport) -> None:
        for _ in range(3 * count):
            item = await receiver.inbound.receive()
            key = (item.peer, receiver.public_key)
            assert int.from_bytes(item.frame) == got.get(key, 0)
            got[key] = got.get(key, 0) + 1

    async with running(*peers):
        for peer in peers:
            peer.set_peers(map(address_of, peers))
        with trio.fail_after(240):
            async with trio.open_nursery() as nursery:
                for one in peers:
                    nursery.start_soon(drain, one)
                    for other in peers:
                        if other is not one:
                            nursery.start_soon(feed, one, other.public_key)
    assert set(got.values()) == {count}
    assert len(got) == 12


async def test_a_full_inbound_holds_the_sender_back_and_loses_nothing():
    fast, slow = make(1), make(2, inbound_frames_max=4)
    async with running(fast, slow):
        fast.set_peers([address_of(slow)])
        await exchange(fast, slow)
        sent = 0
        while fast.send(slow.public_key, sent.to_bytes(4) + bytes(20_000)):
            sent += 1
            await trio.sleep(0)
        assert find_link(fast, slow.public_key).drops == 1
        for number in range(sent):
            with trio.fail_after(15):
                item = await slow.inbound.receive()
            assert int.from_bytes(item.frame[:4]) == number


async def test_what_others_do_not_read_has_one_bound_for_all(monkeypatch):
    monkeypatch.setattr("node.network.links.transport.OTHERS_BYTES_MAX", 900_000)
    host, member, *others = (make(number) for number in range(1, 6))
    async with running(host, member, *others):
        host.set_peers([address_of(member)])
        await exchange(host, member)
        for other in others:
            other.set_peers([address_of(host)])
            await exchange(other, host)
        queued = [
            sum(host.send(other.public_key, bytes(50_000)) for _ in range(100)) for other in others
        ]
        assert queued[0] > queued[1] > queued[2] > 0  # each takes half of what is left
        assert 50_000 * sum(queued) <= 900_000
        assert all(host.send(member.public_key, bytes(50_000)) for _ in range(100))


async def test_who_is_not_allowed_sends_nothing_and_others_are_not_disturbed():
    friend, stranger = make(1), make(2)
    host = make(3, allow=lambda key: key == friend.public_key)
    async with running(friend, stranger, host):
        stranger.set_peers([address_of(host)])
        friend.set_peers([address_of(host)])
        stranger.send(host.public_key, b"let me in")
        await exchange(friend, host)
        assert find_link(host, stranger.public_key) is None
        assert not host.send(stranger.public_key, b"no")
        await until(lambda: find_link(stranger, host.public_key).last_error)
        with pytest.raises(trio.WouldBlock):
            host.inbound.receive_nowait()


async def test_who_is_allowed_later_is_answered_over_its_connection():
    allowed: set[bytes] = set()
    newcomer, host = make(1), make(2, allow=allowed.__contains__)
    async with running(newcomer, host):
        newcomer.set_peers([address_of(host)])
        await until(lambda: find_link(newcomer, host.public_key).last_error)
        allowed.add(newcomer.public_key)
        await exchange(newcomer, host)


async def test_another_network_does_not_link():
    one = make(1)
    other = Transport(bytes([2]) * 32, LOOPBACK, network_id=bytes(32))
    async with running(one, other):
        one.set_peers([address_of(other)])
        await until(lambda: find_link(one, other.public_key).last_error)
        assert not find_link(one, other.public_key).connected


def test_a_failed_dial_is_followed_by_another_within_two_seconds():
    assert all(compute_retry(failures, 0.0) <= 1.5 for failures in range(2_000))
    assert compute_retry(50, 3_600.0) > 5


async def test_a_peer_that_was_not_there_yet_is_found():
    early, late = make(1), make(2)
    async with running(late):
        address = address_of(late)
    late = make(2, [address.multiaddr])
    async with running(early) as nursery:
        early.set_peers([address])
        await until(lambda: "refused" in find_link(early, late.public_key).last_error)
        await nursery.start(late.run)
        await until(lambda: find_link(early, late.public_key).connected)
        await exchange(early, late)


async def test_a_restarted_peer_is_found_again_and_can_be_removed():
    stays = make(1)
    async with running(stays):
        goes = make(2)
        async with running(goes):
            stays.set_peers([address_of(goes)])
            await exchange(stays, goes)
            address = address_of(goes)
        await until(lambda: not find_link(stays, goes.public_key).connected)
        again = make(2, [address.multiaddr])
        async with running(again):
            await exchange(stays, again)
        stays.set_peers([])
        await until(lambda: not stays.links())
        assert not stays.send(goes.public_key, b"gone")


async def test_a_peer_that_has_ended_is_told_from_a_connection_that_broke():
    stays, goes, told = make(1), make(2), []
    stays.on_link = lambda _peer, is_up: told.append(is_up)
    stays.on_refused = told.append
    third = make(3)
    async with running(stays), running(third):
        async with running(goes):
            stays.set_peers([address_of(goes), address_of(third)])
            await exchange(stays, goes)
            await exchange(stays, third)
            third._host.disconnect(stays.public_key)
            await until(lambda: told == [True, True, False, True])
        await until(lambda: told[4:] == [False, goes.public_key])


class Names(trio.abc.HostnameResolver):
    """Knows one name at a time."""

    known = b""

    async def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        if host != self.known:
            raise OSError("no such name")
        return [(trio.socket.AF_INET, type, 6, "", ("127.0.0.1", int(port)))]

    async def getnameinfo(self, sockaddr, flags):
        raise AssertionError("nobody asks for it")


async def test_a_name_is_looked_up_at_each_attempt():
    names = Names()
    trio.socket.set_custom_hostname_resolver(names)
    one, other = make(1), make(2)
    async with running(one, other):
        port = other.listen_addresses()[0].rpartition("/")[2]
        one.set_peers([PeerAddress(other.public_key, f"/dns4/member.example/tcp/{port}")])
        await until(
            lambda: (
                "the host name cannot be resolved" in find_link(one, other.public_key).last_error
            )
        )
        names.known = b"member.example"
        await exchange(one, other)


async def test_a_name_is_listened_on_at_its_address():
    one = make(1, ["/dns4/localhost/tcp/0"])
    async with running(one):
        assert one.listen_addresses()[0].startswith("/ip4/127.0.0.1/tcp/")


async def test_a_port_in_use_is_said_plainly():
    first = make(1)
    async with running(first):
        taken = first.listen_addresses()[0]
        with pytest.raises(ListenError, match=taken):
            await make(2, [taken]).run()
    with pytest.raises(ListenError, match="/ip4/300"):
        await make(2, ["/ip4/300.1.1.1/tcp/0"]).run()


async def test_cancelling_ends_cleanly_under_traffic():
    one, other = make(1), make(2)

    async def babble(sender: Transport, to: bytes) -> None:
        while True:
            sender.send(to, bytes(5_000))
            sender.publish("news", b"x" * 100)
            await trio.sleep(0)

    for _ in range(3):
        one, other = make(1), make(2)
        async with running(other):
            async with running(one) as nursery:
                one.set_peers([address_of(other)])
                other.set_peers([address_of(one)])
                await one.subscribe("news")
                await other.subscribe("news")
                await exchange(one, other)
                nursery.start_soon(babble, one, other.public_key)
                nursery.start_soon(babble, other, one.public_key)
                await until(lambda: find_link(one, other.public_key).frames_out > 100)  # noqa: B023
            await until(lambda: not find_link(other, one.public_key).connected)  # noqa: B023


CHILD = """
import sys, trio
from node.network.links.transport import PeerAddress, Transport
async def main():
    peer = Transport(bytes([9]) * 32, ["/ip4/127.0.0.1/tcp/0"], network_id=bytes(range(32)))
    async with trio.open_nursery() as nursery:
        await nursery.start(peer.run)
        print(peer.listen_addresses()[0], flush=True)
        async for item in peer.inbound:
            peer.send(item.peer, item.frame)
trio.run(main)
"""


async def test_a_frozen_peer_is_noticed_and_found_again(monkeypatch):
    monkeypatch.setattr("node.network.links.yamux.SILENCE_SECONDS_MAX", 2.0)
    child = await trio.lowlevel.open_process([sys.executable, "-c", CHILD], stdout=subprocess.PIPE)
    try:
        address = (await child.stdout.receive_some(200)).decode().strip()
        assert str(Multiaddr(address)) == address
        one = make(1)
        frozen = make(9).public_key
        async with running(one):
            one.set_peers([PeerAddress(frozen, address)])
            await until(lambda: find_link(one, frozen).connected)
            child.send_signal(signal.SIGSTOP)
            await until(lambda: not find_link(one, frozen).connected)
            assert "silent" in find_link(one, frozen).last_error
            child.send_signal(signal.SIGCONT)
            await until(lambda: find_link(one, frozen).connected)
            assert one.send(frozen, b"awake?")
            with trio.fail_after(15):
                assert (await one.inbound.receive()).frame == b"awake?"
    finally:
        child.kill()
        await child.wait()
        await child.stdout.aclose()


@pytest.mark.filterwarnings(
    # py-libp2p leaves the socket of a listener that was cancelled to the garbage collector.
    "ignore:unclosed <socket:ResourceWarning",
    "ignore::pytest.PytestUnraisableExceptionWarning",
)
async def test_a_start_can_be_cancelled_at_any_moment():
    async def start_and_cancel(turns: int) -> None:
        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(make(0).run)
                for _ in range(turns):
                    await trio.lowlevel.checkpoint()
                nursery.cancel_scope.cancel()

    for turns in range(0, 120, 3):
        await start_and_cancel(turns)
    gc.collect()


async def test_frames_that_are_written_at_once_keep_their_place():
    one, other = make(1), make(2)
    frames = [os.urandom(size) for size in (5, 50_000, 7, 400_000, 9) * 12]
    async with running(one, other):
        one.set_peers([address_of(other)])
        await exchange(one, other)
        was_written = []
        for number, frame in enumerate(frames):
            with one.at_once() if number % 3 < 2 else contextlib.nullcontext():
                assert one.send(other.public_key, frame)
            was_written.append(not find_link(one, other.public_key).queued_bytes)
            await trio.lowlevel.checkpoint()
        assert set(was_written) == {True, False}
        with trio.fail_after(60):
            assert [(await other.inbound.receive()).frame for _ in frames] == frames


async def test_a_write_that_fails_while_its_link_is_given_up_ends_nothing_else(monkeypatch):
    one, other, third = make(1), make(2), make(3)
    async with running(one, other, third):
        one.set_peers([address_of(other), address_of(third)])
        await exchange(one, other)

        def fail(_data):
            one.set_peers([address_of(third)])
            raise BrokenPipeError

        monkeypatch.setattr(
            one._links[other.public_key]._connection.muxed_conn._wire, "_send", fail
        )
        one.send(other.public_key, b"last")
        await until(lambda: not (link := find_link(one, other.public_key)) or not link.connected)
        await exchange(one, third)


async def test_a_connection_that_is_cut_here_gives_no_reason_of_the_event_loop():
    one, other = make(1), make(2)
    async with running(one, other):
        one.set_peers([address_of(other)])
        await exchange(one, other)
        muxed = one._links[other.public_key]._connection.muxed_conn
        muxed.abort()
        await muxed.event_closed.wait()
        assert muxed.ended_because == ""
