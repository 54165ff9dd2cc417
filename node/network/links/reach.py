"""Whether others can dial this node, and the relays through which they reach it if not.

A node asks a few of its peers, members first, whether they can connect to its addresses. If half of
them cannot, it asks peers to relay for it, and advertises the relay addresses. A "guest" is an
account that is not a committee member.

Protocol: the libp2p AutoNAT v1 specification. Asked by an account over a direct connection, a node
dials only addresses with the IP address that the request came from, and the one address at which it
dials that peer anyway.
"""

import logging
import random
from collections.abc import Callable, Collection, Container, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any
from weakref import WeakKeyDictionary

import trio
from libp2p.host.autonat.pb.autonat_pb2 import Message
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from identity.keys import compute_peer_id
from node.home.distance import Distance, find_distance
from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.links.circuit import is_circuit, receive_message, send_message, write_circuit
from node.network.links.host import Libp2pHost
from node.network.links.names import resolve
from node.network.links.peer_ids import read_public_key
from node.network.links.rate import RateLimit
from node.network.links.relayed import accept, reserve
from node.network.links.standalone_relays import StandaloneRelays
from node.network.links.swarm import DialError
from node.network.links.yamux import shield_for
from protocols.bounded import put_newest

logger = logging.getLogger("econode.links")

ASK_PROTOCOL = "/libp2p/autonat/1.0.0"
LOOK_SECONDS = 2.0  # interval between refreshes of reachability and reservations
ANSWERS_MAX = 5  # dial-back results to collect
ANSWERS_SECONDS = 600.0
"""After this time all dial-back results are discarded, and peers are asked again."""
RECHECK_SECONDS = 60.0
"""A node that has stopped being dialable asks this often, until ANSWERS_SECONDS are over.

Its router's port mapping or its DNS name may only lag behind.
"""
NEWS_SECONDS = 45.0
"""A new answer displaces stale ones for this long, since a dead connection is noticed late."""
ASKED_ADDRESSES_MAX = 4
DIAL_BACK_SECONDS = 3.0
ASK_SECONDS_MAX = 5.0
REFUSED_SECONDS, REFUSED_SECONDS_MAX = 2.0, 120.0
"""The first and the longest pause, which doubles, before a peer that refused is asked again.

The peer may not know yet that this node is an account or a member, or that it can relay itself.
"""
MEMBER_ANSWERS_MIN = 2
"""Once this many members have answered, the answers of other accounts do not count."""
GUEST_ANSWERS_PER_SECOND_MAX, GUEST_ANSWERS_BURST_MAX = 2.0, 16
"""The rate limit on dial-backs for all guests together."""
GUEST_PAUSE_SECONDS, GUEST_BURST_MAX = 30.0, 3
"""The rate limit on dial-backs for one guest."""
GUESTS_MAX = 1_024
RESET_SECONDS_MAX = 1.0
RELAYS_MAX = 3
"""The most reservations. A committee of seven tolerates two failed members, so one remains."""


@dataclass(frozen=True, slots=True)
class _Answer:
    """The result of one peer's dial-back."""

    is_success: bool
    connection: Any
    """The connection over which the peer was asked."""

    @property
    def is_stale(self) -> bool:
        """Whether this is a success that may date from before a move.

        Behind a router, the only sign of a new outside address is that connections end.
        """
        return self.is_success and self.connection.is_closed


@dataclass(slots=True)
class _Reservation:
    connection: Any
    """The connection to the relay. The reservation ends with it."""
    address: str
    renew_at: float


class _Refusals:
    """When each connection's peer may be asked again after it refused."""

    def __init__(self) -> None:
        self._pauses: WeakKeyDictionary[Any, tuple[float, float]] = WeakKeyDictionary()
        """By connection: the end and the length of its pause."""

    def is_due(self, connection: Any) -> bool:
        if connection not in self._pauses:
            return True
        ends_at, _ = self._pauses[connection]
        return trio.current_time() >= ends_at

    def note(self, connection: Any) -> None:
        _, before = self._pauses.get(connection, (0.0, 0.0))
        seconds = min(max(2 * before, REFUSED_SECONDS), REFUSED_SECONDS_MAX)
        self._pauses[connection] = trio.current_time() + seconds, seconds


class Reachability:
    """Tests whether this node can be dialled, and reserves relays if it cannot.

    `list_members` gives the members that this node keeps links to, each with its address.
    `list_own` gives this node's candidate addresses, and `list_linked` all peers whose link is up.
    `allow` says which non-members get an answer when they ask for a dial-back.
    """

    def __init__(
        self,
        host: Libp2pHost,
        list_members: Callable[[], dict[bytes, str]],
        list_own: Callable[[], Iterable[str]],
        list_linked: Callable[[], Iterable[bytes]] = tuple,
        allow: Callable[[bytes], bool] = lambda _peer: False,
    ) -> None:
        self._host = host
        self._list_members = list_members
        self._list_own = list_own
        self._list_linked = list_linked
        self._allow = allow
        self._own_addresses: tuple[str, ...] = ()
        self._answers: dict[bytes, _Answer] = {}
        self._members: Container[bytes] = ()
        self._answers_expire_at = 0.0
        self._answered_at = 0.0
        self._was_dialable = False
        self.was_dialled = False
        """Whether any peer has lately dialled this node back, if only from its own LAN."""
        self._dial_back_refusals = _Refusals()
        self._relay_refusals = _Refusals()
        self._reservations: dict[bytes, _Reservation] = {}
        self._requests_in_progress: set[bytes] = set()
        self._shared_guest_limit = RateLimit(GUEST_ANSWERS_PER_SECOND_MAX, GUEST_ANSWERS_BURST_MAX)
        self._limit_by_guest: dict[bytes, RateLimit] = {}
        self.standalone = StandaloneRelays(host)
        self.on_internet: Container[bytes] = ()
        """The dialled peers that have an address on the internet."""
        self.on_change: Callable[[], None] = lambda: None
        """Called when `is_dialable` or `addresses` changes; must not block."""

    @property
    def is_dialable(self) -> bool | None:
        """Whether most of the peers that tried could dial this node; None until one has tried."""
        answers = [answer for peer, answer in self._answers.items() if peer in self._members]
        if len(answers) < MEMBER_ANSWERS_MIN:
            answers = list(self._answers.values())
        if not answers:
            return None
        successes = sum(answer.is_success for answer in answers)
        return successes > len(answers) / 2

    def forget_refusals(self) -> None:
        """Reset the backoffs of peers that refused a dial-back or a reservation.

        Peers on earlier releases serve only members, so they stop refusing when this node becomes a
        member.
        """
        self._dial_back_refusals, self._relay_refusals = _Refusals(), _Refusals()

    @property
    def relays(self) -> tuple[bytes, ...]:
        """The peers through which this node is reached."""
        return (*self.standalone.list_reserved(), *self._reservations)

    @property
    def addresses(self) -> tuple[str, ...]:
        """This node's addresses through relays."""
        reserved = (reservation.address for reservation in self._reservations.values())
        return (*self.standalone.addresses, *reserved)[:RELAYS_MAX]

    async def run(self) -> None:
        """Keep `is_dialable` and the reservations up to date, until cancelled."""
        while True:
            before = (self.is_dialable, self.addresses)
            await self._refresh()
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
                "others cannot dial this node; its relays: %s",
                ", ".join(names) or "none",
                extra=about("not_dialable", relays=names),
            )

    def _expire_answers(self) -> None:
        now = trio.current_time()
        own_addresses = tuple(self._list_own())
        if now >= self._answers_expire_at or own_addresses != self._own_addresses:
            self._own_addresses = own_addresses
            self._answers_expire_at = now + ANSWERS_SECONDS
            self._answers.clear()
            self._was_dialable = self.was_dialled = False
        elif self.is_dialable:
            self._was_dialable = True
        elif self._was_dialable and now >= self._answered_at + RECHECK_SECONDS:
            self._answers.clear()

    async def _refresh(self) -> None:
        self._expire_answers()
        self._members = members = self._list_members()
        async with trio.open_nursery() as nursery:
            for peer, connection in self._choose_peers_to_ask(members):
                nursery.start_soon(self._request_dial_back, peer, connection)
        # Stale answers give way only to news: an outage alone does not show that this node moved.
        if trio.current_time() < self._answered_at + NEWS_SECONDS:
            self._answers = self._select_current_answers() or self._answers
        if self.is_dialable is False or self._is_dialable_only_nearby():
            await self._maintain_reservations(members)
        elif self.is_dialable:
            self._reservations.clear()

    def _is_dialable_only_nearby(self) -> bool:
        """Whether peers with internet addresses have tried, and only LAN, VPN or IPv6 worked."""
        if not any(peer in self.on_internet for peer in self._answers):
            return False
        callers = [peer for peer, answer in self._answers.items() if answer.is_success]
        return Distance.IPV4 not in map(find_distance, map(self._host.find_address, callers))

    def _select_current_answers(self) -> dict[bytes, _Answer]:
        return {peer: answer for peer, answer in self._answers.items() if not answer.is_stale}

    def _list_direct(self, peers: Iterable[bytes]) -> Iterator[tuple[bytes, Any]]:
        """Each of the peers that has a direct connection, paired with that connection."""
        return ((peer, connection) for peer in peers if (connection := self._host.get_direct(peer)))

    def _choose_peers_to_ask(self, members: Collection[bytes]) -> list[tuple[bytes, Any]]:
        """The peers to ask next for a dial-back. Members are asked even if guests have given enough
        answers.
        """
        answers = self._select_current_answers()

        def choose(peers: Iterable[bytes], count: int) -> list[tuple[bytes, Any]]:
            unasked = self._list_direct(peer for peer in peers if peer not in answers)
            due = ((peer, conn) for peer, conn in unasked if self._dial_back_refusals.is_due(conn))
            return list(islice(due, max(count, 0)))

        answered = sum(peer in members for peer in answers)
        chosen = choose(members, ANSWERS_MAX - answered)
        missing = ANSWERS_MAX - len(answers) - len(chosen)
        if answered < MEMBER_ANSWERS_MIN and missing > 0:
            chosen += choose((peer for peer in self._list_linked() if peer not in members), missing)
        return chosen

    # -- asking whether this node can be dialled -------------------------------------------

    async def _request_dial_back(self, peer: bytes, connection: Any) -> None:
        """Ask the peer to dial this node back, and record the result or the lack of an answer."""
        own_addresses = [
            Multiaddr(address).to_bytes() for address in self._own_addresses[:ASKED_ADDRESSES_MAX]
        ]
        request = Message(type=Message.DIAL)
        request.dial.peer.id = self._host.libp2p.get_id().to_bytes()
        request.dial.peer.addrs.extend(own_addresses)
        stream = None
        try:
            with trio.fail_after(ASK_SECONDS_MAX):
                stream = await self._host.open_stream(connection, ASK_PROTOCOL)
                await send_message(stream, request)
                answer = await receive_message(stream, Message)
            if answer.dialResponse.status in (Message.OK, Message.E_DIAL_ERROR):
                self._record(peer, _Answer(answer.dialResponse.status == Message.OK, connection))
        except Exception as error:  # the peer's release lacks AutoNAT, or the peer left
            logger.debug("no answer about this node: %r", error, extra=about("reach_unknown"))
        finally:
            if stream is not None:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()
        if peer not in self._select_current_answers():
            self._dial_back_refusals.note(connection)

    def _record(self, peer: bytes, answer: _Answer) -> None:
        self._answers[peer] = answer
        self._answered_at = trio.current_time()
        self.was_dialled |= answer.is_success

    async def answer(self, stream: Any) -> None:
        """Serve an account's request for a dial-back: try its addresses, and report the result.

        Each account may have only one request under way.
        """
        peer = read_public_key(stream.muxed_conn.peer_id)
        response = Message(type=Message.DIAL_RESPONSE)
        response.dialResponse.status = Message.E_DIAL_REFUSED
        if (
            peer
            and peer not in self._requests_in_progress
            and not stream.muxed_conn.relay
            and self._admit(peer)
        ):
            self._requests_in_progress.add(peer)
            try:
                with trio.fail_after(ASK_SECONDS_MAX):
                    request = await receive_message(stream, Message)
                    multiaddrs = [Multiaddr(data) for data in request.dial.peer.addrs]
                    addresses = [str(multiaddr) for multiaddr in multiaddrs[:ASKED_ADDRESSES_MAX]]
                    source = stream.get_remote_address()
                    is_reached = await self._dial_back(peer, addresses, source[0] if source else "")
            finally:
                self._requests_in_progress.discard(peer)
            response.dialResponse.status = Message.OK if is_reached else Message.E_DIAL_ERROR
        await send_message(stream, response)
        await stream.close()

    def _admit(self, peer: bytes) -> bool:
        """Whether the peer gets a dial-back now."""
        if peer in self._list_members():
            return True
        if not self._allow(peer):
            return False
        peer_rate = self._limit_by_guest.get(peer) or RateLimit(
            1 / GUEST_PAUSE_SECONDS, GUEST_BURST_MAX
        )
        put_newest(self._limit_by_guest, peer, peer_rate, GUESTS_MAX)
        return peer_rate.take(trio.current_time()) and self._shared_guest_limit.take(
            trio.current_time()
        )

    async def _dial_back(self, peer: bytes, addresses: list[str], source_ip: str) -> bool:
        """Whether the peer answers at one of `addresses`. Only those with `source_ip`,
        which the request came from, and the peer's usual address are tried.
        """
        is_reached = False
        usual = self._host.find_dialled_address(peer) or self._list_members().get(peer)

        async def try_address(address: str, scope: trio.CancelScope) -> None:
            nonlocal is_reached
            with suppress(OSError):  # the host name cannot be resolved
                for resolved in await resolve(address):
                    family_and_ip = resolved.split("/")[1:3]
                    is_source = family_and_ip in (["ip4", source_ip], ["ip6", source_ip])
                    is_allowed = address == usual or is_source
                    if is_allowed and await self._host.is_at(peer, resolved):
                        is_reached = True
                        scope.cancel()

        with trio.move_on_after(DIAL_BACK_SECONDS):
            async with trio.open_nursery() as nursery:
                for address in addresses:
                    if not is_circuit(address):
                        nursery.start_soon(try_address, address, nursery.cancel_scope)
        return is_reached

    # -- reservations at relays ------------------------------------------------------------

    async def _maintain_reservations(self, members: dict[bytes, str]) -> None:
        now = trio.current_time()
        candidates = self._list_relays(members)
        for relay, reservation in tuple(self._reservations.items()):
            if relay not in candidates or reservation.connection.is_closed:
                del self._reservations[relay]
            elif now >= reservation.renew_at:
                await self._reserve(relay, *candidates[relay])
        # Try members first, in random order, so that not all nodes ask the same relays.
        for relay in sorted(candidates, key=lambda peer: (peer not in members, random.random())):
            if len(self._reservations) >= RELAYS_MAX:
                break
            connection, address = candidates[relay]
            if relay not in self._reservations and self._relay_refusals.is_due(connection):
                await self._reserve(relay, connection, address)

    def _list_relays(self, members: dict[bytes, str]) -> dict[bytes, tuple[Any, str]]:
        """The directly connected peers, which could relay, each with its connection and address.

        The address at which this node actually dialled a peer is preferred to the peer's first
        listed address, which may be outdated.
        """
        return {
            peer: (connection, address)
            for peer, connection in self._list_direct({*members, *self._list_linked()})
            if (address := self._host.find_dialled_address(peer) or members.get(peer))
            and not is_circuit(address)
        }

    async def _reserve(self, relay: bytes, connection: Any, address: str) -> None:
        try:
            seconds = await reserve(self._host, connection)
        except DialError as error:
            logger.debug("no place at a relay: %s", error, extra=about("no_relay"))
            self._relay_refusals.note(connection)
            self._reservations.pop(relay, None)
            return
        circuit = write_circuit(relay, address)
        self._reservations[relay] = _Reservation(connection, circuit, trio.current_time() + seconds)

    async def accept(self, stream: Any) -> None:
        """Serve a connection that a relay forwards, if this node has a reservation there."""
        relay = read_public_key(stream.muxed_conn.peer_id)
        if relay in self._reservations or relay in self.standalone.wanted:
            await accept(self._host, stream)
        else:
            await stream.reset()
