"""Tells from an address how far away a peer is, so that the nearest is dialled first."""

from collections.abc import Iterable, Sequence
from enum import IntEnum
from functools import lru_cache
from ipaddress import ip_address, ip_network

from node.home.addresses import is_websocket

_LAN = tuple(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
_VPN = tuple(map(ip_network, ("100.64.0.0/10", "fc00::/7")))
_GLOBAL_IPV6 = ip_network("2000::/3")
_CACHE_SIZE = 4_096


class Distance(IntEnum):
    LAN = 0
    VPN = 1
    # IPv4 comes first, since only a connection over it shows a node its router's outside address.
    IPV4 = 2
    IPV6 = 3
    NAME = 4
    WEBSOCKET = 5
    RELAY = 6
    UNUSABLE = 7


@lru_cache(_CACHE_SIZE)
def find_distance(address: str) -> Distance:
    """The distance of a multiaddr. Accepts any text."""
    if address.endswith("/p2p-circuit"):
        return Distance.RELAY
    if is_websocket(address):
        return Distance.WEBSOCKET
    match address.split("/"):
        case ["", "ip4" | "ip6", host, *_]:
            return find_host_distance(host)
        case _:
            return Distance.NAME


def find_host_distance(text: str) -> Distance:
    try:
        host = ip_address(text)
    except ValueError:
        return Distance.UNUSABLE
    if host.is_loopback or any(host in network for network in _LAN):
        return Distance.LAN
    if any(host in network for network in _VPN):
        return Distance.VPN
    if host.version == 6:
        if host in _GLOBAL_IPV6 and "%" not in text:
            return Distance.IPV6
        return Distance.UNUSABLE
    is_in_network_zero = host.packed[0] == 0  # 0.0.0.0/8
    is_special = host.is_link_local or host.is_multicast or host.is_reserved or is_in_network_zero
    return Distance.UNUSABLE if is_special else Distance.IPV4


def choose_varied(addresses: Sequence[str], count: int) -> list[str]:
    """Keep `count` addresses, in their order, preferring the first one of each distance."""
    firsts = {find_distance(address): address for address in reversed(addresses)}.values()
    chosen = sorted(addresses, key=lambda address: address not in firsts)[:count]
    return [address for address in addresses if address in chosen]


def find_internet_hosts(addresses: Iterable[str]) -> dict[Distance, str]:
    """The first IPv4 and the first IPv6 host on the internet among these multiaddrs."""
    hosts: dict[Distance, str] = {}
    for address in addresses:
        if (distance := find_distance(address)) in (Distance.IPV4, Distance.IPV6):
            hosts.setdefault(distance, address.split("/")[2])
    return hosts
