"""Connects to partners behind routers before they are needed: the relay may be off by then."""

import trio

from node.calls.listings.service import Listings
from node.home.distance import find_internet_hosts
from node.machine.beat import await_beat
from node.models.shelf import Shelf
from node.network.links.address_book import AddressEntry
from node.network.links.circuit import is_circuit
from node.network.peers.dialler import Dialler
from node.network.peers.presence import PeerPresence
from node.place import NodeContext

POLL_SECONDS = 2.0
PARTNERS_MAX = 32
SPARE_CIRCUITS_MAX = 4
"""Relays allow a peer few circuits, and work must find one free."""


class PartnerLinks:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._dialler = Dialler(node.transport.connect)

    async def run(self) -> None:
        node = self._node
        reach = node.transport.reach
        async with trio.open_nursery() as nursery:
            while True:
                partners = self._choose_partners()
                node.transport.rendezvous.partners = {
                    peer: node.list_direct_addresses(peer) for peer in partners
                }
                if partners and (reach.relays or reach.is_dialable is False):
                    self._dial_through_relays(nursery, partners)
                await await_beat(POLL_SECONDS)

    def _choose_partners(self) -> dict[bytes, AddressEntry]:
        """The nodes across the internet that this one may need, or that may need it."""
        node = self._node
        distant = {
            peer: entry
            for _, peer, entry in node.addresses.list_confirmed()
            if peer != node.key.public and self._is_distant(peer, entry)
        }
        if not distant:
            return {}
        serving = self._list_serving({*distant, node.key.public})
        wanted = [peer for peer in distant if peer in serving or node.key.public in serving]
        wanted.sort(key=lambda peer: (peer not in serving, -distant[peer].record.time_ms))
        return {peer: distant[peer] for peer in wanted[:PARTNERS_MAX]}

    def _is_distant(self, peer: bytes, entry: AddressEntry) -> bool:
        has_relay = any(map(is_circuit, entry.addresses))
        return has_relay or peer in self._node.replies or bool(find_internet_hosts(entry.addresses))

    def _list_serving(self, accounts: set[bytes]) -> set[bytes]:
        """The members, and the sellers of work or of models."""
        node = self._node
        shelf = node.services[Shelf]
        serving = set(filter(node.services[Listings].is_seller, accounts))
        serving.update(node.main.committee.members)
        serving.update(
            listing.seller for listings in shelf.list_others().values() for listing in listings
        )
        if shelf.own:
            serving.add(node.key.public)
        return serving

    def _dial_through_relays(
        self, nursery: trio.Nursery, partners: dict[bytes, AddressEntry]
    ) -> None:
        """A relayed connection lets both sides punch a hole where a rendezvous fails."""
        node = self._node
        connected = node.transport.list_connected()
        online = node.services[PeerPresence].list_online()
        circuits = {
            peer: list(filter(is_circuit, entry.addresses))
            for peer, entry in partners.items()
            if peer in online and peer not in connected
            if node.key.public < peer or not node.transport.reach.relays  # one side suffices
        }
        relayed = sum(bool(connection.muxed_conn.relay) for connection in connected.values())
        self._dialler.dial(nursery, circuits, SPARE_CIRCUITS_MAX - relayed)
