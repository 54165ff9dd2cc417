"""An HTTP proxy on a container's loopback, which connects only to the public internet.

Each connection reaches one server, at the very address that was checked.
"""

import re
import socket
from collections.abc import Collection
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

import trio

from econode.agents.calling import RunFailed
from node.machine import open_files
from node.sandbox.containers.addresses import is_public, is_same_site
from node.sandbox.containers.ports import make_sockets
from node.sandbox.containers.processes import Processes
from node.sandbox.containers.script import PROXY_PORT
from node.sandbox.containers.spec import ListHosts

CONNECTIONS_MAX = 128
HEAD_BYTES_MAX = 65_536
OPENING_SECONDS_MAX = 60.0
_CONNECT_TIMEOUT_S = 10.0
_RESERVES_KEPT = 2.0
"""A connection is accepted only while this multiple of the node's descriptor reserve is free."""
_LOOKUPS = 8
"""Concurrent lookups of names for one container. Each holds a thread."""
_HOST = rb"(?P<host>[\w.-]{1,253}|\[[0-9a-fA-F:.]{2,45}\])"
_TUNNEL = re.compile(rb"CONNECT %b:(?P<port>\d{1,5}) HTTP/1\.[01]" % _HOST)
_PLAIN = re.compile(
    rb"(?P<method>[A-Z]+) http://%b(?::(?P<port>\d{1,5}))?(?P<rest>(?:[/?]\S*)? HTTP/1\.[01])"
    % _HOST
)
"""Matches a request line such as `GET http://example.org:8080/page HTTP/1.1`."""
_HOP_BY_HOP_HEADERS = (b"connection:", b"keep-alive:", b"proxy-")
_BLANK_LINE = b"\r\n\r\n"


class ProxyRefused(Exception):
    """Raised with the HTTP status and the explanation for a request that is not served."""


class ProxyRequest(NamedTuple):
    """A request's server, and the head to send there, which is empty for a tunnel."""

    host: bytes
    port: int
    head: bytes


def parse_request(head: bytes) -> ProxyRequest:
    """Parse a request's head, without its blank line. Raises ProxyRefused."""
    line, *headers = head.split(b"\r\n")
    matched = _TUNNEL.fullmatch(line) or _PLAIN.fullmatch(line)
    port = int(matched["port"] or 80) if matched else 0
    if matched is None or not 1 <= port <= 65_535:
        raise ProxyRefused(400, f"expected CONNECT HOST:PORT or an http:// URL, got {line[:80]!r}")
    host = matched["host"].strip(b"[]")
    if matched.re is _TUNNEL:
        return ProxyRequest(host, port, b"")
    line = matched["method"] + b" /" + matched["rest"].removeprefix(b"/")
    forwarded = [header for header in headers if not header.lower().startswith(_HOP_BY_HOP_HEADERS)]
    return ProxyRequest(
        host, port, b"\r\n".join([line, *forwarded, b"Connection: close"]) + _BLANK_LINE
    )


async def listen_inside(processes: Processes) -> trio.SocketListener:
    """Listen on the loopback of a container that has not started. Raises RunFailed or OSError."""
    (listener,) = await make_sockets(processes, socket.AF_INET, 1)
    listener.bind(("127.0.0.1", PROXY_PORT))
    listener.listen()
    return trio.SocketListener(trio.socket.from_stdlib_socket(listener))


async def serve(listener: trio.SocketListener, list_own_hosts: ListHosts) -> None:
    """Answer a container's connections until cancelled. Raises RunFailed."""
    slots = trio.Semaphore(CONNECTIONS_MAX)
    lookups = trio.CapacityLimiter(_LOOKUPS)

    async def answer(client: trio.SocketStream) -> None:
        with suppress(OSError, trio.BrokenResourceError), client.socket:
            await _serve_connection(client, lookups, list_own_hosts)
        slots.release()

    async with trio.open_nursery() as nursery:
        try:
            while True:
                await slots.acquire()
                await open_files.wait_for_room(_RESERVES_KEPT)
                nursery.start_soon(answer, await listener.accept())
        except OSError as error:
            cause = error.strerror
            nursery.cancel_scope.cancel()
    raise RunFailed("crashed", f"the container's proxy has failed: {cause}")


async def _serve_connection(
    client: trio.SocketStream, lookups: trio.CapacityLimiter, list_own_hosts: ListHosts
) -> None:
    try:
        with trio.move_on_after(OPENING_SECONDS_MAX) as opening:
            head, body = await _read_head(client)
            request = parse_request(head)
            addresses = await _resolve(request.host, lookups, list_own_hosts())
            server = await _connect(addresses, request.port)
        if opening.cancelled_caught:
            raise ProxyRefused(504, f"no connection within {OPENING_SECONDS_MAX:.0f} s")
    except ProxyRefused as refusal:
        await client.send_all(_encode_refusal(*refusal.args))
        return
    async with server:
        if not request.head:
            await client.send_all(b"HTTP/1.1 200 Connection established" + _BLANK_LINE)
        await server.send_all(request.head + body)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_copy, client, server)
            nursery.start_soon(_copy, server, client)


def _encode_refusal(status: int, text: str) -> bytes:
    body = f"econode: {text}\n".encode()
    lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", "Connection: close"]
    return "\r\n".join([*lines, f"Content-Length: {len(body)}"]).encode() + _BLANK_LINE + body


async def _read_head(client: trio.SocketStream) -> tuple[bytes, bytes]:
    """Read a request's head. Returns it, and the bytes that came after it."""
    received = b""
    while _BLANK_LINE not in received:
        if len(received) >= HEAD_BYTES_MAX:
            raise ProxyRefused(431, f"expected a head of at most {HEAD_BYTES_MAX} bytes, got more")
        if not (more := await client.receive_some(HEAD_BYTES_MAX - len(received))):
            raise ProxyRefused(400, "expected a blank line after the headers, got the end")
        received += more
    head, _, body = received.partition(_BLANK_LINE)
    return head, body


def _look_up(host: bytes) -> list[str]:
    records = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [str(sockaddr[0]) for _, _, _, _, sockaddr in records]


def _look_up_own(host: str) -> list[str]:
    try:
        return _look_up(host.encode())
    except socket.gaierror as error:
        if error.errno in (socket.EAI_NONAME, socket.EAI_NODATA):
            return []
        detail = f"cannot look up the seller's own name {host}: {error.strerror}"
        raise ProxyRefused(
            502, f"{detail}; try again, or have its [network] announce fixed"
        ) from None


async def _resolve(
    host: bytes, lookups: trio.CapacityLimiter, own_hosts: Collection[str]
) -> list[str]:
    """The public addresses of `host`. The refusal does not reveal whether a local name exists."""

    def look_up() -> list[str]:
        own_addresses = [address for name in own_hosts for address in _look_up_own(name)]
        try:
            addresses = _look_up(host)
        except socket.gaierror:
            return []
        return [
            address
            for address in filter(is_public, addresses)
            if not any(is_same_site(address, own) for own in own_addresses)
        ]

    if addresses := await trio.to_thread.run_sync(look_up, abandon_on_cancel=True, limiter=lookups):
        return addresses
    raise ProxyRefused(403, f"expected a host on the public internet, got {host.decode()}")


async def _connect(addresses: list[str], port: int) -> trio.SocketStream:
    for address in addresses:
        with suppress(OSError), trio.move_on_after(_CONNECT_TIMEOUT_S):
            return await trio.open_tcp_stream(address, port)
    raise ProxyRefused(502, f"cannot connect to port {port} of {', '.join(addresses)}")


async def _copy(source: trio.SocketStream, target: trio.SocketStream) -> None:
    with suppress(trio.BrokenResourceError):
        async for data in source:
            await target.send_all(data)
    with suppress(trio.BrokenResourceError):
        await target.send_eof()
