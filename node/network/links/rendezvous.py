"""Connects two peers behind routers without a third node, by TCP's simultaneous open.

Both derive a pair of ports from their keys, and keep connecting from their own port to the other's.
Each router then takes the other's packets for answers. So the peers need not start together, and
need to know only each other's IP address. That works through IPv6 firewalls, and through routers
that keep the port of an outgoing connection. See docs/adr/0109-any-two-homes.md.
"""

import logging
import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import trio

from identity.keys import compute_peer_id
from node.home.addresses import find_dialable
from node.home.distance import Distance, find_host_distance, find_internet_hosts
from node.home.interfaces import list_hosts
from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.links.host import Libp2pHost
from node.network.links.punch import adopt_connection, connect_from
from node.text.causes import name_cause
from protocols.network.rendezvous import derive_port

logger = logging.getLogger("econode.links")

POLL_SECONDS = 1.0
ATTEMPTS_MAX = 64
CONNECT_SECONDS = 60.0
"""Timeout of one attempt. SYN retries back off, so a new socket keeps the NAT mapping alive."""
_SHORTEST_PAUSE_SECONDS = 0.5
_LONGEST_PAUSE_SECONDS = 15.0
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)  # SO_LINGER: on, with a timeout of 0

Addresses = Mapping[bytes, Sequence[str]]


class _Route(NamedTuple):
    peer: bytes
    source: str
    target: str


class Rendezvous:
    """Seeks a direct connection to the peers of `list_dialled`, and to those in `partners`."""

    def __init__(
        self, host: Libp2pHost, own_key: bytes, list_dialled: Callable[[], Addresses]
    ) -> None:
        self._host = host
        self._own_key = own_key
        self._list_dialled = list_dialled
        self._attempts: dict[_Route, trio.CancelScope] = {}
        self.partners: Addresses = {}

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                wanted = self._list_routes()
                for route in self._attempts.keys() - wanted:
                    self._attempts.pop(route).cancel()
                for route in wanted - self._attempts.keys():
                    self._attempts[route] = trio.CancelScope()
                    nursery.start_soon(self._keep_connecting, route, self._attempts[route])
                await await_beat(POLL_SECONDS)

    def _list_routes(self) -> set[_Route]:
        dialled = self._list_dialled()
        targets = [
            (peer, family, target)
            for peer, addresses in {**dialled, **self.partners}.items()
            for family, target in find_internet_hosts(addresses).items()
            if self._needs_connection(peer)
        ]
        sources = _find_source_addresses() if targets else {}
        return {
            _Route(peer, sources[family], target)
            for peer, family, target in targets[:ATTEMPTS_MAX]
            if family in sources
        }

    def _needs_connection(self, peer: bytes) -> bool:
        return self._host.get_direct(peer) is None and not self._host.swarm.is_kept_out(peer, "")

    async def _keep_connecting(self, route: _Route, scope: trio.CancelScope) -> None:
        name = compute_peer_id(route.peer)
        pause_s = _SHORTEST_PAUSE_SECONDS
        with scope:
            await trio.sleep(POLL_SECONDS)  # an ordinary dial may succeed meanwhile
            while True:
                try:
                    if self._needs_connection(route.peer):
                        await self._connect_once(route)
                    pause_s = _SHORTEST_PAUSE_SECONDS
                except Exception as error:  # as in `Libp2pHost.dial`
                    logger.debug(
                        "no direct way to %s: %s",
                        name,
                        name_cause(error),
                        extra=about("not_punched", peer=name),
                    )
                    pause_s = min(2 * pause_s, _LONGEST_PAUSE_SECONDS)
                await trio.sleep(pause_s)

    async def _connect_once(self, route: _Route) -> None:
        network = self._host.network_id
        source = route.source, derive_port(network, self._own_key, route.peer)
        target = route.target, derive_port(network, route.peer, self._own_key)
        with trio.move_on_after(CONNECT_SECONDS):
            stream = await connect_from(source, target)
            # A socket that lingers after the line has dropped would block the next attempt.
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            await adopt_connection(
                self._host, route.peer, stream, target, is_client=self._own_key > route.peer
            )


def _find_source_addresses() -> dict[Distance, str]:
    """The local address to connect from, for each family. IPv6's must be the published one."""
    local_ipv4 = find_dialable("/ip4/0.0.0.0/").split("/")[2]  # the HOST of /ip4/HOST/
    sources = {Distance.IPV4: local_ipv4}
    for host in list_hosts():
        if find_host_distance(host) is Distance.IPV6:
            sources.setdefault(Distance.IPV6, host)
    return sources
