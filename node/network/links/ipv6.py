"""Listens on all IPv6 addresses, at the port that a host has for all IPv4 addresses."""

import logging
import socket
from collections.abc import Sequence

import trio
from libp2p.io.trio import TrioTCPStream
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from node.home.addresses import format_tcp_address
from node.logger.lines import about
from node.network.links.host import Libp2pHost
from node.text.causes import name_cause

logger = logging.getLogger("econode.links")


def list_ipv6_wildcards(listening: Sequence[str]) -> list[str]:
    """The IPv6 wildcard for the first IPv4 one; none if the owner has chosen an IPv6 address."""
    if not any(address.startswith("/ip6/") for address in listening):
        for address in listening:
            match address.split("/"):
                case ["", "ip4", "0.0.0.0", "tcp", port]:
                    return [format_tcp_address("::", int(port))]
    return []


async def serve_ipv6(
    host: Libp2pHost, *, task_status: trio.TaskStatus[list[str]] = trio.TASK_STATUS_IGNORED
) -> None:
    """Accept connections until cancelled. Reports the addresses listened on, if any."""
    wildcards = list_ipv6_wildcards(host.list_addresses())
    listener = _open_listener(wildcards[0]) if wildcards else None
    if listener is None:
        task_status.started([])
        return

    async def accept(stream: trio.SocketStream) -> None:
        try:
            await host.swarm._handle_inbound_connection(
                TrioTCPStream(stream), Multiaddr(wildcards[0])
            )
        except Exception as error:  # one connection's failure must not end the listener
            logger.debug("no connection by IPv6: %r", error, extra=about("connection_refused"))

    async with listener:
        task_status.started(wildcards)
        await trio.serve_listeners(accept, [listener])


def _open_listener(address: str) -> trio.SocketListener | None:
    port = int(address.rpartition("/")[2])
    try:
        # Unlike libp2p's listener, this one leaves the IPv4 side of the port alone.
        server = socket.create_server(("::", port), family=socket.AF_INET6)
    except OSError as error:
        logger.info("not listening on %s: %s", address, name_cause(error), extra=about("no_ipv6"))
        return None
    return trio.SocketListener(trio.socket.from_stdlib_socket(server))
