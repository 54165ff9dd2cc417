"""Resolves host names in multiaddrs, with the system's hosts file, search domains and DNS."""

import re

import trio

from node.home.addresses import format_tcp_address

ADDRESSES_MAX = 4
_DNS_MULTIADDR = re.compile(r"/(dns|dns4|dns6)/([^/]+)/tcp/([0-9]+)")
_FAMILIES = {
    "dns": trio.socket.AF_UNSPEC,
    "dns4": trio.socket.AF_INET,
    "dns6": trio.socket.AF_INET6,
}


async def resolve(address: str) -> list[str]:
    """Resolve a multiaddr to its first few IP addresses. Raises OSError.

    An address without a name is returned unchanged. So is a WebSocket's, which needs its name for
    TLS and proxies.
    """
    match = _DNS_MULTIADDR.fullmatch(address)
    if match is None:
        return [address]
    kind, name, port = match.groups()
    try:
        results = await trio.socket.getaddrinfo(
            name, port, family=_FAMILIES[kind], type=trio.socket.SOCK_STREAM
        )
    except UnicodeError as error:  # a label of the name is empty or too long
        raise OSError(f"no host has such a name: {error}") from None
    hosts = list(dict.fromkeys(str(sockaddr[0]) for *_, sockaddr in results))
    return [format_tcp_address(host, int(port)) for host in hosts[:ADDRESSES_MAX]]
