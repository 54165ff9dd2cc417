"""Lists this machine's addresses that are worth telling to peers. Nothing here sends a packet."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from pathlib import Path

import ifaddr

from econode.text.quantities import Unclear
from node.home.addresses import (
    find_outward_port,
    format_tcp_address,
    is_wildcard,
    list_dialable,
    read_address,
)
from node.home.distance import Distance, find_distance, find_host_distance
from node.machine.engines import find_bridged

_IPV6_ADDRESSES = Path("/proc/thread-self/net/if_inet6")
_DEVICES = Path("/sys/class/net")
# The kernel's flags IFA_F_* of an IPv6 address.
_TEMPORARY = 0x01
_DEPRECATED = 0x20
_TENTATIVE = 0x40
_FARTHEST_FIRST = (Distance.IPV4, Distance.IPV6, Distance.VPN, Distance.LAN)
_last_adapters: list[ifaddr.Adapter] = []


def list_hosts() -> list[str]:
    """One IPv4 and one IPv6 address of each interface, those that reach farthest first."""
    unstable = _list_unstable()
    hosts = []
    with suppress(OSError):  # out of file descriptors, say: the last answer holds until the next
        _last_adapters[:] = ifaddr.get_adapters()
    for adapter in _last_adapters:
        addresses = [
            entry.ip if isinstance(entry.ip, str) else entry.ip[0] for entry in adapter.ips
        ]
        useful = [
            host for host in addresses if host not in unstable and _is_useful(host, adapter.name)
        ]
        useful.sort(key=_rank)
        hosts += [host for host in useful if ":" not in host][:1]
        hosts += [host for host in useful if ":" in host][:1]
    return sorted(hosts, key=_rank)


def expand_wildcards(listening: Iterable[str]) -> tuple[str, ...]:
    """All multiaddrs at which these listeners can be dialled; that on the main route first."""
    listening = list(listening)
    ports: dict[str, int] = {}
    for address in filter(is_wildcard, listening):
        match address.split("/"):
            case ["", family, _, "tcp", port]:
                ports.setdefault(family, int(port))
    on_interfaces = []
    if ports:
        for host in list_hosts():
            family = "ip6" if ":" in host else "ip4"
            if family in ports:
                on_interfaces.append(format_tcp_address(host, ports[family]))
    if not on_interfaces:
        return list_dialable(listening)
    # The main IPv6 route usually begins at a temporary address.
    on_main_route = list_dialable(
        address for address in listening if address != format_tcp_address("::", ports.get("ip6", 0))
    )
    outward = [
        address
        for address in on_main_route
        if address in listening or not address.startswith("/ip4/127.")
    ]
    return tuple(dict.fromkeys([*outward, *on_interfaces]))


def list_container_names(listening: Iterable[str]) -> tuple[str, ...]:
    """This container's host name as a multiaddr. It outlasts a restart, and the address may not."""
    port = find_outward_port(filter(is_wildcard, listening))
    if port and (bridged := find_bridged()):
        with suppress(Unclear):  # an engine takes any text as a host name
            return (read_address(f"/dns4/{bridged.name}/tcp/{port}"),)
    return ()


def add_lan_address(announced: Sequence[str], listening: Iterable[str]) -> tuple[str, ...]:
    """The announced multiaddrs and, if they may be a router's, this machine's address in its LAN.

    Many routers do not forward connections from inside, so neighbours need the second address.
    """
    if not {Distance.IPV4, Distance.NAME}.intersection(map(find_distance, announced)):
        return tuple(announced)
    in_lan = [
        address
        for address in expand_wildcards(listening)
        if find_distance(address) is Distance.LAN
        and not ip_address(address.split("/")[2]).is_loopback
    ]
    return tuple(dict.fromkeys([*announced, *in_lan[:1]]))


def _rank(host: str) -> tuple[int, bool, str]:
    return _FARTHEST_FIRST.index(find_host_distance(host)), ":" in host, host


def _is_useful(host: str, device: str) -> bool:
    distance = find_host_distance(host)
    if distance is Distance.UNUSABLE or ip_address(host).is_loopback:
        return False
    # A bridge with a private address leads to containers, which also reach the main address.
    return distance > Distance.VPN or not (_DEVICES / device / "bridge").exists()


def _list_unstable() -> set[str]:
    """The IPv6 addresses that will soon be gone, or do not work yet. Only Linux tells them."""
    try:
        rows = [line.split() for line in _IPV6_ADDRESSES.read_text().splitlines()]
    except OSError:
        return set()
    return {
        str(IPv6Address(bytes.fromhex(address)))
        for address, _, _, _, flags, _ in rows
        if int(flags, 16) & (_TEMPORARY | _DEPRECATED | _TENTATIVE)
    }
