"""Whether others can dial this node, and the relays through which they reach it if not.

A node asks a few of the members that it is linked to whether they can connect to its addresses. If
half of them cannot, it asks members for places as relays, and names these in its agent card.

Protocol: the libp2p AutoNAT v1 specification. Asked by a member over a direct connection, a node
dials only addresses with the IP address that the request came from, and the one address at which it
dials that member anyway.
"""

import logging
import random
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import trio
from libp2p.host.autonat.pb.autonat_pb2 import Message
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from identity.keys import compute_peer_id
from node.links.circuit import is_circuit, receive_message, send_message, write_circuit
from node.links.host import DialError, Host, read_public_key
from node.links.names import resolve
from node.links.relayed import accept, reserve
from node.links.yamux import shield_for
from node.logger.lines import about
from node.machine.beat import await_beat

logger = logging.getLogger("econode.links")

ASK_PROTOCOL = "/libp2p/autonat/1.0.0"
LOOK_SECONDS = 2.0
ANSWERS_MAX = 5
ANSWERS_SECONDS = 600.0
"""Time after which everybody is asked anew."""
ASKED_ADDRESSES_MAX = 4
DIAL_BACK_SECONDS = 3.0
ASK_SECONDS_MAX = 5.0
REFUSED_SECONDS = 5.0
"""Time after which a relay that refused is asked again: it may not know yet whether it is one."""
RESET_SECONDS_MAX = 1.0
RELAYS_MAX = 3
"""More relays than members may fail in a committee of seven."""


@dataclass(slots=True)
class _Place:
    connection: Any
    """It ends with this connection to the relay."""
    address: str
    renew_at: float


class Reach:
    """Args:
    list_members: the members that this node keeps links to, and the address of each.
    list_own: where this node could be dialled.
    """

    def __init__(
        self,
        host: Host,
        list_members: Callable[[], dict[bytes, str]],
        list_own: Callable[[], Iterable[str]],
    ) -> None:
        self._host, self._list_members, self._list_own = host, list_members, list_own
        self._own: tuple[str, ...] = ()
        self._answers: dict[bytes, bool | None] = {}
        self._answers_end = 0.0
        self._refused: dict[bytes, float] = {}  # until when they are not asked again
        self._places: dict[bytes, _Place] = {}
        self._asking: set[bytes] = set()
        self.on_change: Callable[[], None] = lambda: None
        """Called when any of these is no longer the same; must not block."""

    @property
    def is_dialable(self) -> bool | None:
        """Whether most of those asked could connect; None until somebody has tried."""
        known = [answer for answer in self._answers.values() if answer is not None]
        return sum(known) * 2 > len(known) if known else None

    @property
    def relays(self) -> tuple[bytes, ...]:
        """The peers through which this node is reached."""
        return tuple(self._places)

    @property
    def addresses(self) -> tuple[str, ...]:
        """Those that lead through relays."""
        return tuple(place.address for place in self._places.values())

    async def run(self) -> None:
        """Keep all this up to date until cancelled."""
        while True:
            before = (self.is_dialable, self.addresses)
            await self._look()
            if before != (self.is_dialable, self.addresses):
                self._log()
                self.on_change()
            await await_beat(LOOK_SECONDS)

    def _log(self) -> None:
        names = [compute_peer_id(relay) for relay in self.relays]
        if self.is_dialable is None:
            return
        if self.is_dialable:
            logger.info("others can dial this node", extra=about("dialable"))
        else:
            logger.info(
                "others cannot dial this node; it is reached through %s",
                ", ".join(names) or "no relay",
                extra=about("not_dialable", relays=names),
            )

    async def _look(self) -> None:
        now, own = trio.current_time(), tuple(self._list_own())
        if now >= self._answers_end or own != self._own:
            self._own, self._answers_end = own, now + ANSWERS_SECONDS
            self._answers.clear()
        linked = {
            peer: (connection, address)
            for peer, address in self._list_members().items()
            if (connection := self._host.get_direct(peer)) is not None
        }
        unasked = [peer for peer in linked if peer not in self._answers]
        async with trio.open_nursery() as nursery:
            for peer in unasked[: ANSWERS_MAX - self._count_answers()]:
                nursery.start_soon(self._ask, peer, linked[peer][0])
        if self.is_dialable is False:
            await self._keep_places(linked)
        elif self.is_dialable:
            self._places.clear()

    def _count_answers(self) -> int:
        return sum(answer is not None for answer in self._answers.values())

    # -- asking whether this node can be dialled -------------------------------------------

    async def _ask(self, peer: bytes, connection: Any) -> None:
        """Note whether the peer could dial this node; None if it does not say."""
        self._answers[peer] = None
        own = [Multiaddr(address).to_bytes() for address in self._own[:ASKED_ADDRESSES_MAX]]
        asked = Message(type=Message.DIAL)
        asked.dial.peer.id = self._host.libp2p.get_id().to_bytes()
        asked.dial.peer.addrs.extend(own)
        stream = None
        try:
            with trio.fail_after(ASK_SECONDS_MAX):
                stream = await self._host.open_stream(connection, ASK_PROTOCOL)
                await send_message(stream, asked)
                answer = await receive_message(stream, Message)
            known = {Message.OK: True, Message.E_DIAL_ERROR: False}
            self._answers[peer] = known.get(answer.dialResponse.status)
        except Exception as error:  # a release without this, or a peer that leaves
            logger.debug("no answer about this node: %r", error, extra=about("reach_unknown"))
        finally:
            if stream is not None:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()

    async def answer(self, stream: Any) -> None:
        """Tell a member whether this node can dial it. One question of each at a time."""
        peer = read_public_key(stream.muxed_conn.peer_id)
        told = Message(type=Message.DIAL_RESPONSE)
        told.dialResponse.status = Message.E_DIAL_REFUSED
        is_member = peer is not None and peer in self._list_members()
        if peer and is_member and peer not in self._asking and not stream.muxed_conn.relay:
            self._asking.add(peer)
            try:
                with trio.fail_after(ASK_SECONDS_MAX):
                    asked = await receive_message(stream, Message)
                    places = [Multiaddr(each) for each in asked.dial.peer.addrs]
                    named = [str(place) for place in places[:ASKED_ADDRESSES_MAX]]
                    seen = stream.get_remote_address()
                    found = await self._find(peer, named, seen[0] if seen else "")
            finally:
                self._asking.discard(peer)
            told.dialResponse.status = Message.OK if found else Message.E_DIAL_ERROR
        await send_message(stream, told)
        await stream.close()

    async def _find(self, peer: bytes, addresses: list[str], seen: str) -> bool:
        """Whether the peer, which asks from the IP address `seen`, answers at any of these."""
        found, usual = False, self._list_members().get(peer)

        async def look(address: str, scope: trio.CancelScope) -> None:
            nonlocal found
            with suppress(OSError):  # a name that nobody knows here
                for place in await resolve(address):
                    is_allowed = address == usual or place.split("/")[1:3] in (
                        ["ip4", seen],
                        ["ip6", seen],
                    )
                    if is_allowed and await self._host.is_at(peer, place):
                        found = True
                        scope.cancel()

        with trio.move_on_after(DIAL_BACK_SECONDS):
            async with trio.open_nursery() as nursery:
                for address in addresses:
                    if not is_circuit(address):
                        nursery.start_soon(look, address, nursery.cancel_scope)
        return found

    # -- places at relays ------------------------------------------------------------------

    async def _keep_places(self, linked: dict[bytes, tuple[Any, str]]) -> None:
        now = trio.current_time()
        for relay, place in tuple(self._places.items()):
            if relay not in linked or place.connection.is_closed:
                del self._places[relay]
            elif now >= place.renew_at:
                await self._reserve(relay, *linked[relay])
        # In any order, so that not all nodes ask the same relays.
        for relay in random.sample(list(linked), len(linked)):
            if len(self._places) >= RELAYS_MAX:
                break
            if relay not in self._places and now >= self._refused.get(relay, 0.0):
                await self._reserve(relay, *linked[relay])

    async def _reserve(self, relay: bytes, connection: Any, address: str) -> None:
        try:
            seconds = await reserve(self._host, connection)
        except DialError as error:
            logger.debug("no place at a relay: %s", error, extra=about("no_relay"))
            self._refused[relay] = trio.current_time() + REFUSED_SECONDS
            self._places.pop(relay, None)
            return
        circuit = write_circuit(relay, address)
        self._places[relay] = _Place(connection, circuit, trio.current_time() + seconds)

    async def accept(self, stream: Any) -> None:
        """Serve a connection that a relay brings, if this node has a place there."""
        if read_public_key(stream.muxed_conn.peer_id) in self._places:
            await accept(self._host, stream)
        else:
            await stream.reset()
