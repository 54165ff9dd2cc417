"""Finds the router in front of this node from the routing table. Nothing here sends a packet."""

import re
import socket
import subprocess
import sys
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import NamedTuple

from node.machine.engines import is_bridged

_ROUTES = Path("/proc/thread-self/net/route")
_ROUTE_COMMAND = ("/sbin/route", "-n", "get", "default")
_UP_THROUGH_GATEWAY = 0x3
"""The kernel's route flags RTF_UP | RTF_GATEWAY."""
_PRIVATE_NETWORKS = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))


class GatewayRoute(NamedTuple):
    """A router's address, and the address and TCP port of this node behind it."""

    gateway: str
    host: str
    port: int


def find_gateway_route(listen: Iterable[str]) -> GatewayRoute | None:
    """Find the default gateway, and the first address in `listen` to which it could forward a port.

    Returns None if this machine has no private IPv4 address in the gateway's network, or if the
    node does not listen on that address. A container's gateway is its engine, and no router.
    """
    gateway = _read_gateway()
    host = gateway and _find_local_address(gateway)
    if (
        not gateway
        or not host
        or is_bridged(host)
        or not any(IPv4Address(host) in network for network in _PRIVATE_NETWORKS)
    ):
        return None
    for address in listen:
        match address.split("/"):
            case ["", "ip4", bound, "tcp", port] if bound in ("0.0.0.0", host):
                return GatewayRoute(gateway, host, int(port))
    return None


def _read_gateway() -> str | None:
    """The gateway of the default route with the lowest metric."""
    if sys.platform == "darwin":
        return _read_macos_gateway()
    try:
        rows = [line.split() for line in _ROUTES.read_text().splitlines()[1:]]
    except OSError:
        return None
    default_routes = [
        (int(metric), int(gateway, 16).to_bytes(4, sys.byteorder))
        for _, _, gateway, flags, _, _, metric, mask, *_ in rows
        if int(mask, 16) == 0 and int(flags, 16) & _UP_THROUGH_GATEWAY == _UP_THROUGH_GATEWAY
    ]
    if not default_routes:
        return None
    _, best_gateway = min(default_routes)
    return str(IPv4Address(best_gateway))


def _read_macos_gateway() -> str | None:
    try:
        output = subprocess.run(_ROUTE_COMMAND, capture_output=True, text=True, timeout=5).stdout
    except OSError, subprocess.TimeoutExpired:
        return None
    match = re.search(r"gateway: (\d+(?:\.\d+){3})$", output, re.MULTILINE)
    return match[1] if match else None


def _find_local_address(gateway: str) -> str | None:
    """Return this machine's address on the route to the gateway. It is found by connecting a UDP
    socket, which sends no packet.
    """
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((gateway, 9))
            return str(probe.getsockname()[0])
    except OSError:
        return None
