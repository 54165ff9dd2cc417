"""Learns from peers where this node's connections come from, as seen from the internet."""

import logging
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, Literal, NamedTuple
from weakref import WeakKeyDictionary

import trio

from node.home.distance import Distance, find_distance, find_host_distance
from node.logger.lines import about
from node.network.links.host import Libp2pHost
from node.network.links.punch import Place, ask_observed_address, read_place
from node.network.links.wire import find_tcp

logger = logging.getLogger("econode.links")

_PEERS_ASKED = 3
_RETRY_SECONDS = 300.0


class ExternalAddress(NamedTuple):
    """This machine's IPv4 address on the internet, and the kind of NAT in front of it."""

    host: str
    nat: Literal["none", "keeps-ports", "changes-ports"]


def classify_nat(local: Place, observed: Place) -> ExternalAddress | None:
    """The outside address and the kind of NAT; None unless `observed` is a public IPv4 address."""
    host, port = observed
    if find_host_distance(host) is not Distance.IPV4:
        return None
    if observed == local:
        return ExternalAddress(host, "none")
    local_port = local[1]
    return ExternalAddress(host, "keeps-ports" if port == local_port else "changes-ports")


class ExternalAddressFinder:
    """Asks a few peers for this node's external address, once per outbound IPv4 connection."""

    def __init__(
        self,
        host: Libp2pHost,
        list_linked: Callable[[], Iterable[bytes]],
        is_member: Callable[[bytes], bool],
    ) -> None:
        self._host = host
        self._list_linked = list_linked
        self._is_member = is_member
        self._answers: WeakKeyDictionary[Any, ExternalAddress | None] = WeakKeyDictionary()
        self._retry_at: WeakKeyDictionary[Any, float] = WeakKeyDictionary()

    async def ask(self) -> ExternalAddress | None:
        """The commonest answer of the connected peers; in a tie, a member's."""
        peers = sorted(self._list_linked(), key=self._is_member, reverse=True)
        connections = list(filter(_is_outbound_to_internet, map(self._host.get_direct, peers)))
        votes = Counter[ExternalAddress]()
        for connection in connections[:_PEERS_ASKED]:
            is_due = trio.current_time() >= self._retry_at.get(connection, 0.0)
            if self._answers.get(connection) is None and is_due:
                self._retry_at[connection] = trio.current_time() + _RETRY_SECONDS
                self._answers[connection] = await self._ask_one(connection)
            if (answer := self._answers.get(connection)) is not None:
                votes[answer] += 1
        return max(votes, key=lambda outside: votes[outside], default=None)

    async def _ask_one(self, connection: Any) -> ExternalAddress | None:
        try:
            local = find_tcp(connection.muxed_conn.secured_conn).stream.socket.getsockname()
            return classify_nat(
                local, read_place(await ask_observed_address(self._host, connection))
            )
        except Exception as error:  # as in `Libp2pHost.dial`
            logger.debug("no answer about this node: %r", error, extra=about("reach_unknown"))
            return None


def _is_outbound_to_internet(connection: Any) -> bool:
    if not connection:
        return False
    address = connection.muxed_conn.dialled or connection.muxed_conn.punched
    return bool(address) and find_distance(address) in (Distance.IPV4, Distance.NAME)
