"""Announces this node's addresses on the local network, and records those of known peers.

So members find each other even if all their addresses changed at once. Announcements of unknown
peers are dropped, and only addresses on one of this machine's networks are used.
"""

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Interface

import trio
from zeroconf import DNSIncoming

from identity.errors import InvalidBytes
from identity.keys import PrivateKey, compute_peer_id
from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.nearby.group import MulticastGroup
from node.network.nearby.packets import KEEP_SECONDS, is_question, list_statements, write_answer
from node.network.nearby.places import is_near, list_own_addresses, list_places
from protocols.genesis import Genesis
from protocols.network.presence import ADDRESSES_MAX, Presence, read_presence, sign_presence

logger = logging.getLogger("econode.nearby")

PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 60.0
"""The pause between announcements: short at first, since other nodes may be starting, too."""
LOOK_SECONDS = 2.0
"""The time between two checks of this machine's addresses."""


@dataclass(frozen=True, slots=True)
class _Announcement:
    """A peer's announcement, with its expiry time on trio's clock."""

    presence: Presence
    expires_at: float


class Neighbours:
    """The mDNS announcer and listener. `run` it while the node listens.

    `list_listening` gives the node's listen addresses. Peers that are not `is_known` are ignored.
    """

    def __init__(
        self,
        key: PrivateKey,
        genesis: Genesis,
        list_listening: Callable[[], list[str]],
        is_known: Callable[[bytes], bool],
    ) -> None:
        self._key = key
        self._list_listening = list_listening
        self._is_known = is_known
        self._network = genesis.compute_network_id()
        self._name = genesis.name
        self._announcements: dict[bytes, _Announcement] = {}
        self._own_addresses: dict[str, IPv4Interface] = {}
        """This node's multiaddrs on the local network, each with its interface."""
        self._announcement_due = trio.Event()

    def list_addresses(self, peer: bytes) -> list[str]:
        """The addresses that the peer has recently announced on one of this machine's networks."""
        announcement = self._announcements.get(peer)
        if announcement is None or announcement.expires_at < trio.current_time():
            return []
        interfaces = self._own_addresses.values()
        return [
            address for address in announcement.presence.addresses if is_near(address, interfaces)
        ]

    async def run(self) -> None:
        """Announce and listen on the interfaces that neighbours can reach, until cancelled."""
        while True:
            self._own_addresses = self._find_own_addresses()
            async with trio.open_nursery() as nursery:
                if self._own_addresses:
                    nursery.start_soon(self._announce_and_listen)
                while self._find_own_addresses() == self._own_addresses:
                    await await_beat(LOOK_SECONDS)
                nursery.cancel_scope.cancel()

    def _find_own_addresses(self) -> dict[str, IPv4Interface]:
        listening = [
            address for address in self._list_listening() if not address.startswith("/ip4/127.")
        ]
        return list_own_addresses(listening, list_places()) if listening else {}

    async def _announce_and_listen(self) -> None:
        try:
            group = MulticastGroup(set(self._own_addresses.values()))
        except OSError as error:
            logger.warning(
                "this node cannot use multicast, so it will not find members whose address on the"
                " local network changes: %s",
                error,
                extra=about("multicast_failed"),
            )
            return
        with group:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._listen, group)
                pause = PAUSE_SECONDS_MIN
                while True:
                    self._announcement_due = trio.Event()
                    await group.say(self._build_announcement())
                    # Always pause this long, however many queries arrive.
                    await trio.sleep(PAUSE_SECONDS_MIN)
                    with trio.move_on_after(pause - PAUSE_SECONDS_MIN):
                        await self._announcement_due.wait()
                    pause = min(2 * pause, PAUSE_SECONDS_MAX)

    def _build_announcement(self) -> bytes:
        addresses = tuple(self._own_addresses)[:ADDRESSES_MAX]
        now_ms = time.time_ns() // 1_000_000
        presence = Presence(self._network, self._name, addresses, now_ms)
        statement = sign_presence(self._key, presence)
        return write_answer(self._key.public.hex()[:32], statement, addresses)

    async def _listen(self, group: MulticastGroup) -> None:
        while True:
            packet = DNSIncoming(await group.hear())
            if is_question(packet):
                self._announcement_due.set()
            for statement in list_statements(packet):
                with suppress(InvalidBytes):
                    self._record_presence(*read_presence(statement))

    def _record_presence(self, peer: bytes, presence: Presence) -> None:
        is_peer_of_network = presence.network == self._network and peer != self._key.public
        if not (is_peer_of_network and self._is_known(peer)):
            return
        now = trio.current_time()
        former = self._announcements.get(peer)
        if former and former.expires_at > now and presence.time_ms <= former.presence.time_ms:
            return  # a replay of an older announcement
        self._announcements[peer] = _Announcement(presence, now + KEEP_SECONDS)
        if former is None or former.presence.addresses != presence.addresses:
            self._announcement_due.set()  # a new neighbour does not know this node either
            logger.info(
                "%s is on the local network at %s",
                compute_peer_id(peer),
                ", ".join(presence.addresses),
                extra=about("neighbour_found", peer=compute_peer_id(peer)),
            )
