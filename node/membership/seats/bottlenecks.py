"""Finds the nodes without which the others could not connect to each other.

A node behind a router cannot be dialled, and is reached through a relay: another node that forwards
its traffic. The committee works only while a quorum of its members can connect, so a single relay
may be a point of failure.
"""

from collections.abc import Mapping, Set
from dataclasses import dataclass

from node.network.links.circuit import is_circuit, parse_relay_key
from node.place import NodeContext


@dataclass(frozen=True, slots=True)
class Paths:
    """How the running nodes are reached, as far as one of them knows."""

    dialable: Set[bytes]
    relays: Mapping[bytes, Set[bytes]]
    """Each node that cannot be dialled, with the nodes that relay for it."""

    def find_only_dialable(self) -> bytes | None:
        """The only node that can be dialled, if there is exactly one and at least two others depend
        on it to reach each other; else None.
        """
        if len(self.dialable) == 1 and len(self.relays) > 1:
            return next(iter(self.dialable))
        return None

    def list_critical_relays(self, members: Set[bytes], quorum: int) -> list[bytes]:
        """The relays that are single points of failure: without any one of them, no quorum of the
        running `members` could connect to each other.
        """
        used = {relay for member in members for relay in self.relays.get(member, ())}
        # A relay may itself be a member whose vote is needed for a quorum. That is no problem of
        # connections, so the comparison is with the number of members that remain, if that is less.
        return sorted(
            relay
            for relay in used
            if self._count_connected_without(relay, members) < min(quorum, len(members - {relay}))
        )

    def _count_connected_without(self, relay: bytes, members: Set[bytes]) -> int:
        """The most members that could all connect to each other without `relay`. Two nodes can
        connect if either is reachable, so one unreachable member may be among them."""
        others = members - {relay}
        cut_off = sum(self.relays.get(member) == {relay} for member in others)
        return len(others) - max(0, cut_off - 1)


def observe_paths(node: NodeContext) -> Paths:
    """Find out which of this node and its connected peers can be dialled, and which relays the
    others use.

    Peers publish this in signed address records. A peer without one may run an earlier release, and
    counts as dialable unless its connection goes through a relay.
    """
    dialable = set[bytes]()
    relays = dict[bytes, Set[bytes]]()
    connected = {link.peer: link.multiaddr for link in node.transport.links() if link.connected}
    for peer, address in (connected | {node.key.public: ""}).items():
        entry = node.addresses.get(peer)
        dialled = node.transport.find_dialled_address(peer)
        claims_reachable = entry.record.reachable if entry else not is_circuit(address)
        if claims_reachable or (dialled and not is_circuit(dialled)):
            dialable.add(peer)
        else:
            circuits = filter(is_circuit, entry.addresses if entry else (address,))
            relays[peer] = set(map(parse_relay_key, circuits))
    # A record may still name a relay that has stopped. This node can detect that for the relays
    # that it dials.
    stopped = {link.peer for link in node.transport.links() if not link.connected}
    relays = {peer: keys - stopped for peer, keys in relays.items()}
    dialable.update(*relays.values())
    return Paths(dialable, {peer: keys for peer, keys in relays.items() if peer not in dialable})
