"""Keeps a node connected to the network when committee members have moved or are offline.

The node exchanges signed addresses with all its peers, and stays connected to a few reachable nodes
(those that accept incoming connections), members or not. If it cannot reach a quorum of the members
that it knows, the membership may have changed. It then fetches the ledger from peers that report a
newer membership. See docs/adr/0086-finding-peers.md.
"""

import random
from collections.abc import Collection
from itertools import islice

import trio

from node.ledger.light.following import LightFollowing
from node.machine.beat import await_beat
from node.network.peers.dialler import Dialler
from node.network.peers.exchange import AddressExchange
from node.place import NodeContext

POLL_SECONDS = 1.0
REACHABLE_WANTED = 3
"""How many direct connections to reachable nodes a node keeps. Connections to committee members
count too.
"""
REACHABLE_MAX = 8
"""How many direct connections to reachable nodes a node seeks while it is not connected to a quorum
of the committee.
"""
CATCH_UP_PEERS_MAX = 4
CONFIRM_SECONDS = 5.0


class PeerFinder:
    """Exchanges addresses with peers, dials reachable nodes, and chooses the peers from which to
    fetch the ledger when too few known members are connected.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._exchange = AddressExchange(node.transport, node.addresses)
        self._dialler = Dialler(node.transport.connect)

    async def run(self) -> None:
        node = self._node
        version = 0
        contacts = self._node.contacts
        async with trio.open_nursery() as nursery:
            await nursery.start(self._exchange.streams.run)
            if node.main.light is not None:
                nursery.start_soon(self._confirm_reachable_peers, node.main.light)
            while True:
                node.addresses.confirm_accounts()
                if version != node.addresses.version:
                    version = node.addresses.version
                    node.update_peers()
                if contacts is not node.contacts:
                    contacts = node.contacts
                    for peer in contacts:
                        self._dialler.reset_backoff(peer)
                self._exchange.send()
                self._maintain_connections(nursery)
                await await_beat(POLL_SECONDS)

    def _maintain_connections(self, nursery: trio.Nursery) -> None:
        node = self._node
        committee = self._node.main.committee
        connected = node.transport.list_connected()
        members_online = sum(
            key in connected or key == node.key.public for key in committee.members
        )
        has_quorum = members_online >= committee.q
        node.main.seat.catch_up.guides = (
            frozenset() if has_quorum else self._choose_catch_up_peers(connected)
        )
        if has_quorum:
            missing_connections = REACHABLE_WANTED - self._count_reachable()
            candidates = self._list_candidates(with_records=True) if missing_connections > 0 else {}
            self._dialler.dial(nursery, candidates, missing_connections)
            return
        missing_connections = REACHABLE_MAX - self._count_reachable()
        candidates = self._list_candidates(with_records=missing_connections > 0)
        if not self._count_reachable():
            candidates |= self._list_last_resorts()
        self._dialler.dial(nursery, candidates, max(missing_connections, 1))

    def _count_reachable(self) -> int:
        """Count the directly connected peers that this node dialled, or that claim to be
        reachable."""
        return sum(
            bool(connection.muxed_conn.dialled) or self._is_reachable(peer)
            for peer, connection in self._node.transport.list_connected().items()
            if not connection.muxed_conn.relay
        )

    def _is_reachable(self, peer: bytes) -> bool:
        entry = self._node.addresses.get(peer)
        return entry is not None and entry.record.reachable

    def _list_candidates(self, with_records: bool) -> dict[bytes, list[str]]:
        """List the peers to dial, with their addresses.

        The contacts named in invitations come first. With `with_records`, accounts that claim to be
        reachable follow, in random order. Peers that are connected directly, or that the transport
        redials by itself, are left out.
        """
        node = self._node
        confirmed = node.addresses.list_confirmed() if with_records else ()
        others = [peer for _, peer, entry in confirmed if entry.record.reachable]
        random.shuffle(others)
        return {
            peer: node.list_direct_addresses(peer)
            for peer in (*node.contacts, *others)
            if peer != node.key.public and node.transport.needs_dialling(peer)
        }

    def _list_last_resorts(self) -> dict[bytes, list[str]]:
        """List a few accounts to dial although they do not claim to be reachable. One of them may
        have become reachable while this node had no connection over which to learn that.
        """
        node = self._node
        confirmed = [peer for _, peer, entry in node.addresses.list_confirmed() if entry.addresses]
        peers = (
            peer
            for peer in confirmed
            if peer != node.key.public and node.transport.needs_dialling(peer)
        )
        return {peer: node.list_direct_addresses(peer) for peer in islice(peers, REACHABLE_MAX)}

    def _choose_catch_up_peers(self, connected: Collection[bytes]) -> frozenset[bytes]:
        """Choose the connected non-members from which to fetch the ledger: those whose address
        record names a later epoch (a newer set of members). Contacts from invitations come first.

        A contact without an address record is chosen too, because it may run an earlier release,
        which publishes no records.
        """
        node = self._node
        committee = self._node.main.committee

        def is_ahead(peer: bytes) -> bool:
            entry = node.addresses.get(peer)
            if entry is None:
                return peer in node.contacts
            return entry.record.epoch > committee.epoch

        ahead = [peer for peer in connected if not committee.is_member(peer) and is_ahead(peer)]
        ahead.sort(key=lambda peer: peer not in node.contacts)
        return frozenset(ahead[:CATCH_UP_PEERS_MAX])

    async def _confirm_reachable_peers(self, light: LightFollowing) -> None:
        """While a light node has too few connections, ask members whether a reachable node has an
        account, so that it may be dialled. A light node holds no list of accounts itself.
        """
        while True:
            await await_beat(CONFIRM_SECONDS)
            unknown = list(filter(self._is_reachable, self._node.addresses.list_unconfirmed()))
            if unknown and light.is_current() and self._count_reachable() < REACHABLE_WANTED:
                await light.look_up_peer(random.choice(unknown))
