"""Links over WebSocket: with py-libp2p, through nginx and proxies, and with bad input."""

import contextlib
import os
from base64 import b64encode
from functools import partial

import libp2p
import pytest
import trio
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.peer.peerinfo import PeerInfo
from multiaddr import Multiaddr

from devnet.manifest import choose_ports
from econode.text.quantities import Unclear
from node.home.addresses import check_dialable, parse_websocket
from node.home.config_file import load_config
from node.membership.invitations.founding import read_founders
from node.network.links import accounts, host, swarm, websocket
from node.network.links.host import ListenError
from node.network.links.peer_ids import make_peer_id
from node.network.links.swarm import DialError
from node.network.links.transport import Inbound, PeerAddress
from node.network.links.web_dial import find_proxy
from node.network.links.websocket import Framing
from node.network.links.wire import LIBRARY_VARIABLE
from node.problem import Problem
from tests.network.links.linking import address_of, exchange, find_link, make, running
from tests.network.links.web import PROXIED_NAME, run_nginx
from tests.waiting import until

WS = ["/ip4/127.0.0.1/tcp/0/ws"]


@pytest.fixture(autouse=True)
def _no_proxies(monkeypatch):
    for name in [each for each in os.environ if each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


def _read_port(node) -> int:
    return parse_websocket(node.listen_addresses()[0]).port


async def _pass_large_frames(one, other) -> None:
    await exchange(one, other)
    for sender, receiver in ((one, other), (other, one)):
        frame = os.urandom(900_000)
        assert sender.send(receiver.public_key, frame)
        with trio.fail_after(30):
            assert await receiver.inbound.receive() == Inbound(sender.public_key, frame)


@pytest.mark.parametrize("is_library", ["0", "1"])
@pytest.mark.parametrize("is_member", [False, True])
async def test_frames_pass_both_ways(monkeypatch, is_library, is_member):
    monkeypatch.setenv(LIBRARY_VARIABLE, is_library)
    listen = ["/dns4/localhost/tcp/0/ws", "/ip4/127.0.0.1/tcp/0"]
    node, worker = make(1, listen, is_member=lambda _: is_member), make(2, [])
    async with running(node, worker):
        assert [each.endswith("/ws") for each in node.listen_addresses()] == [True, False]
        worker.set_peers([address_of(node)])
        await _pass_large_frames(worker, node)
        assert node._host.find_address(worker.public_key) == "/ip4/127.0.0.1"
        theirs = node._host.get_connection(worker.public_key).muxed_conn
        assert theirs.get_remote_address() is None  # nobody dials back a proxy's address
        if is_library == "0" and not is_member:
            await until(lambda: theirs._is_idle)


async def test_the_transport_of_py_libp2p_dials_a_node_and_is_dialled():
    node, key = make(1, WS), make(2).public_key
    stock = libp2p.new_host(create_new_key_pair(bytes([2]) * 32), listen_addrs=[Multiaddr(WS[0])])
    async with running(node), stock.run([Multiaddr(WS[0])]):
        address = str(stock.get_addrs()[0]).partition("/p2p/")[0]
        assert address.endswith("/ws")
        assert await node._host.is_at(key, address)
        assert not await node._host.is_at(make(3).public_key, address)
        ours = PeerInfo(make_peer_id(node.public_key), [Multiaddr(node.listen_addresses()[0])])
        transport = stock.get_network().transport_manager.transport_for_dialing(ours.addrs[0])
        raw = await transport.dial(ours.addrs[0])
        secured = await stock.get_network().upgrader.upgrade_security(raw, True, ours.peer_id)
        assert secured.get_remote_peer() == ours.peer_id
        await raw.close()


@pytest.mark.parametrize("ending", ["wss", "tls/ws"])
async def test_nginx_ends_tls_and_its_certificate_is_checked(tmp_path, monkeypatch, ending):
    node, worker, (outer, orphan, closed) = make(1, WS), make(2, []), choose_ports(3)
    dial = partial(worker._host.dial, node.public_key)
    async with running(node, worker):
        with run_nginx(tmp_path, {outer: _read_port(node), orphan: closed}) as certificate:
            address = f"/dns4/localhost/tcp/{outer}/{ending}"
            with pytest.raises(DialError, match="certificate verify failed"):
                await dial(address)
            monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
            with pytest.raises(DialError, match="mismatch"):
                await dial(f"/ip4/127.0.0.1/tcp/{outer}/{ending}")
            with pytest.raises(DialError, match=r"status 101 .*got 502"):
                await dial(f"/dns4/localhost/tcp/{orphan}/{ending}")
            worker.set_peers([PeerAddress(node.public_key, address)])
            await _pass_large_frames(worker, node)


@contextlib.asynccontextmanager
async def _run_proxy(port: int):
    """An HTTP proxy with a password, whose tunnels all lead to `port` of loopback. Yields its own
    port and the requests' first lines."""
    asked = []

    async def copy(source, sink, scope):
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in source:
                await sink.send_all(data)
        scope.cancel()

    async def serve(client):
        head = await client.receive_some()
        asked.append(head.partition(b"\r\n")[0].decode())
        if b"Proxy-Authorization: Basic " + b64encode(b"me:s@cret") not in head:
            await client.send_all(b"HTTP/1.1 407 Who are you\r\n\r\n")
            return
        async with await trio.open_tcp_stream("127.0.0.1", port) as server:
            await client.send_all(b"HTTP/1.1 200 OK\r\n\r\n")
            async with trio.open_nursery() as both:
                both.start_soon(copy, client, server, both.cancel_scope)
                both.start_soon(copy, server, client, both.cancel_scope)

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        yield listener.socket.getsockname()[1], asked
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("variable", "ending"), [("HTTPS_PROXY", "wss"), ("http_proxy", "ws")])
async def test_a_proxy_of_the_environment_opens_a_tunnel(tmp_path, monkeypatch, variable, ending):
    node, worker, (outer,) = make(1, WS), make(2, []), choose_ports(1)
    address = f"/dns4/{PROXIED_NAME}/tcp/443/{ending}"
    async with running(node, worker):
        with run_nginx(tmp_path, {outer: _read_port(node)}) as certificate:
            monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
            async with _run_proxy(outer if ending == "wss" else _read_port(node)) as (port, asked):
                monkeypatch.setenv(variable, f"http://me:wrong@127.0.0.1:{port}")
                with pytest.raises(DialError, match="status 407") as refused:
                    await worker._host.dial(node.public_key, address)
                assert "wrong" not in str(refused.value)
                monkeypatch.setenv(variable, f"me:s%40cret@127.0.0.1:{port}")
                worker.set_peers([PeerAddress(node.public_key, address)])
                await _pass_large_frames(worker, node)
                assert set(asked) == {f"CONNECT {PROXIED_NAME}:443 HTTP/1.1"}
                worker.set_peers([])


def test_which_addresses_go_through_the_proxy(monkeypatch):
    def find(address):
        proxy = find_proxy(parse_websocket(address))
        return proxy and proxy.hostname

    monkeypatch.setenv("HTTPS_PROXY", "http://proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", ".inside.test")
    assert find("/dns4/a.test/tcp/443/wss") == "proxy.test"
    assert find("/dns4/a.test/tcp/80/ws") is None
    assert find("/dns4/a.inside.test/tcp/443/wss") is None
    assert find("/ip6/::1/tcp/443/wss") is None
    for bad in ("socks5://me:secret@proxy.test", "http://me:secret@proxy.test:x", "http://"):
        monkeypatch.setenv("HTTPS_PROXY", bad)
        with pytest.raises(OSError, match="HTTPS_PROXY: expected http://") as error:
            find("/dns4/a.test/tcp/443/wss")
        assert "secret" not in str(error.value)


async def test_unfinished_requests_count_as_handshakes_and_a_browser_is_told(monkeypatch):
    monkeypatch.setattr(swarm, "PENDING_PER_ADDRESS_MAX", 4)
    node, worker = make(1, WS), make(2, [])
    async with running(node, worker), contextlib.AsyncExitStack() as stack:
        connect = partial(trio.open_tcp_stream, "127.0.0.1", _read_port(node))
        silent = [await stack.enter_async_context(await connect()) for _ in range(5)]
        with trio.fail_after(host.HANDSHAKE_SECONDS_MAX / 2):
            assert await silent[0].receive_some() == b""
        browser = await stack.enter_async_context(await connect())
        await browser.send_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        assert (await browser.receive_some()).startswith(b"HTTP/1.1 426 ")
        worker.set_peers([address_of(node)])
        await exchange(worker, node)
        with trio.fail_after(30):
            assert await silent[-1].receive_some() == b""


async def test_accounts_have_one_limit_over_tcp_and_websocket(monkeypatch):
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 1)
    node, first, second = make(1, ["/ip4/127.0.0.1/tcp/0", *WS]), make(2, []), make(3, [])
    async with running(node, first, second):
        first.set_peers([address_of(node)])
        await exchange(first, node)
        second.set_peers([PeerAddress(node.public_key, node.listen_addresses()[1])])
        await until(lambda: find_link(second, node.public_key).last_error)
        assert find_link(node, second.public_key) is None
        first._host.disconnect(node.public_key)
        first.set_peers([])
        await until(lambda: find_link(node, second.public_key))


def _open_pair() -> tuple[Framing, Framing]:
    client, server = Framing("a"), Framing()
    server.unwrap(client.pop_pending_output())
    client.unwrap(server.pop_pending_output())
    return client, server


@pytest.mark.parametrize(
    ("received", "reason"),
    [
        (b"\x81\x81\0\0\0\0a", "got text"),
        (b"\x82\x01a", "code 1002"),  # not masked
        (b"\x82\x80mask" * (websocket.FRAMES_BURST_MAX + 1), "too many"),
        (b"\x89\x80mask" * (websocket.FRAMES_BURST_MAX + 1), "too many"),
    ],
    ids=["text", "unmasked", "empty frames", "pings"],
)
def test_bad_frames_end_the_connection(received, reason):
    _, server = _open_pair()
    with pytest.raises(ConnectionClosedError, match=reason):
        server.unwrap(received)
    with pytest.raises(OSError, match=reason):
        server.wrap(b"data")


def test_nothing_is_held_back_or_piles_up():
    with pytest.raises(ConnectionClosedError, match="HTTP headers"):
        Framing().unwrap(b"GET / HTTP/1.1\r\nA: " + b"a" * websocket.HEAD_BYTES_MAX)
    _, server = _open_pair()
    server.unwrap(b"\x89\x81\0\0\0\0a\x89\x81\0\0\0\0b")
    assert server.wrap(b"x") == b"\x8a\x01b\x82\x01x"  # one pong, for the newest ping
    assert server.unwrap(b"\x82\xff" + (1 << 40).to_bytes(8) + bytes(4) + b"first") == b"first"
    client, server = _open_pair()
    assert server.unwrap(client.wrap(b"last") + b"\x88\x80mask") == b"last"


async def test_addresses_that_cannot_work_are_refused_with_a_remedy(tmp_path):
    with pytest.raises(ListenError, match="only dials TLS"):
        await make(1, ["/ip4/127.0.0.1/tcp/0/wss"]).run()
    (tmp_path / "config.toml").write_text('[network]\nlisten = ["wss://127.0.0.1:4713"]\n')
    with pytest.raises(Problem, match="needs TLS"):
        load_config(tmp_path / "config.toml")
    with pytest.raises(Problem, match="peers cannot connect"):
        check_dialable("/ip4/127.0.0.1/tcp/0/ws", "here")
    with pytest.raises(Problem, match="plain TCP"):
        read_founders("village=wss://a.test,b.test:4710")
    for bad in ("/dns4/a\r\nX: y/tcp/1/ws", "/ip6/::1%a@b/tcp/1/ws", "/ip4/127.0.0.1/udp/1/ws"):
        with pytest.raises(Unclear):
            parse_websocket(bad)
