"""Logs by name when a partner joins, comes online or goes offline, for the owner's terminal."""

import logging

import trio

from identity.keys import compute_peer_id
from node.home.names import choose_short_name
from node.logger.lines import about
from node.machine.beat import await_beat
from node.membership.names.service import Naming
from node.network.peers.presence import PeerPresence
from node.place import NodeContext

logger = logging.getLogger("econode.partners")

_POLL_SECONDS = 2.0
_NAME_WAIT_SECONDS = 10.0
"""A newcomer publishes its name a moment after it connects."""


class Arrivals:
    """Reports members and nodes that publish a log. An invitation's temporary key is neither."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._reported_online: set[bytes] = set()
        self._unreported_since: dict[bytes, float] = {}
        self._known: set[bytes] | None = None
        """The nodes that have joined before; None if this node cannot tell."""

    async def run(self) -> None:
        node = self._node
        # A node that has yet to read the ledger would take every partner for a newcomer.
        if not node.main.light and node.main.chain.state.stake.has(node.key.public):
            self._known = self._list_nodes()
        while True:
            self._report_changes()
            await await_beat(_POLL_SECONDS)

    def _list_nodes(self) -> set[bytes]:
        node = self._node
        nodes = {*node.logs.directory.get_authors(), *node.main.committee.members}
        return nodes - {node.key.public}

    def _report_changes(self) -> None:
        online = self._node.services[PeerPresence].list_online() & self._list_nodes()
        now = trio.current_time()
        self._unreported_since = {
            key: self._unreported_since.get(key, now) for key in online - self._reported_online
        }
        if online == self._reported_online:
            return
        names = self._node.services[Naming].list_shown()
        for peer in map(compute_peer_id, self._reported_online - online):
            name = choose_short_name(peer, names)
            logger.info("%s is offline", name, extra=about("partner_offline", peer=peer))
        self._reported_online &= online
        for key, since in self._unreported_since.items():
            if compute_peer_id(key) in names or now >= since + _NAME_WAIT_SECONDS:
                self._report_arrival(key, names)

    def _report_arrival(self, key: bytes, names: dict[str, str]) -> None:
        self._reported_online.add(key)
        peer = compute_peer_id(key)
        name = choose_short_name(peer, names)
        if self._known is None or key in self._known:
            logger.info("%s is online", name, extra=about("partner_online", peer=peer))
        else:
            self._known.add(key)
            logger.info("%s joined", name, extra=about("partner_joined", peer=peer))
