"""Gossip by GossipSub v1.1: best effort, signed by the publisher, and rate-limited.

Outgoing messages are limited by `PUBLISH_PER_SECOND_MAX`, incoming ones for each forwarding peer by
`FORWARDED_PER_SECOND_MAX`. Messages over a limit are dropped and counted. Receivers repair losses
themselves (anti-entropy over streams). v1.2 is not used because it sends an IDONTWANT for each
small message.

Protocol: the libp2p GossipSub v1.1 specification.
"""

import logging
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import libp2p.pubsub.gossipsub as gossipsub
import trio
from google.protobuf.message import DecodeError
from libp2p.exceptions import BaseLibp2pError
from libp2p.peer.id import ID
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.pubsub import Pubsub
from libp2p.pubsub.rpc_queue import RpcQueue
from libp2p.pubsub.validators import signature_validator
from libp2p.utils.varint import read_varint_prefixed_bytes_limited

from node.logger.lines import about
from node.network.links.bans import VIOLATION
from node.network.links.faults import Faults
from node.network.links.gossip_control import clean
from node.network.links.host import Libp2pHost
from node.network.links.peer_ids import read_public_key
from node.network.links.rate import RateLimit
from node.network.links.yamux import shield_for

logger = logging.getLogger("econode.gossip")

GOSSIP_BYTES_MAX = 64 * 1024  # data of one message
ENVELOPE_BYTES_MAX = 1024  # the rest of a message: topic, source, number and signature
RPC_BYTES_MAX = 512 * 1024
RPC_ENTRIES_MAX = 512  # messages, subscriptions and control entries of one RPC
_IDS_PER_ENTRY = 16  # message ids that count as one entry
PUBLISH_PER_SECOND_MAX = 20.0
PUBLISH_BURST_MAX = 40
PUBLISH_QUEUE_MAX = 64
FORWARDED_PER_SECOND_MAX = 500.0
FORWARDED_BURST_MAX = 1000
SUBSCRIBED_PER_SECOND_MAX = 0.1  # subscriptions by one peer, after its first TOPICS_MAX
REPEATS_PER_SECOND_MAX = 2  # answers to a peer that asks for messages again
GOSSIP_QUEUE_MAX = 1024
TOPICS_MAX = 64
TOPIC_CHARS_MAX = 128
HEARTBEAT_SECONDS = 1
MESH_DEGREE = 6
MESH_DEGREE_LOW = 4
MESH_DEGREE_HIGH = 12
SEEN_SECONDS = 120
HOUSEKEEPING_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class GossipMessage:
    """One message of another peer; `source` is the public key that signed it."""

    topic: str
    data: bytes
    source: bytes


class GuardedGossipSub(gossipsub.GossipSub):
    """libp2p's GossipSub router with two fixes: a heartbeat that fails is logged and restarted, and
    all state about a peer is dropped when the peer leaves.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.max_iwant_requests_per_second = REPEATS_PER_SECOND_MAX

    def remove_peer(self, peer_id: ID) -> None:
        super().remove_peer(peer_id)
        for peers in self.back_off.values():
            peers.pop(peer_id, None)

    def _check_equivocation(self, msg: Any) -> bool:
        """Skip libp2p's check for two messages with one sequence number. For that check it would
        keep 1,000 whole packets, up to 500 MiB.

        A repeated sequence number is dropped as seen anyway, and a publisher can always use a new
        one.
        """
        return True

    async def heartbeat(self) -> None:
        while True:
            try:
                await super().heartbeat()
            except Exception:  # peers' input can break it, and must not end the node
                logger.warning(
                    "the gossip heartbeat failed and starts again",
                    exc_info=True,
                    extra=about("gossip_heartbeat_failed"),
                )
                await trio.sleep(HEARTBEAT_SECONDS)


class _Limits:
    """One peer's rate limits."""

    def __init__(self) -> None:
        self.messages = RateLimit(FORWARDED_PER_SECOND_MAX, FORWARDED_BURST_MAX)
        self.subscriptions = RateLimit(SUBSCRIBED_PER_SECOND_MAX, TOPICS_MAX)


class _Queues(dict[ID, RpcQueue]):
    """The outgoing queue of each peer; closes a queue that is replaced.

    libp2p greets a peer twice if two connections come at once, and forgets the first queue. Unless
    that is closed, its task keeps the connection for ever.
    """

    def __setitem__(self, peer_id: ID, queue: RpcQueue) -> None:
        if peer_id in self:
            self[peer_id].close()
        super().__setitem__(peer_id, queue)


class GuardedPubsub(Pubsub):
    """Pubsub that bounds its reads from each peer. Bad input at worst ends that peer's stream."""

    router: GuardedGossipSub

    def __init__(
        self, *args: Any, faults: Faults, allow: Callable[[bytes], bool], **options: Any
    ) -> None:
        super().__init__(*args, **options)
        self._allow = allow
        self._faults = faults
        self.peer_queues = _Queues()
        # libp2p starts its sequence numbers at int(time.time()). A node that published more than
        # one message a second would repeat numbers after a restart, and for SEEN_SECONDS peers
        # would drop its new messages as duplicates.
        self.counter = time.time_ns()
        self.violations = 0
        self.forward_drops = 0
        self._limits: defaultdict[ID, _Limits] = defaultdict(_Limits)

    async def write_msg(self, stream: Any, rpc_msg: Any) -> bool:
        """Send messages only to accounts. A stranger keeps its subscriptions, since it may be a
        newcomer whose account this node has yet to see."""
        if rpc_msg.publish:
            key = read_public_key(stream.muxed_conn.peer_id)
            if key is None or not self._allow(key):
                return True
        return await super().write_msg(stream, rpc_msg)

    async def _handle_new_peer(self, peer_id: ID) -> None:
        """Greet a peer, and repeat that if this node has subscribed to a topic meanwhile."""
        topics = set(self.topic_ids)
        await super()._handle_new_peer(peer_id)
        if topics != set(self.topic_ids) and peer_id in self.peer_queues:
            self.peer_queues[peer_id].push(self.get_hello_packet())

    async def handle_dead_peer_queue(self) -> None:
        """Greet a peer again if the connection that carried this node's gossip to it has closed.

        libp2p ignores a closed connection while another is open. So a peer that reconnects before
        its old connection is seen to end would never learn this node's topics.
        """
        async with self.dead_peer_receive_channel:
            self.event_handle_dead_peer_queue_started.set()
            async for peer_id in self.dead_peer_receive_channel:
                stream = self.peers.get(peer_id)
                connections = self.host.get_network().get_connections(peer_id)
                open_muxers = (conn.muxed_conn for conn in connections)
                if stream is None or stream.muxed_conn not in open_muxers:
                    self._handle_dead_peer(peer_id)

    def _forget_all_subscriptions(self, peer_id: ID) -> None:
        # A peer that is still connected will not announce its topics again.
        if not self._peer_is_connected(peer_id):
            super()._forget_all_subscriptions(peer_id)

    async def continuously_read_stream(self, stream: Any) -> None:
        peer_id = stream.muxed_conn.peer_id
        try:
            while self.manager.is_running:
                raw = await read_varint_prefixed_bytes_limited(stream, self.max_inbound_rpc_size)
                rpc = rpc_pb2.RPC()
                rpc.ParseFromString(raw)
                if _count_entries(rpc) > RPC_ENTRIES_MAX:
                    self._record_violation(
                        peer_id, f"gossip stream closed: over {RPC_ENTRIES_MAX} entries"
                    )
                    return
                await self._accept_rpc(peer_id, rpc)
        except DecodeError as error:
            self._record_violation(peer_id, f"gossip stream closed: {error}", VIOLATION)
        except BaseLibp2pError as error:
            logger.debug(
                "gossip stream of %s ended: %r", peer_id, error, extra=about("gossip_stream_ended")
            )
        finally:
            with shield_for(1):
                await stream.reset()

    async def _accept_rpc(self, peer_id: ID, rpc: Any) -> None:
        limits = self._limits[peer_id]
        for subscription in rpc.subscriptions:
            if len(subscription.topicid) > TOPIC_CHARS_MAX:
                continue
            # Subscriptions are rate-limited: each makes us send the topic's recent messages.
            if not subscription.subscribe or limits.subscriptions.take(trio.current_time()):
                self.handle_subscription(peer_id, subscription)
        for message in rpc.publish:
            if self._is_subscribed_to_msg(message):
                await self._accept_message(peer_id, message, limits.messages)
        if rpc.HasField("control"):
            seen = self.seen_messages.cache
            stored = self.router.mcache.msgs
            control = clean(rpc.control, self.topic_ids, seen, stored)
            await self.router.handle_rpc(rpc_pb2.RPC(control=control), peer_id)

    async def _accept_message(self, peer_id: ID, message: Any, limit: RateLimit) -> None:
        if not limit.take(trio.current_time()):
            self.forward_drops += 1
            return
        size = len(message.data)
        is_small = size <= GOSSIP_BYTES_MAX and message.ByteSize() - size <= ENVELOPE_BYTES_MAX
        if len(message.topicIDs) != 1 or not is_small:
            self._record_violation(peer_id, "a gossip message without its one topic, or too large")
            return
        if self._is_msg_seen(message) or not self._passes_validators(peer_id, message):
            return
        try:
            if not signature_validator(message):
                self._record_violation(
                    peer_id, "a gossip message with a forged signature", VIOLATION
                )
                return
            await self.push_msg(peer_id, message)
        # libp2p decodes untrusted keys and ids here. Any error costs only this one message.
        except Exception as error:
            self._record_violation(peer_id, f"gossip message: {error!r}")

    def _passes_validators(self, peer_id: ID, message: Any) -> bool:
        """Run the topic's validators. They come before the signature check, which costs more."""
        validators = self.get_msg_validators(message)
        return all(entry.validator(peer_id, message) for entry in validators)

    def _record_violation(self, peer_id: ID, reason: str, points: int = 0) -> None:
        """Count a violation against the peer. `points` adds to the peer's ban score, and is 0 for
        messages that an honest peer may merely have forwarded.
        """
        self.violations += 1
        key = read_public_key(peer_id)
        if key is not None:
            self._faults.note(key, reason, points)

    def forget_gone_peers(self) -> None:
        """Drop all state about disconnected peers. libp2p itself forgets only the peers that had
        accepted this node's gossip stream.
        """
        for peer_id in {*self._limits, *self.peers} - self.host.get_network().connections.keys():
            self._limits.pop(peer_id, None)
            self._handle_dead_peer(peer_id)
            self.router.remove_peer(peer_id)


def _count_entries(rpc: Any) -> int:
    control = rpc.control
    lists_with_ids = (control.ihave, control.iwant)
    lists = (rpc.publish, rpc.subscriptions, control.graft, control.prune, *lists_with_ids)
    count = sum(map(len, lists))
    if count <= RPC_ENTRIES_MAX:  # count message ids only if the entries are few
        id_count = sum(len(entry.messageIDs) for entries in lists_with_ids for entry in entries)
        count += id_count // _IDS_PER_ENTRY
    return count


class Gossip:
    """The node's gossip. `publish` never waits, and `messages` is the channel of received ones.

    `subscribe` takes a function `validate(source, data)`, which decides whether a message is
    delivered and forwarded. If it raises, the message is refused. Only the peers that `allow`
    accepts are sent any.
    """

    def __init__(
        self, host: Libp2pHost, own_key: bytes, faults: Faults, allow: Callable[[bytes], bool]
    ) -> None:
        self._own_key = own_key
        self.router = GuardedGossipSub(
            [gossipsub.PROTOCOL_ID_V11],
            degree=MESH_DEGREE,
            degree_low=MESH_DEGREE_LOW,
            degree_high=MESH_DEGREE_HIGH,
            heartbeat_interval=HEARTBEAT_SECONDS,
            adaptive_gossip_enabled=False,
            # it silently drops all beyond 10 messages a second, ours too
            spam_protection_enabled=False,
            eclipse_protection_enabled=False,  # it requires three IP addresses in each mesh
        )
        self.pubsub = GuardedPubsub(
            host.libp2p,
            self.router,
            seen_ttl=SEEN_SECONDS,
            max_subscriptions_per_peer=TOPICS_MAX,
            max_inbound_rpc_size=RPC_BYTES_MAX,
            faults=faults,
            allow=allow,
        )
        self.publish_drops = 0
        self.delivery_drops = 0
        self._publish_limit = RateLimit(PUBLISH_PER_SECOND_MAX, PUBLISH_BURST_MAX)
        self._outgoing_sender, self._outgoing = trio.open_memory_channel[tuple[str, bytes]](
            PUBLISH_QUEUE_MAX
        )
        self._messages_sender, self.messages = trio.open_memory_channel[GossipMessage](
            GOSSIP_QUEUE_MAX
        )
        self._nursery: trio.Nursery | None = None

    def publish(self, topic: str, data: bytes) -> None:
        """Queue a message for the topic's subscribers. Over the rate limit, or if the queue is
        full, the message is dropped and counted.
        """
        if len(data) > GOSSIP_BYTES_MAX:
            raise ValueError(f"a gossip message has at most {GOSSIP_BYTES_MAX} bytes")
        try:
            if not self._publish_limit.take(time.monotonic()):
                raise trio.WouldBlock
            self._outgoing_sender.send_nowait((topic, data))
        except trio.WouldBlock:
            self.publish_drops += 1

    async def run(self) -> None:
        """Publish, deliver and clean up until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(self._run_housekeeping)
            async for topic, data in self._outgoing:
                try:
                    await self.pubsub.publish(topic, data)
                # Best effort: a peer that disconnects during the send causes many kinds of error.
                except Exception as error:
                    self.publish_drops += 1
                    logger.info(
                        "a message to %s was not published: %r",
                        topic,
                        error,
                        extra=about("gossip_not_published", topic=topic),
                    )

    async def subscribe(
        self, topic: str, validate: Callable[[bytes, bytes], bool] | None = None
    ) -> None:
        """Deliver the messages of `topic` from now on. `run` must be running."""
        if self._nursery is None:
            raise RuntimeError("this node's networking is not running")
        if topic in self.pubsub.topic_ids:
            return
        if len(self.pubsub.topic_ids) >= TOPICS_MAX or len(topic) > TOPIC_CHARS_MAX:
            raise ValueError(f"at most {TOPICS_MAX} topics of {TOPIC_CHARS_MAX} characters")
        self.pubsub.set_topic_validator(topic, _guard(validate), False)
        subscription = await self.pubsub.subscribe(topic)
        await trio.lowlevel.checkpoint_if_cancelled()  # a stop may have closed the nursery by now
        self._nursery.start_soon(self._deliver, topic, subscription)

    async def _deliver(self, topic: str, subscription: Any) -> None:
        while True:
            message = await subscription.get()
            source = read_public_key(ID(message.from_id))
            if source is None or source == self._own_key:
                continue
            try:
                self._messages_sender.send_nowait(GossipMessage(topic, message.data, source))
            except trio.WouldBlock:
                self.delivery_drops += 1

    async def _run_housekeeping(self) -> None:
        while True:
            await trio.sleep(HOUSEKEEPING_SECONDS)
            # The router records a time for each message that it ever saw. Only its adaptive mode
            # reads those times, and that mode is off.
            self.router.recent_message_deliveries.clear()
            self.pubsub.forget_gone_peers()


def _guard(validate: Callable[[bytes, bytes], bool] | None) -> Callable[[Any, Any], bool]:
    def guarded(_forwarder: Any, message: Any) -> bool:
        source = read_public_key(ID(message.from_id))
        if source is None:
            return False
        try:
            return validate is None or validate(source, message.data)
        except Exception:  # a validator's defect costs one message, not the process
            logger.warning(
                "a gossip validator raised; the message is refused",
                exc_info=True,
                extra=about("gossip_validator_failed"),
            )
            return False

    return guarded
