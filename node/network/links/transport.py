"""Links to peers: framed streams over libp2p, and gossip beside them.

To each peer there is one outgoing stream that we open and one incoming that the peer opens. A
frame is handed over at most once and in order per direction; a stream that breaks loses what was
under way, and `LinkInfo.drops` counts what we know was lost. Peers named by `set_peers` are kept
connected; a peer that connects by itself and passes `allow` gets a link over that connection.
"""

import logging
from collections.abc import Awaitable, Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import trio
from libp2p.stream_muxer.exceptions import MuxedStreamEOF, MuxedStreamError

from identity.keys import PrivateKey, check_public_key, compute_peer_id
from node.home.distance import find_internet_hosts
from node.logger.lines import about
from node.network.links import libp2p_shims
from node.network.links.backlog import LONG_BYTES
from node.network.links.bans import FAULT, KEPT_OUT_SECONDS, VIOLATION, Bans
from node.network.links.circuit import HOP_PROTOCOL, STOP_PROTOCOL, is_circuit
from node.network.links.copies import CopyDetector
from node.network.links.faults import Faults
from node.network.links.features import Features
from node.network.links.framing import (
    FRAME_BYTES_MAX,
    FrameSplitter,
    FrameViolation,
    count_wire_bytes,
    cut_frames,
)
from node.network.links.gossip import Gossip, GossipMessage
from node.network.links.host import Libp2pHost, ListenError
from node.network.links.ipv6 import serve_ipv6
from node.network.links.link import RESET_SECONDS_MAX, LinkInfo, PeerLink
from node.network.links.observed import ExternalAddressFinder
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.punch import PUNCH_PROTOCOL, Puncher
from node.network.links.reach import ASK_PROTOCOL, Reachability
from node.network.links.relay import Relay, RelayLimits
from node.network.links.relayed import dial
from node.network.links.rendezvous import Rendezvous
from node.network.links.side_streams import OnFrame, SideStreams
from node.network.links.turns import PeerTurns, fits
from node.network.links.yamux import BYTE_SECONDS, shield_for
from protocols.network import copies

__all__ = [
    "FRAME_BYTES_MAX",
    "GossipMessage",
    "Inbound",
    "LinkInfo",
    "ListenError",
    "PeerAddress",
    "Transport",
    "TransportError",
]

logger = logging.getLogger("econode.links")

PEERS_MAX = 256  # configured peers
ADDRESSES_PER_PEER_MAX = 8
READ_BYTES = 64 * 1024
INBOUND_FRAMES_MAX = 1024
INBOUND_BYTES_MAX = 32 * 1024 * 1024
OTHERS_BYTES_MAX = 32 * 1024 * 1024  # queued for all non-members together
FRAME_SECONDS_MAX = 30.0  # between two reads of one unfinished frame


OnLink = Callable[[bytes, bool], None]


class TransportError(RuntimeError):
    """The transport cannot continue; the message says why."""


@dataclass(frozen=True, slots=True)
class PeerAddress:
    """Where to find a peer: its 32-byte key and a multiaddr like /ip4/10.0.0.1/tcp/4001."""

    public_key: bytes
    multiaddr: str


@dataclass(frozen=True, slots=True)
class Inbound:
    """A frame and the key of the peer that sent it, proven by the Noise handshake."""

    peer: bytes
    frame: bytes


class Transport:
    """All links of a node; `run` in a nursery, the rest from the same trio thread.

    Args:
        seed: the 32-byte Ed25519 seed.
        listen: multiaddrs to listen on, e.g. /ip4/127.0.0.1/tcp/0.
        network_id: part of the protocol's name; peers of other networks do not link.
        allow: which keys may send frames; asked at each new stream.
        is_member: whose frames come first, and who are never evicted, beside the peers named by
            `set_peers`.
        frame_bytes_max: the longest frame of peers that are no members.
        relay_limits: how far this node relays for allowed peers; not at all without.
        list_own: where others dial this node, if not at the addresses listened on.
        is_bonded: which accounts displace others when this node has no room for all.
    """

    _admits_strangers = False
    _has_new_frames = False
    reach: Reachability
    adds_ipv6 = False
    """Whether listening on all IPv4 addresses includes IPv6. Set it before `run`."""
    ipv6_addresses: Sequence[str] = ()
    """The addresses listened on because of `adds_ipv6`."""
    awaited: frozenset[bytes] = frozenset()
    """Peers from `set_peers` that are redialled often, however long they are unreachable."""
    compressed: Container[str] = ()
    """The features whose side streams offer and accept compression. Set it before `open_side`."""
    witnesses: Container[bytes] = ()
    """Peers without a known account that have shown a ledger history of this network. They may send
    any frame.
    """

    def __init__(
        self,
        seed: bytes,
        listen: list[str],
        *,
        network_id: bytes,
        allow: Callable[[bytes], bool] = lambda _key: True,
        is_member: Callable[[bytes], bool] = lambda _key: False,
        inbound_frames_max: int = INBOUND_FRAMES_MAX,
        frame_bytes_max: int = FRAME_BYTES_MAX,
        relay_limits: RelayLimits | None = None,
        list_own: Callable[[], Iterable[str]] | None = None,
        is_bonded: Callable[[bytes], bool] = lambda _key: False,
    ) -> None:
        self._seed = seed
        self._listen = list(listen)
        self._frame_bytes_max = frame_bytes_max
        self._allow = allow
        self._is_member_key = is_member
        self.public_key = PrivateKey(seed).public
        self.protocol = f"/econode/1/{network_id.hex()[:16]}/frames"
        self._links: dict[bytes, PeerLink] = {}
        self._unflushed: dict[bytes, PeerLink] | None = None
        self._readers: dict[bytes, trio.CancelScope] = {}
        self._non_member_bytes = 0  # upper estimate of the bytes queued for non-members
        self._bans = Bans()
        self.faults = Faults()
        self._host = Libp2pHost(
            seed,
            is_reserved=lambda peer: self.is_member(peer) or peer in self.reach.standalone.wanted,
            on_inbound=self._on_connected,
            is_kept_out=self._is_banned,
            is_account=allow,
            on_violation=lambda peer, reason: self.faults.note(peer, reason, VIOLATION),
            is_bonded=is_bonded,
            network_id=network_id,
        )
        self.sharing = self._host.swarm.sharing  # the time budget of non-members
        self.inbound: PeerTurns[Inbound] = PeerTurns(
            self.is_member, inbound_frames_max, INBOUND_BYTES_MAX, sharing=self.sharing
        )
        list_own = list_own or self._host.list_addresses
        self.reach = Reachability(
            self._host, self._list_members, list_own, self.list_connected, allow
        )
        self._relay = relay_limits and Relay(
            self._host,
            relay_limits,
            is_member=self._is_configured,
            allow=allow,
            is_dialable=lambda: self.reach.was_dialled,
        )
        self.features = Features(self._host, self.protocol.removesuffix("/frames"))
        self._gossip = Gossip(self._host, self.public_key, self.faults, allow)
        self.gossip = self._gossip.messages
        self._nursery: trio.Nursery | None = None
        self.on_link: OnLink = lambda _peer, _is_up: None
        self.on_refused: Callable[[bytes], None] = lambda _peer: None
        """The callbacks of each `PeerLink`, called with its peer; they must not block."""
        self.on_frames: Callable[[], None] = self.inbound.wake
        """Called by the reading task, to wake the consumer of frames that it put into `inbound`."""
        self.guests: frozenset[bytes] = frozenset()
        """Peers from `set_peers` that are dialled, but get no more rights than any account."""
        self.violations = 0  # streams ended for breaking the framing
        self.faults.on_fault = self._on_fault

    @cached_property
    def copies(self) -> CopyDetector:
        """The check for other processes that run with this node's key."""
        protocol = self.protocol.removesuffix("frames") + copies.FEATURE
        check = copies.CopyCheck(PrivateKey(self._seed), protocol.encode())
        return CopyDetector(self._host, protocol, check, self._allow)

    @cached_property
    def _puncher(self) -> Puncher:
        return Puncher(self._host, self.public_key, self.list_connected)

    @cached_property
    def rendezvous(self) -> Rendezvous:
        return Rendezvous(self._host, self.public_key, self._list_dialled)

    @cached_property
    def address_finder(self) -> ExternalAddressFinder:
        return ExternalAddressFinder(
            self._host, lambda: [*self.reach.standalone.wanted, *self._links], self.is_member
        )

    # -- what the node calls ---------------------------------------------------------------

    async def run(self, *, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        """Listen and keep the links until cancelled.

        Raises ListenError when an address cannot be had and TransportError when libp2p fails as a
        whole. Cancelling closes listeners and connections within about two seconds.
        """
        try:
            await self._run(task_status)
        except BaseExceptionGroup as group:
            failures, _ = group.split(_is_failure)
            if failures is None:
                raise
            raise _unwrap_failure(failures) from group

    async def _run(self, task_status: Any) -> None:
        async with trio.open_nursery() as nursery:
            try:
                # `nursery.start` would wait for the shielded task for ever if it were cancelled.
                nursery.start_soon(self._host.run, (self._gossip.router, self._gossip.pubsub))
                await self._host.has_started.wait()
                self._host.serve(self.protocol, self._serve)
                self._host.serve(ASK_PROTOCOL, self.reach.answer)
                self._host.serve(STOP_PROTOCOL, self.reach.accept)
                self._host.serve(PUNCH_PROTOCOL, self._puncher.answer)
                self.serve_protocol(self.copies.protocol, self.copies.answer)
                if self._relay:
                    self._host.serve(HOP_PROTOCOL, self._relay.serve)
                await self._host.listen(self._listen)
                async with trio.open_nursery() as links:
                    if self.adds_ipv6:
                        self.ipv6_addresses = await links.start(serve_ipv6, self._host)
                    links.start_soon(self._gossip.run)
                    links.start_soon(self.reach.standalone.run)
                    links.start_soon(self.rendezvous.run)
                    links.start_soon(self.reach.run)
                    links.start_soon(self._puncher.run)
                    links.start_soon(self.copies.run)
                    self._nursery = links
                    for link in tuple(self._links.values()):
                        self._start(link)
                    await trio.lowlevel.checkpoint()
                    task_status.started()
                    await trio.sleep_forever()
            finally:
                self._nursery = None
                await self._host.close()

    def listen_addresses(self) -> list[str]:
        """The addresses listened on, with real ports."""
        return self._host.list_addresses()

    def set_peers(self, addresses: Iterable[PeerAddress]) -> None:
        """Keep links to exactly these peers (a peer may have several addresses)."""
        wanted: dict[bytes, list[str]] = {}
        for entry in addresses:
            check_public_key(entry.public_key)
            if entry.public_key != self.public_key:
                wanted.setdefault(entry.public_key, []).append(entry.multiaddr)
        if len(wanted) > PEERS_MAX or any(
            len(multiaddrs) > ADDRESSES_PER_PEER_MAX for multiaddrs in wanted.values()
        ):
            raise ValueError(f"at most {PEERS_MAX} peers of {ADDRESSES_PER_PEER_MAX} addresses")
        for peer, link in self._links.items():
            if peer not in wanted and link.addresses:
                link.addresses = ()
                link.interrupt()
        for peer, multiaddrs in wanted.items():
            multiaddrs.sort(key=is_circuit)
            if peer not in self._links:
                self._links[peer] = self._make_link(peer)
            link = self._links[peer]
            if link.addresses != tuple(multiaddrs):
                link.set_addresses(tuple(multiaddrs))
            self._start(link)
        self.reach.on_internet = {
            peer for peer, multiaddrs in wanted.items() if find_internet_hosts(multiaddrs)
        }

    async def connect(self, peer: bytes, address: str) -> None:
        """Dial an allowed peer once, unless it is connected directly. Its link lasts as long as a
        connection does. Raises DialError."""
        if self._host.get_direct(peer) is None:
            await dial(self._host, peer, address)
        self._on_connected(peer)

    def needs_dialling(self, peer: bytes) -> bool:
        """Whether a direct link to the peer requires a call of `connect`.

        That is so if this node has no addresses at which it redials the peer by itself, and the
        peer has no link, or only one through a relay.
        """
        link = self._links.get(peer)
        return link is None or not (link.addresses or self._host.get_direct(peer))

    def list_connected(self) -> dict[bytes, Any]:
        """The peers whose link is up, each with the link's connection."""
        return {
            peer: link.connection
            for peer, link in self._links.items()
            if link.connection is not None
        }

    def list_connections(self, peer: bytes) -> list[Any]:
        """All connections to a peer. There are two if both sides dialled at once."""
        return list(self._host.swarm.connections.get(make_peer_id(peer), ()))

    def estimate_speed(self, peer: bytes) -> int:
        """The bytes a second at which bulk data has lately gone to a peer; 0 if unknown."""
        connection = self._host.get_connection(peer)
        if connection is None:
            return 0
        return int(connection.muxed_conn.speed.estimate_data_rate())

    def find_dialled_address(self, peer: bytes) -> str:
        """The address at which this node dialled an open connection to a peer; empty if none."""
        return self._host.find_dialled_address(peer)

    def admit_strangers(self, is_admitted: bool) -> None:
        """Set whether peers that `allow` refuses get links, too.

        A node that has lost part of the ledger needs this, since it does not know every account.
        Switching it off disconnects those peers.
        """
        if is_admitted == self._admits_strangers:
            return
        strangers = [peer for peer in {*self._links, *self._readers} if self.is_stranger(peer)]
        self._admits_strangers = is_admitted
        for peer in strangers:
            if peer in self._readers:
                self._readers[peer].cancel()
            self._host.disconnect(peer)

    def is_stranger(self, peer: bytes) -> bool:
        """Whether the peer may send frames only because of `admit_strangers`."""
        return self._admits_strangers and not self._allow(peer) and peer not in self.witnesses

    def _may_link(self, peer: bytes) -> bool:
        return self._admits_strangers or self._allow(peer)

    def serve_protocol(
        self, protocol: str, answer: Callable[[bytes, Any], Awaitable[None]]
    ) -> None:
        """Call `answer` with the key and the stream of each allowed peer that opens `protocol`."""

        async def serve(stream: Any) -> None:
            peer = read_public_key(stream.muxed_conn.peer_id)
            try:
                if peer is not None and self._allow(peer):
                    await answer(peer, stream)
            finally:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()

        self._host.serve(protocol, serve)

    def send(self, peer: bytes, frame: bytes) -> bool:
        """Queue `frame` for `peer`; False if it is unknown, or full (a counted drop)."""
        link = self._links.get(peer)
        if link is None:
            return False
        if not self.is_member(peer):
            self.inbound.charge(peer, len(frame) * BYTE_SECONDS)
            if not self._reserve_bytes(link, len(frame)):
                link.drops += 1
                return False
        if self._unflushed is not None:
            self._unflushed[peer] = link
        return link.send(frame, until_flush=self._unflushed is not None)

    def open_side(
        self,
        feature: str,
        bytes_max: int,
        on_frame: OnFrame,
        on_unreachable: Callable[[bytes], None],
    ) -> SideStreams:
        """Create separate streams for a feature's frames of up to `bytes_max` bytes."""
        protocol = self.protocol.removesuffix("frames") + feature
        return SideStreams(
            self._host,
            protocol,
            self._allow,
            self.faults,
            bytes_max,
            on_frame,
            on_unreachable,
            compresses=feature in self.compressed,
        )

    def repeat(self, peer: bytes, frame: bytes) -> bool:
        """`send` for a retransmission.

        A long frame is skipped while earlier ones are in transit.
        """
        link = self._links.get(peer)
        is_backlogged = link is not None and len(frame) >= LONG_BYTES and not link.has_room()
        return not is_backlogged and self.send(peer, frame)

    @contextmanager
    def at_once(self) -> Iterator[None]:
        """Batch the block's sends, and write them at its end without waking another task.

        Bytes that a socket does not take are left to its link's task. The block must not wait.
        """
        links: dict[bytes, PeerLink] = {}
        self._unflushed = links
        try:
            yield
        finally:
            self._unflushed = None
            for link in links.values():
                link.flush()

    def _reserve_bytes(self, link: PeerLink, size: int) -> bool:
        """Reserve `size` bytes of the queue space that all non-members share; False if it is full.

        The queues are summed up only when the running estimate leaves no room. Otherwise sending a
        frame to each peer would take quadratic time.
        """
        if not fits(size, link.queue.bytes, OTHERS_BYTES_MAX - self._non_member_bytes):
            busy = (other for other in self._links.values() if other.queue.bytes)
            self._non_member_bytes = sum(
                other.queue.bytes for other in busy if not self.is_member(other.peer)
            )
            if not fits(size, link.queue.bytes, OTHERS_BYTES_MAX - self._non_member_bytes):
                return False
        self._non_member_bytes += size
        return True

    def links(self) -> list[LinkInfo]:
        """The state of each link, and of each banned peer that has a link or an account."""
        infos = {link.peer: link.describe() for link in self._links.values()}
        for peer, end in self._bans.list_out().items():
            if isinstance(peer, bytes) and (peer in infos or self._allow(peer)):
                info = infos.get(peer) or PeerLink(peer).describe()
                infos[peer] = replace(info, last_error=f"kept out until {end}: too many faults")
        return list(infos.values())

    def publish(self, topic: str, data: bytes) -> None:
        """Gossip `data` to the topic's subscribers; over the rate limit it is dropped and
        counted.
        """
        self._gossip.publish(topic, data)

    async def subscribe(
        self, topic: str, validate: Callable[[bytes, bytes], bool] | None = None
    ) -> None:
        """Receive `topic` on `gossip`; `validate(source, data)` may refuse messages."""
        await self._gossip.subscribe(topic, validate)

    def gossip_drops(self) -> dict[str, int]:
        """Messages lost on our side, by reason."""
        return {
            "publish_limit": self._gossip.publish_drops,
            "delivery_queue": self._gossip.delivery_drops,
            "forwarder_limit": self._gossip.pubsub.forward_drops,
            "outbound_queue": libp2p_shims.gossip_outbound_drops,
            "violations": self._gossip.pubsub.violations,
        }

    # -- keeping links ---------------------------------------------------------------------

    def _is_configured(self, peer: bytes) -> bool:
        link = self._links.get(peer)
        return link is not None and bool(link.addresses) and peer not in self.guests

    def is_member(self, peer: bytes) -> bool:
        """Whether this node depends on the peer: a member, or a dialled peer that is no guest."""
        return self._is_configured(peer) or self._is_member_key(peer)

    def _list_members(self) -> dict[bytes, str]:
        """The peers named by `set_peers`, and where each is dialled first."""
        return {
            peer: link.addresses[0]
            for peer, link in self._links.items()
            if self._is_configured(peer)
        }

    def _list_dialled(self) -> dict[bytes, tuple[str, ...]]:
        """The addresses given to `set_peers`, with the members' first."""
        dialled = [link for link in self._links.values() if link.addresses]
        dialled.sort(key=lambda link: link.peer in self.guests)
        return {link.peer: link.addresses for link in dialled}

    def _on_connected(self, peer: bytes) -> None:
        """Start a link to a peer that connected to us, or make its existing link retry at once."""
        link = self._links.get(peer)
        if link is None and self._nursery is not None and self._may_link(peer):
            link = self._links[peer] = self._make_link(peer)
            self._start(link)
        if link is not None:
            link.poke()

    # -- keeping peers out -----------------------------------------------------------------

    def _on_fault(self, peer: bytes, points: int) -> None:
        """Add a fault's points to the ban scores of a peer and of its IP address.

        A member is scored only for violations, the faults that no release of Econode causes, so
        that members on different releases never ban each other. An address is scored, and banned,
        only for peers without an account, because honest accounts may share the address.
        """
        if self.is_member(peer) and points < VIOLATION:
            return
        address = self._host.find_address(peer)
        if address and not self._allow(peer):
            self._add_ban_points(address, points)
        if self._add_ban_points(peer, points):
            self._host.disconnect(peer)

    def _add_ban_points(self, offender: bytes | str, points: int) -> bool:
        if not self._bans.add(offender, points):
            return False
        name = offender if isinstance(offender, str) else compute_peer_id(offender)
        logger.warning(
            "peer %s is banned for %.0f s: it sent too many invalid messages",
            name,
            KEPT_OUT_SECONDS,
            extra=about("kept_out", peer=name, seconds=KEPT_OUT_SECONDS),
        )
        return True

    def _is_banned(self, peer: bytes, address: str) -> bool:
        if self._bans.is_out(peer):
            return True
        return self._bans.is_out(address) and not (self.is_member(peer) or self._allow(peer))

    def _make_link(self, peer: bytes) -> PeerLink:
        return PeerLink(
            peer,
            lambda is_up: self.on_link(peer, is_up),
            lambda: self.on_refused(peer),
            is_patient=lambda: not self._is_member_key(self.public_key),
            is_awaited=lambda: peer in self.awaited,
        )

    def _start(self, link: PeerLink) -> None:
        if self._nursery is not None and not link.is_running:
            link.is_running = True
            self._nursery.start_soon(self._run_link, link)

    async def _run_link(self, link: PeerLink) -> None:
        try:
            await link.keep(self._host, self.protocol, self._may_link)
        finally:
            link.is_running = False
            if self._links.get(link.peer) is link and not link.addresses:
                del self._links[link.peer]

    # -- serving peers ---------------------------------------------------------------------

    async def _serve(self, net_stream: Any) -> None:
        peer = read_public_key(net_stream.muxed_conn.peer_id)
        if peer is None or not self._may_link(peer):
            await net_stream.reset()
            return
        self._on_connected(peer)  # the peer may not have been allowed when it connected
        scope = trio.CancelScope()
        try:
            older = self._readers.get(peer)
            if older is not None:
                older.cancel()
            with scope:
                self._readers[peer] = scope
                await self._read(peer, net_stream.muxed_stream, scope)
        finally:
            if self._readers.get(peer) is scope:
                del self._readers[peer]
            with shield_for(RESET_SECONDS_MAX):
                await net_stream.reset()

    async def _read(self, peer: bytes, stream: Any, scope: trio.CancelScope) -> None:
        size_max = FRAME_BYTES_MAX if self.is_member(peer) else self._frame_bytes_max
        splitter = FrameSplitter(size_max)
        stream.conn.on_read = self._notify_new_frames

        def consume(data: bytes) -> int:
            return 0 if scope.cancel_called else self._deliver_nowait(peer, data, size_max)

        try:
            while True:
                # Only a partly received frame has a deadline. An idle stream may stay silent, since
                # pings detect dead peers.
                if splitter.is_partial:
                    with trio.fail_after(FRAME_SECONDS_MAX):
                        chunk = await stream.read(READ_BYTES)
                else:
                    chunk = await stream.read(READ_BYTES, consume)
                for frame in splitter.feed(chunk):
                    await self._deliver(peer, frame)
        except MuxedStreamEOF:
            pass
        except MuxedStreamError as error:
            logger.debug(
                "stream of %s ended: %s",
                compute_peer_id(peer),
                error,
                extra=about("stream_ended", peer=compute_peer_id(peer)),
            )
        except (FrameViolation, trio.TooSlowError) as error:
            self.violations += 1
            reason = str(error) or f"half a frame for {FRAME_SECONDS_MAX:.0f} s"
            points = VIOLATION if isinstance(error, FrameViolation) else FAULT
            self.faults.note(peer, f"stream closed: {reason}", points)
            if peer in self._links:
                self._links[peer].last_error = reason

    def _deliver_nowait(self, peer: bytes, data: bytes, size_max: int) -> int:
        """Deliver the complete frames at the start of `data` that fit; returns the bytes used."""
        try:
            frames, _ = cut_frames(data, size_max)
        except FrameViolation:
            return 0  # `_read` meets the same violation, and ends the stream
        consumed = 0
        is_member = self.is_member(peer)
        for frame in frames:
            item = Inbound(peer, frame)
            took_fast_path = is_member and self.inbound.put_first(item, len(frame))
            if not took_fast_path:
                if not self.inbound.put_quietly(peer, item, len(frame)):
                    break
                self.inbound.charge(peer, len(frame) * BYTE_SECONDS)
            self._has_new_frames = True
            self._count(peer, frame)
            consumed += count_wire_bytes(frame)
        return consumed

    def _notify_new_frames(self) -> None:
        if self._has_new_frames:
            self._has_new_frames = False
            self.on_frames()

    async def _deliver(self, peer: bytes, frame: bytes) -> None:
        await self.inbound.put_wait(peer, Inbound(peer, frame), len(frame))
        self.inbound.charge(peer, len(frame) * BYTE_SECONDS)
        self._count(peer, frame)

    def _count(self, peer: bytes, frame: bytes) -> None:
        link = self._links.get(peer)
        if link is not None:
            link.frames_in += 1
            link.bytes_in += len(frame)


def _is_failure(error: BaseException) -> bool:
    return not isinstance(error, trio.Cancelled | BaseExceptionGroup)


def _unwrap_failure(failures: BaseException) -> BaseException:
    """Return the first error in nested exception groups, wrapped in TransportError if
    unexpected.
    """
    while isinstance(failures, BaseExceptionGroup):
        failures = failures.exceptions[0]
    if isinstance(failures, ListenError | KeyboardInterrupt | SystemExit):
        return failures
    return TransportError(f"the transport failed: {type(failures).__name__}: {failures}")
