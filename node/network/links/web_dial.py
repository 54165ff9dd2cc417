"""Opens a WebSocket to a peer: through the HTTP proxy that the environment names, and with TLS."""

import ipaddress
import os
import re
import ssl
from base64 import b64encode
from contextlib import suppress
from functools import lru_cache
from urllib import request
from urllib.parse import SplitResult, unquote, urlsplit

import trio

from econode.client.authorities import CA_ENV_VARIABLES, make_context
from node.home.addresses import WebAddress
from node.network.links.names import resolve
from node.network.links.websocket import HEAD_BYTES_MAX, WebSocketStream

_NEXT_ADDRESS_SECONDS = 1.0
"""Time after which the next IP address of a name is tried."""
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})[ \r]")


async def open_websocket(address: WebAddress) -> WebSocketStream:
    """Connect and make the HTTP exchange. The caller limits the time.

    Raises OSError, ConnectionClosedError, trio.BrokenResourceError (TLS) and econode.Error (the
    certificate authorities cannot be read).
    """
    context = _load_context(*map(os.environ.get, CA_ENV_VARIABLES)) if address.is_secure else None
    proxy = find_proxy(address)
    stream = await (_connect(address) if proxy is None else _connect_proxy(proxy))
    try:
        if proxy is not None:
            await _ask_for_tunnel(stream, proxy, address)
        tls = None
        if context is not None:
            tls = trio.SSLStream(
                stream, context, server_hostname=address.host, https_compatible=True
            )
        is_default_port = address.port == (443 if address.is_secure else 80)
        host = address.authority.rpartition(":")[0] if is_default_port else address.authority
        websocket = WebSocketStream(stream, host, tls)
        await websocket.open()
    except BaseException:  # also when cancelled
        stream.socket.close()
        raise
    return websocket


@lru_cache(1)
def _load_context(*_variables: str | None) -> ssl.SSLContext:
    """The TLS context, cached: loading the authorities takes longer than a handshake.

    The arguments, the values of the TLS environment variables, serve only as the cache key.
    """
    return make_context()


def find_proxy(address: WebAddress) -> SplitResult | None:
    """The proxy in HTTPS_PROXY (for TLS) or HTTP_PROXY; None for loopback and the hosts in
    NO_PROXY. Raises OSError, whose text never has the proxy's password."""
    scheme = "https" if address.is_secure else "http"
    url = request.getproxies_environment().get(scheme)
    if not url or _is_loopback(address.host):
        return None
    if request.proxy_bypass(address.host) or request.proxy_bypass(address.authority):
        return None
    try:
        proxy = urlsplit(url if "://" in url else f"http://{url}")
        if proxy.scheme == "http" and proxy.hostname and proxy.port != 0:
            return proxy
    except ValueError:
        pass  # its text may quote the password
    raise OSError(
        f"{scheme.upper()}_PROXY: expected http://[USER:PASSWORD@]HOST[:PORT]; correct it, or"
        f" name {address.host} in NO_PROXY"
    )


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


async def _connect(address: WebAddress) -> trio.SocketStream:
    *others, last = (multiaddr.split("/")[2] for multiaddr in await resolve(address.tcp))
    for host in others:
        # only the last address's error is raised
        with trio.move_on_after(_NEXT_ADDRESS_SECONDS), suppress(OSError):
            return await trio.open_tcp_stream(host, address.port)
    return await trio.open_tcp_stream(last, address.port)


async def _connect_proxy(proxy: SplitResult) -> trio.SocketStream:
    try:
        return await trio.open_tcp_stream(proxy.hostname or "", proxy.port or 80)
    except (OSError, UnicodeError) as error:
        raise OSError(f"the proxy {proxy.hostname} cannot be reached: {error}") from None


async def _ask_for_tunnel(
    stream: trio.SocketStream, proxy: SplitResult, target: WebAddress
) -> None:
    lines = [f"CONNECT {target.authority} HTTP/1.1", f"Host: {target.authority}"]
    if proxy.username is not None:
        secret = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
        lines.append(f"Proxy-Authorization: Basic {b64encode(secret.encode()).decode()}")
    await stream.send_all("\r\n".join([*lines, "", ""]).encode())
    head = b""  # no data follows the proxy's response head: in TLS and HTTP the client speaks first
    while b"\r\n\r\n" not in head and len(head) < HEAD_BYTES_MAX:
        if not (part := await stream.receive_some(HEAD_BYTES_MAX)):
            break
        head += part
    status = _STATUS_LINE.match(head)
    is_success = status is not None and status[1].startswith(b"2")
    if not is_success or not head.endswith(b"\r\n\r\n"):
        got = f"status {status[1].decode()}" if status else "no HTTP response"
        raise OSError(
            f"the proxy {proxy.hostname} opens no tunnel to {target.authority} ({got}): it must"
            " allow CONNECT to that port, and may need USER:PASSWORD@ in its address"
        )
