"""The libp2p host of a node: one Ed25519 key, Noise, yamux, TCP or WebSocket. It listens and dials.

`Libp2pHost.run` keeps all of libp2p's services running and closes them in order. Nothing a remote
peer does ends them: tasks that serve a peer are guarded, and handshakes are bounded in time.
`node/network/links/swarm.py` decides who may connect.
"""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import trio
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.crypto.x25519 import create_new_key_pair as create_new_noise_key_pair
from libp2p.custom_types import TProtocol
from libp2p.host.basic_host import BasicHost
from libp2p.identity.identify_push.identify_push import ID_PUSH as IDENTIFY_PUSH_PROTOCOL_ID
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.network.config import ConnectionConfig, RetryConfig
from libp2p.peer.id import ID
from libp2p.peer.peerstore import PeerStore
from libp2p.protocol_muxer.multiselect_communicator import MultiselectCommunicator
from libp2p.security.noise.transport import PROTOCOL_ID as NOISE_PROTOCOL_ID
from libp2p.security.noise.transport import Transport as NoiseTransport
from libp2p.stream_muxer.yamux.yamux import PROTOCOL_ID as YAMUX_PROTOCOL_ID
from libp2p.tools.anyio_service import TrioManager
from libp2p.transport.tcp.tcp import TCP, TCPListener
from libp2p.transport.upgrader import TransportUpgrader
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from node.home.addresses import is_websocket, parse_websocket
from node.logger.lines import about
from node.network.links import libp2p_shims
from node.network.links.names import resolve
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.swarm import (
    CONNECTIONS_PER_PEER_MAX,
    KEPT_OUT,
    DialError,
    GuardedSwarm,
    TurnedAway,
    find_ip_address,
    wrap_websocket,
)
from node.network.links.web_dial import open_websocket
from node.network.links.yamux import BoundedYamux, shield_for
from node.text.causes import name_cause

logger = logging.getLogger("econode.links")

HANDSHAKE_SECONDS_MAX = 5.0
DIAL_SECONDS_MAX = 5.0
STREAM_OPEN_SECONDS_MAX = 5
CLOSE_SECONDS_MAX = 1.0
CONNECTIONS_MAX = 4096  # libp2p's own limit, above all of ours together
NO_STREAM = "no stream"
"""The start of the error message when a peer is reached but refuses this node's stream."""


class ListenError(OSError):
    """An address cannot be listened on; the message names it and says what to do."""


def _is_caused_by_close(error: BaseException | None) -> bool:
    while error is not None and not isinstance(error, ConnectionClosedError):
        error = error.__cause__
    return error is not None


class GuardedManager(TrioManager):
    """Runs one libp2p service; a failing task of one peer does not end the service.

    Parents are not tracked: finding one walks the whole tree of tasks on each start, and a
    parent's thousandth child raises.
    """

    def _find_parent_task(self, trio_task: Any) -> None:
        return None

    def run_task(
        self,
        async_fn: Any,
        *args: Any,
        daemon: bool = False,
        name: str | None = None,
        _internal: bool = False,
    ) -> None:
        if daemon or _internal:
            super().run_task(async_fn, *args, daemon=daemon, name=name, _internal=_internal)
            return

        async def guarded() -> None:
            try:
                await async_fn(*args)
            # Any failure here was caused by one connection or one message; the rest goes on.
            except Exception as error:
                logger.info(
                    "libp2p task %s ended: %r",
                    name or async_fn,
                    error,
                    extra=about("libp2p_task_ended"),
                )

        super().run_task(guarded, name=name)


@asynccontextmanager
async def run_service(service: Any) -> AsyncIterator[None]:
    """Run a libp2p service in the background of the block."""
    async with trio.open_nursery() as nursery:
        manager = GuardedManager(service)
        service._manager = manager
        nursery.start_soon(manager.run)
        await manager.wait_started()
        try:
            yield
        finally:
            if manager.is_running:
                await manager.stop()


class _WebSocketListener(TCPListener):
    def get_addrs(self) -> tuple[Multiaddr, ...]:
        return tuple(address.encapsulate("/ws") for address in super().get_addrs())


class Libp2pHost:
    """A libp2p host. Start `run` in a nursery, and wait for `has_started` before other calls."""

    def __init__(
        self,
        seed: bytes,
        *,
        is_reserved: Callable[[bytes], bool],
        on_inbound: Callable[[bytes], None],
        is_kept_out: Callable[[bytes, str], bool] = lambda _peer, _address: False,
        is_account: Callable[[bytes], bool] = lambda _peer: False,
        on_violation: Callable[[bytes, str], None] = lambda _peer, _reason: None,
        is_bonded: Callable[[bytes], bool] = lambda _peer: False,
        network_id: bytes = b"",
    ) -> None:
        libp2p_shims.install()
        self.network_id = network_id
        keys = create_new_key_pair(seed)
        security = NoiseTransport(keys, create_new_noise_key_pair().private_key)
        store = PeerStore()
        peer_id = ID.from_pubkey(keys.public_key)
        store.add_key_pair(peer_id, keys)
        config = ConnectionConfig(
            max_connections=CONNECTIONS_MAX,
            high_watermark=CONNECTIONS_MAX,
            min_connections=0,
            low_watermark=0,
            max_connections_per_peer=CONNECTIONS_PER_PEER_MAX,
            inbound_upgrade_timeout=HANDSHAKE_SECONDS_MAX,
            outbound_upgrade_timeout=HANDSHAKE_SECONDS_MAX,
            inbound_stream_protocol_negotiation_timeout=STREAM_OPEN_SECONDS_MAX,
            outbound_stream_protocol_negotiation_timeout=STREAM_OPEN_SECONDS_MAX,
        )
        self._tcp = TCP()
        self.swarm = GuardedSwarm(
            peer_id,
            store,
            TransportUpgrader(
                {NOISE_PROTOCOL_ID: security},
                {TProtocol(YAMUX_PROTOCOL_ID): BoundedYamux},
                STREAM_OPEN_SECONDS_MAX,
            ),
            [self._tcp],
            RetryConfig(max_retries=0),
            config,
            is_reserved=is_reserved,
            on_inbound=on_inbound,
            is_kept_out=is_kept_out,
            is_account=is_account,
            on_violation=on_violation,
            is_bonded=is_bonded,
        )
        self.libp2p = BasicHost(self.swarm, disable_identify_address_discovery=True)
        # Peers' data of libp2p's identify protocol, up to 1 MiB each, is not needed. So refuse
        # pushes of that data, and remove the listener ("notifee") that requests it on each
        # connection.
        self.libp2p.remove_stream_handler(IDENTIFY_PUSH_PROTOCOL_ID)
        self.swarm.notifees.clear()
        self.has_started = trio.Event()
        self._stop = trio.Event()
        self._scope = trio.CancelScope(shield=True)

    async def run(
        self, services: Iterable[Any] = (), *, task_status: Any = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Run the host and `services` until `close` is called. The run is shielded from
        cancellation, so that the caller controls the order of the shutdown.
        """
        with self._scope:
            async with run_service(self.swarm):
                await self.swarm.event_background_nursery_created.wait()
                await self._run_services(tuple(services), task_status)

    async def _run_services(self, services: tuple[Any, ...], task_status: Any) -> None:
        if services:
            async with run_service(services[0]):
                await self._run_services(services[1:], task_status)
            return
        self.has_started.set()
        task_status.started()
        await self._stop.wait()

    async def listen(self, addresses: list[str]) -> None:
        """Listen on every address or raise ListenError."""
        for text in addresses:
            try:
                tcp = text.removesuffix("/ws")
                for ip_address in await resolve(tcp):  # given a name, libp2p listens on all IPs
                    await self._listen(Multiaddr(ip_address + text.removeprefix(tcp)))
            # multiaddr and libp2p raise many types of error; to the user they all mean the same.
            except Exception as error:
                await trio.lowlevel.checkpoint_if_cancelled()  # libp2p wraps cancellations, too
                raise ListenError(
                    f"cannot listen on {text}: {name_cause(error)}. Give an address like "
                    "/ip4/127.0.0.1/tcp/4001 whose port no other program uses; "
                    "port 0 picks a free one"
                ) from error

    async def _listen(self, maddr: Multiaddr) -> None:
        listener: Any
        if is_websocket(str(maddr)):
            if parse_websocket(str(maddr)).is_secure:
                raise ValueError("a node only dials TLS; listen on /ws behind a proxy that ends it")
            listener = _WebSocketListener(partial(self.swarm.accept_websocket, maddr=maddr))
        else:
            handle = partial(self.swarm._handle_inbound_connection, maddr=maddr)
            listener = self.swarm.transport_manager.add_listen_addr(maddr, handle)
        if listener is None:
            raise ValueError("not a TCP address")
        await listener.listen(maddr)
        self.swarm.listeners[str(maddr)] = listener

    def list_addresses(self) -> list[str]:
        """The addresses listened on, with real ports."""
        return [str(address) for address in self.libp2p.get_transport_addrs()]

    def get_connection(self, public_key: bytes) -> Any:
        """The newest open connection to a peer, a direct one if there is one, or None."""
        connections: list[Any] = [*self.swarm.connections.get(make_peer_id(public_key), ())]
        usable = [
            conn
            for conn in reversed(connections)
            if not conn.is_closed and conn.muxed_conn.is_established
        ]
        for connection in usable:
            if not connection.muxed_conn.relay:
                return connection
        return usable[0] if usable else None

    def get_direct(self, public_key: bytes) -> Any:
        """The newest open connection to a peer that goes through no relay, or None."""
        connection = self.get_connection(public_key)
        return None if connection is None or connection.muxed_conn.relay else connection

    def find_dialled_address(self, public_key: bytes) -> str:
        """The address at which this node dialled an open connection to a peer; empty if none."""
        connections: list[Any] = [*self.swarm.connections.get(make_peer_id(public_key), ())]
        dialled = (conn.muxed_conn.dialled for conn in reversed(connections) if not conn.is_closed)
        return next(filter(None, dialled), "")

    def find_address(self, public_key: bytes) -> str:
        """The peer's IP address as a multiaddr without the port; empty unless the peer is connected
        directly.
        """
        connection = self.get_direct(public_key)
        return "" if connection is None else find_ip_address(connection)

    def disconnect(self, public_key: bytes) -> None:
        """Cut all connections to a peer."""
        connections: list[Any] = [*self.swarm.connections.get(make_peer_id(public_key), ())]
        for connection in connections:
            connection.muxed_conn.abort()

    async def dial(
        self, public_key: bytes, address: str, on_handshake: Callable[[], None] = lambda: None
    ) -> Any:
        """Connect to `public_key` at `address`. Raises DialError.

        `on_handshake` is called when some program has accepted the connection.

        This bypasses libp2p's `dial_peer`, which would wait 250 ms (its happy-eyeballs delay),
        remember failures for 60 s, and try stale addresses.
        """
        if self.swarm.is_kept_out(public_key, ""):
            raise DialError(KEPT_OUT)
        try:
            with trio.fail_after(DIAL_SECONDS_MAX):
                resolved = await resolve(address)
        except (OSError, trio.TooSlowError) as error:
            raise DialError(
                f"{address}: the host name cannot be resolved: {name_cause(error)}"
            ) from error
        reason = ""
        error_type = DialError
        for ip_address in resolved:
            reason = f"{address}: no answer in {DIAL_SECONDS_MAX:.0f} s"
            with trio.move_on_after(DIAL_SECONDS_MAX):
                try:
                    connection = await self._dial(
                        make_peer_id(public_key), ip_address, on_handshake
                    )
                    connection.muxed_conn.dialled = address
                    return connection
                # One failed dial is ordinary, whatever libp2p wraps it in; the caller tries again.
                except Exception as error:
                    reason = f"{address}: {name_cause(error)}"
                    if _is_caused_by_close(error):
                        error_type = TurnedAway
        raise error_type(reason)

    async def _dial(self, peer_id: ID, address: str, on_handshake: Callable[[], None]) -> Any:
        raw = await self._connect(address)
        try:
            on_handshake()
            return await self.swarm.upgrade_outbound_raw_conn(raw, peer_id)
        except BaseException:  # also when cancelled
            with shield_for(CLOSE_SECONDS_MAX):
                await raw.close()
            raise

    async def _connect(self, address: str) -> Any:
        if is_websocket(address):
            stream = await open_websocket(parse_websocket(address))
            return wrap_websocket(stream, is_initiator=True)
        return await self._tcp.dial(Multiaddr(address))

    async def is_at(self, public_key: bytes, address: str) -> bool:
        """Whether the peer answers at `address`. No connection is kept."""
        try:
            raw = await self._connect(address)
            try:
                await self.swarm.upgrader.upgrade_security(raw, True, make_peer_id(public_key))
            finally:
                with shield_for(CLOSE_SECONDS_MAX):
                    await raw.close()
        except Exception as error:  # as in `dial`
            logger.debug("nobody at %s: %r", address, error, extra=about("not_reached"))
            return False
        return True

    async def identify_peer_at(self, address: str) -> bytes:
        """The key of the node that answers at `address`. No connection is kept. Raises
        DialError."""
        reason = f"no answer in {DIAL_SECONDS_MAX:.0f} s"
        with trio.move_on_after(DIAL_SECONDS_MAX):
            try:
                raw = await self._connect((await resolve(address))[0])
                try:
                    security: Any = self.swarm.upgrader.security_multistream
                    secured = await security.secure_outbound(raw, None)
                finally:
                    with shield_for(CLOSE_SECONDS_MAX):
                        await raw.close()
                if (key := read_public_key(secured.get_remote_peer())) is not None:
                    return key
                reason = "its key is not an Ed25519 key"
            except Exception as error:  # as in `dial`
                reason = name_cause(error)
        raise DialError(f"{address}: {reason}")

    def serve(self, protocol: str, handler: Callable[[Any], Awaitable[None]]) -> None:
        """Call `handler` with each stream of `protocol` that a peer opens."""
        self.libp2p.set_stream_handler(TProtocol(protocol), handler)

    async def open_stream(self, connection: Any, protocol: str, *older: str) -> Any:
        """A stream of `protocol`, or else of the first accepted of `older`; raises DialError."""
        stream = await connection.new_stream()
        try:
            chosen = await self.libp2p.multiselect_client.select_one_of(
                [TProtocol(name) for name in (protocol, *older)],
                MultiselectCommunicator(stream),
                STREAM_OPEN_SECONDS_MAX,
            )
        except Exception as error:  # as in `dial`
            await stream.reset()
            raise DialError(f"{NO_STREAM}: {name_cause(error)}") from error
        stream.set_protocol(chosen)
        return stream

    async def close(self) -> None:
        """Close listeners and connections, then stop the services. Bounded in time."""
        with shield_for(CLOSE_SECONDS_MAX):
            async with trio.open_nursery() as nursery:
                for listener in self.swarm.listeners.values():
                    nursery.start_soon(listener.close)
                for connection in self.swarm.get_connections():
                    nursery.start_soon(connection.close)
        remaining: list[Any] = self.swarm.get_connections()
        for connection in remaining:
            connection.muxed_conn.abort()
        self._stop.set()
        self._scope.deadline = trio.current_time() + CLOSE_SECONDS_MAX
