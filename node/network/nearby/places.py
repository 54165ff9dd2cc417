"""This machine's interfaces on private networks ("places"), and the addresses near them.

Loopback and networks with public addresses are left out: a server there has no neighbours to which
it should announce itself.
"""

import re
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

import ifaddr

PRIVATE = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
"""The private networks of RFC 1918. Link-local addresses are excluded, because cloud machines have
their metadata service, with its credentials, there.
"""
PLACES_MAX = 16
"""The most interfaces used. Linux lets a socket join 20 multicast groups."""
_ADDRESS = re.compile(r"/ip4/([0-9.]{7,15})/tcp/([1-9][0-9]{0,4})")
_ANYWHERE = "0.0.0.0"


def list_places() -> list[IPv4Interface]:
    """This machine's private addresses, each with its network; the first few."""
    interfaces = [
        IPv4Interface(f"{address.ip}/{address.network_prefix}")
        for adapter in ifaddr.get_adapters()
        for address in adapter.ips
        if address.is_IPv4
    ]
    return [interface for interface in interfaces if _is_private(interface.ip)][:PLACES_MAX]


def _is_private(address: IPv4Address) -> bool:
    return any(address in network for network in PRIVATE)


def list_own_addresses(
    listening: Iterable[str], places: Iterable[IPv4Interface]
) -> dict[str, IPv4Interface]:
    """The multiaddrs at which neighbours reach these listeners, each with its interface."""
    endpoints = [match.groups() for address in listening if (match := _ADDRESS.fullmatch(address))]
    return {
        f"/ip4/{interface.ip}/tcp/{port}": interface
        for interface in places
        for host, port in endpoints
        if host in (_ANYWHERE, str(interface.ip))
    }


def is_near(address: str, places: Iterable[IPv4Interface]) -> bool:
    """Whether a multiaddr is on the subnet of one of these interfaces."""
    match = _ADDRESS.fullmatch(address)
    try:
        host = IPv4Address(match[1] if match else "")
    except ValueError:
        return False
    return _is_private(host) and any(host in interface.network for interface in places)
