"""Connections between two muxers over a pair of sockets, by each way to read and write them: both
must keep the same promises, also with the other way at the other end."""

import contextlib
import os
import socket
from itertools import pairwise
from typing import NamedTuple

import pytest
import trio
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.crypto.x25519 import create_new_key_pair as create_new_noise_key_pair
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.io.trio import TrioTCPStream
from libp2p.network.connection.raw_connection import RawConnection
from libp2p.peer.id import ID
from libp2p.security.noise.transport import Transport as NoiseTransport
from libp2p.stream_muxer.exceptions import MuxedStreamEOF, MuxedStreamError, MuxedStreamReset

from node.network.links import libp2p_shims, yamux
from node.network.links.wire import LIBRARY_VARIABLE, DirectWire, LibraryWire
from node.network.links.yamux import BoundedYamux
from tests.waiting import until

WINDOW = yamux.DEFAULT_WINDOW_SIZE
OPENED = []


class End(NamedTuple):
    """One end after the handshake; nothing reads it yet."""

    secured: object
    socket: trio.socket.SocketType
    is_library: bool


@pytest.fixture(params=["00", "11", "01", "10"])
def ways(request):
    """For each end whether it goes the library's way."""
    return [digit == "1" for digit in request.param]


@pytest.fixture(autouse=True)
def _closed():
    """The sockets of a test are closed after it."""
    yield
    while OPENED:
        OPENED.pop().close()


async def shake_hands(ways) -> list[End]:
    libp2p_shims.install()
    pair = socket.socketpair()
    OPENED.extend(pair)
    sockets = [trio.socket.from_stdlib_socket(each) for each in pair]
    keys = [create_new_key_pair(bytes([number]) * 32) for number in (1, 2)]
    made = {}

    async def secure(number: int) -> None:
        noise = NoiseTransport(keys[number], create_new_noise_key_pair().private_key)
        raw = RawConnection(TrioTCPStream(trio.SocketStream(sockets[number])), number == 0)
        if number == 0:
            made[0] = await noise.secure_outbound(raw, ID.from_pubkey(keys[1].public_key))
        else:
            made[1] = await noise.secure_inbound(raw)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(secure, 0)
        nursery.start_soon(secure, 1)
    return [End(made[number], sockets[number], ways[number]) for number in (0, 1)]


def make_muxer(end: End) -> BoundedYamux:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(LIBRARY_VARIABLE, str(int(end.is_library)))
        muxer = BoundedYamux(end.secured, end.secured.get_remote_peer())
    assert isinstance(muxer._wire, LibraryWire if end.is_library else DirectWire)
    return muxer


@contextlib.asynccontextmanager
async def connected(ways):
    """Two running muxers."""
    muxers = [make_muxer(end) for end in await shake_hands(ways)]
    async with trio.open_nursery() as nursery:
        for muxer in muxers:
            nursery.start_soon(muxer.start)
        with trio.fail_after(60):
            yield muxers
        nursery.cancel_scope.cancel()


async def open_stream(one: BoundedYamux, other: BoundedYamux):
    """Both ends of a new stream."""
    stream = await one.open_stream()
    return stream, await other.accept_stream()


async def read_all(stream, size: int) -> bytes:
    data = b""
    while len(data) < size:
        data += await stream.read()
    return data


async def test_bytes_arrive_in_order_and_large_ones_whole(ways):
    async with connected(ways) as (one, other), trio.open_nursery() as nursery:
        for first, second in ((one, other), (other, one)):
            out, into = await open_stream(first, second)
            for size in (1, 200, 65_535 - 16 - 12, 65_535, 4 << 20):
                data = os.urandom(size)
                nursery.start_soon(out.write, data)
                assert await read_all(into, size) == data


async def test_a_sender_of_bulk_data_hears_from_its_peer_without_pings(monkeypatch):
    monkeypatch.setattr(BoundedYamux, "ping", lambda *_: None)
    async with connected([False, False]) as (one, other):
        out, into = await open_stream(one, other)
        await into.write(b"open")
        await out.read()
        sent_at = trio.current_time()
        await out.write(bytes(WINDOW // 4))
        await until(lambda: one.last_heard > sent_at)
        assert out.send_window == WINDOW - WINDOW // 4


async def test_many_streams_do_not_mix(ways):
    async with connected(ways) as (one, other), trio.open_nursery() as nursery:

        async def talk(number: int, out, into) -> None:
            async with trio.open_nursery() as both:
                data = [bytes([number]) * (1 + number * 97 * turn) for turn in range(40)]

                async def write() -> None:
                    for each in data:
                        await out.write(each)
                    await out.close()

                both.start_soon(write)
                assert await read_all(into, sum(map(len, data))) == b"".join(data)
                with pytest.raises(MuxedStreamEOF):
                    await into.read()

        for number in range(40):
            pair = (one, other) if number % 2 else (other, one)
            nursery.start_soon(talk, number, *await open_stream(*pair))


async def test_who_does_not_read_a_stream_holds_back_that_stream_alone(ways, monkeypatch):
    monkeypatch.setattr("node.network.links.stream.WINDOW_WAIT_SECONDS_MAX", 0.3)
    async with connected(ways) as (one, other):
        full, unread = await open_stream(one, other)
        free, read = await open_stream(one, other)
        with pytest.raises(MuxedStreamError, match="read no data"):
            await full.write(bytes(2 * WINDOW))
        await free.write(b"goes on")
        assert await read.read() == b"goes on"
        assert len(unread.buffer) == WINDOW


@contextlib.asynccontextmanager
async def stuck(ways):
    """A muxer in the middle of a write, for its peer reads nothing: (muxer, peer's end, scope)."""
    near, far = await shake_hands(ways)
    near.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8_192)
    muxer = make_muxer(near)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(muxer.start)
        stream = await muxer.open_stream()
        scope = trio.CancelScope()

        async def write() -> None:
            with scope:
                await stream.write(bytes(range(250)) * 240)

        nursery.start_soon(write)
        await until(muxer._write_lock.locked)
        with trio.fail_after(30):
            yield muxer, far, scope
        nursery.cancel_scope.cancel()


async def test_a_peer_that_reads_nothing_is_left(ways, monkeypatch):
    monkeypatch.setattr(yamux, "WRITE_SECONDS_MAX", 0.2)
    monkeypatch.setattr(BoundedYamux._write_frame, "__defaults__", (0.2,))
    with pytest.RaisesGroup(ConnectionClosedError):
        async with stuck(ways) as (muxer, _, _):
            await muxer.event_closed.wait()
    assert "read no data" in muxer.ended_because


async def test_a_cancelled_write_leaves_no_half_message(ways):
    async with stuck(ways) as (muxer, far, scope):
        scope.cancel()
        other = make_muxer(far)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(other.start)
            assert await read_all(await other.accept_stream(), 60_000) == bytes(range(250)) * 240
            out, into = await open_stream(muxer, other)
            await out.write(b"whole")
            assert await into.read() == b"whole"
            nursery.cancel_scope.cancel()


async def test_a_connection_cut_at_any_byte_gives_whole_frames_alone(ways):
    sizes = None
    cut = 0
    while sizes is None or cut <= sizes[-1]:
        near, far = await shake_hands(ways)
        muxer = make_muxer(near)
        stream = await muxer.open_stream()
        wire, sizes = b"", []
        for data in (b"first", b"second"):
            await stream.write(data)
            wire += await far.socket.recv(65_536)
            sizes.append(len(wire))
        await near.socket.send(wire[:cut])
        near.socket.close()
        other = make_muxer(far)
        with trio.fail_after(10):
            await other.start()  # ends with the connection
        got = b""
        with contextlib.suppress(trio.EndOfChannel):
            got = bytes((await other.new_stream_receive_channel.receive()).buffer)
        assert got == (b"" if cut < sizes[0] else b"first" if cut < sizes[1] else b"firstsecond")
        cut += 1


@pytest.mark.parametrize("step", [1, 7, 50])
async def test_messages_arrive_in_pieces(ways, step):
    if ways[1]:
        step = max(step, 7)  # py-libp2p gives a message up after 100 pieces
    near, far = await shake_hands(ways)
    muxer, other = make_muxer(near), make_muxer(far)
    stream = await muxer.open_stream()
    for data in (b"first", b"x" * 300, b"last"):
        await stream.write(data)
    wire = await far.socket.recv(65_536)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(other.start)
        for start, end in pairwise([*range(0, len(wire), step), len(wire)]):
            await near.socket.send(wire[start:end])
            await trio.lowlevel.checkpoint()
        with trio.fail_after(10):
            assert (
                await read_all(await other.accept_stream(), 309) == b"first" + b"x" * 300 + b"last"
            )
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("position", [0, 1, 2, 20, -1])
async def test_a_changed_byte_ends_the_connection(ways, position):
    near, far = await shake_hands(ways)
    stream = await make_muxer(near).open_stream()
    await stream.write(b"true")
    wire = bytearray(await far.socket.recv(65_536))
    wire[position] ^= 1
    await near.socket.send(wire + bytes(300))
    other = make_muxer(far)
    with trio.fail_after(10):
        await other.start()
    assert other.ended_because
    with pytest.raises(trio.EndOfChannel):
        other.new_stream_receive_channel.receive_nowait()


async def test_an_empty_message_ends_the_connection(ways):
    near, far = await shake_hands(ways)
    sealed = near.secured.conn.noise_state.encrypt(b"")
    await near.socket.send(len(sealed).to_bytes(2) + sealed)
    other = make_muxer(far)
    with trio.fail_after(10):
        await other.start()
    assert other.ended_because


async def test_what_the_handshake_read_ahead_is_not_lost(ways):
    near, far = await shake_hands(ways)
    for part in (b"plain and ", b"sealed"):
        await near.secured.write(part)
    assert await far.secured.read(1) == b"p"  # the rest of this message is decrypted by now
    wire = make_muxer(far)._wire
    with trio.fail_after(10):
        assert await read_all(wire, 15) == b"lain and sealed"


async def test_a_reset_wakes_who_reads_and_who_writes(ways):
    async with connected(ways) as (one, other):
        near, far = await open_stream(one, other)
        async with trio.open_nursery() as nursery:

            async def write() -> None:
                with pytest.raises(MuxedStreamReset):
                    await near.write(bytes(2 * WINDOW))

            nursery.start_soon(write)
            await until(lambda: len(far.buffer) == WINDOW)
            await far.reset()
        with pytest.raises(MuxedStreamReset):
            await near.read()


async def test_what_the_socket_leaves_of_a_direct_write_goes_out_first(ways):
    near, far = await shake_hands(ways)
    near.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8_192)
    one, other, data = make_muxer(near), make_muxer(far), os.urandom(60_000)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one.start)
            nursery.start_soon(other.start)
            out, into = await open_stream(one, other)
            assert not out.can_write_now(WINDOW)
            for after in (b"", b"behind it"):
                await until(lambda: out.can_write_now(len(data)))
                out.write_now(data)
                assert not out.can_write_now(1)
                await out.write(after)
                assert await read_all(into, len(data + after)) == data + after
            nursery.cancel_scope.cancel()
