"""Decides who may connect: libp2p's swarm (its set of connections), with this node's limits.

Handshakes are bounded in number, and a connection frees its slot when it ends (py-libp2p 0.8.1
never frees the slot of an accepted connection, so 250 reconnects lock everybody out).

Committee members ("reserved") never lose slots to others. Accounts have their own budget
(`node/network/links/accounts.py`), and so have strangers, the peers without an account. When the
strangers' budget is full the oldest is disconnected, and likewise for unfinished handshakes. A
flood therefore costs the flooder's own connections.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio
from libp2p.network.connection.raw_connection import RawConnection
from libp2p.network.connection.swarm_connection import SwarmConn
from libp2p.network.exceptions import SwarmException
from libp2p.network.swarm import Swarm
from libp2p.peer.id import ID
from multiaddr import Multiaddr

from node.home.addresses import format_tcp_address
from node.logger.lines import about
from node.network.links.accounts import AccountConnections
from node.network.links.libp2p_shims import NoAutoConnector
from node.network.links.peer_ids import read_public_key
from node.network.links.rate import RateLimiter, SharedTimeBudget, Turnstile
from node.network.links.turns import OTHERS_BURST_SECONDS, OTHERS_SHARE
from node.network.links.websocket import WebSocketStream

logger = logging.getLogger("econode.links")

PENDING_MAX = 128  # handshakes under way
PENDING_PER_ADDRESS_MAX = 32
STRANGERS_MAX = 128  # connections of peers that are neither members nor accounts
STRANGERS_PER_ADDRESS_MAX = 64
STRANGERS_SHARE = 0.1  # the share of the node's time for reading from strangers
CONNECTION_SECONDS = 0.012  # the time to open and close a connection on a slow machine
CONNECTIONS_PER_PEER_MAX = 4  # both sides dialling at once makes two

KEPT_OUT = "this node has banned the peer for a while"
"""The error message for a connection to a banned peer."""


class DialError(Exception):
    """A peer could not be reached at an address."""


class TurnedAway(DialError):
    """A peer accepted the connection and closed it before it was usable: it may be full."""


@dataclass(eq=False, slots=True)
class _PendingHandshake:
    address: str
    stream: Any
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


class GuardedSwarm(Swarm):
    """libp2p's swarm with our admission of connections and without its auto-dialling.

    `is_reserved` is true for committee members, `is_kept_out` for banned peers and addresses.
    """

    def __init__(
        self,
        *args: Any,
        is_reserved: Callable[[bytes], bool],
        on_inbound: Callable[[bytes], None],
        is_kept_out: Callable[[bytes, str], bool],
        is_account: Callable[[bytes], bool],
        on_violation: Callable[[bytes, str], None],
        is_bonded: Callable[[bytes], bool] = lambda _peer: False,
        **options: Any,
    ) -> None:
        super().__init__(*args, **options)
        self.is_kept_out = is_kept_out
        self.auto_connector: Any = NoAutoConnector()
        self._is_reserved = is_reserved
        self._is_account = is_account
        self._on_inbound = on_inbound
        self._on_violation = on_violation
        self.sharing = SharedTimeBudget()
        shares = (OTHERS_SHARE, STRANGERS_SHARE, OTHERS_SHARE)
        limiters = [
            Turnstile(share, OTHERS_BURST_SECONDS / share, self.sharing) for share in shares
        ]
        self._handshake_limiter, self._stranger_limiter, self._account_limiter = limiters
        self._pending: dict[_PendingHandshake, None] = {}  # oldest first, as all dicts here
        self._strangers: dict[SwarmConn, str] = {}  # each one's remote address
        self._accounts = AccountConnections[SwarmConn](is_reserved, is_bonded)

    async def dial_peer(self, peer_id: ID) -> Any:
        """Never dial: libp2p would use unverified addresses that peers have advertised."""
        raise SwarmException(f"not connected to {peer_id}")

    async def _handle_inbound_connection(self, read_write_closer: Any, maddr: Any) -> None:
        address = _read_remote_address(read_write_closer)
        await self.accept(RawConnection(read_write_closer, False), address, maddr)

    async def accept_websocket(self, tcp: Any, maddr: Any) -> None:
        """Serve a connection to a WebSocket port, until it ends."""
        raw = wrap_websocket(WebSocketStream(tcp.stream), is_initiator=False)
        await self.accept(raw, _read_remote_address(tcp), maddr)

    async def accept(self, raw: RawConnection, address: str, maddr: Any) -> None:
        """Serve the connection that a peer made from `address`, until it ends."""
        stream: Any = raw.stream
        pending = self._register_handshake(address, stream)
        stream.pace = self._handshake_limiter
        connection: Any = None
        try:
            with pending.scope:
                muxed: Any = await self.upgrade_inbound_raw_conn(raw, maddr)
                connection = self.find(muxed)
                stream.pace = None
        # A peer can make a handshake fail with any error. Only that connection is lost.
        except Exception as error:
            logger.debug(
                "no connection from %s: %r", address, error, extra=about("connection_refused")
            )
        finally:
            self._pending.pop(pending, None)
        # The listener closes the socket when this handler returns.
        if connection is not None:
            await connection.event_closed.wait()

    def _register_handshake(self, address: str, stream: Any) -> _PendingHandshake:
        same_address = [entry for entry in self._pending if entry.address == address]
        if len(same_address) >= PENDING_PER_ADDRESS_MAX:
            self._evict_handshake(same_address)
        if len(self._pending) >= PENDING_MAX:
            self._evict_handshake(list(self._pending))
        pending = _PendingHandshake(address, stream)
        self._pending[pending] = None
        return pending

    def _evict_handshake(self, entries: list[_PendingHandshake]) -> None:
        """Cancel one of these handshakes to make room: the oldest whose peer has sent nothing, or
        else the oldest of the younger half.

        The older half must be able to finish, or peers that all dial at once would displace each
        other for ever.
        """
        silent = (entry for entry in entries if not getattr(entry.stream, "has_spoken", True))
        pending = next(silent, entries[len(entries) // 2])
        del self._pending[pending]
        pending.scope.cancel()

    def find(self, muxed: Any) -> Any:
        """The connection with this muxer, or None."""
        for connection in self.connections.get(muxed.peer_id, ()):
            if connection.muxed_conn is muxed:
                return connection
        return None

    async def add_conn(self, muxed_conn: Any, direction: str = "unknown") -> SwarmConn:
        key = read_public_key(muxed_conn.peer_id)
        # Charge a non-member's handshake to the time budget for handshakes.
        if direction == "inbound" and not (key and self._is_reserved(key)):
            self._handshake_limiter.owe(CONNECTION_SECONDS)
        if key is not None:
            muxed_conn.on_violation = partial(self._on_violation, key)
            muxed_conn.find_pace = partial(self._find_pace, key)
        connection = await super().add_conn(muxed_conn, direction)
        if key is None or key == read_public_key(self.self_id):
            await connection.close()
            raise DialError("the peer's key is not an Ed25519 key, or is this node's own")
        if self.is_kept_out(key, find_ip_address(connection)):
            await connection.close()
            raise DialError(KEPT_OUT)
        same_peer: list[Any] = [*self.connections.get(muxed_conn.peer_id, ())]
        if len(same_peer) > CONNECTIONS_PER_PEER_MAX:
            self._close_soon(same_peer[0])
        if not muxed_conn.relay:
            for other in same_peer:
                if other.muxed_conn.relay:  # a direct connection replaces relayed ones
                    self._close_soon(other)
        if direction == "inbound":
            if not self._admit(key, connection):
                await connection.close()
                raise DialError("this node has reached its limit of connected accounts")
            for other in same_peer:
                if other is not connection and not self._is_reserved(key):
                    other.muxed_conn.end_if_silent()
            self._on_inbound(key)
        return connection

    def _find_pace(self, key: bytes) -> RateLimiter | None:
        """The rate limiter for reading from this peer; None for members, which are not limited."""
        if self._is_reserved(key):
            return None
        if self._is_account(key):
            return self._account_limiter
        return self._stranger_limiter

    def _admit(self, key: bytes, connection: SwarmConn) -> bool:
        """Give an inbound connection a slot, displacing another if necessary; False if refused.

        Accounts have slots of their own: strangers' keys cost nothing, whereas accounts need
        credits.
        """
        if self._is_reserved(key) or connection.is_closed:
            return True
        if not self._is_account(key):
            self._admit_stranger(connection)
            return True
        to_close = self._accounts.admit(key, connection)
        if connection in to_close:
            return False
        for evicted in to_close:
            self._close_soon(evicted)
        return True

    def _admit_stranger(self, connection: SwarmConn) -> None:
        address = find_ip_address(connection)
        same_address = [other for other, origin in self._strangers.items() if origin == address]
        if len(same_address) >= STRANGERS_PER_ADDRESS_MAX:
            self._displace(same_address[0])
        elif len(self._strangers) >= STRANGERS_MAX:
            self._displace(next(iter(self._strangers)))
        self._strangers[connection] = address

    def _displace(self, stranger: SwarmConn) -> None:
        """Close a stranger's connection, unless it has become a member or an account since."""
        del self._strangers[stranger]
        key = read_public_key(stranger.muxed_conn.peer_id)
        is_known = key is not None and (self._is_reserved(key) or self._is_account(key))
        is_readmitted = key and is_known and self._admit(key, stranger)
        if not is_readmitted:
            self._close_soon(stranger)

    def _close_soon(self, connection: Any) -> None:
        self._strangers.pop(connection, None)
        self._accounts.forget(connection)
        self.manager.run_task(connection.close)

    def remove_conn(self, swarm_conn: SwarmConn) -> None:
        super().remove_conn(swarm_conn)
        self._strangers.pop(swarm_conn, None)
        self._accounts.forget(swarm_conn)


def find_ip_address(connection: Any) -> str:
    """The connection's remote address without the port; the relay's, if it is relayed."""
    remote = connection.get_transport_addresses()
    return str(remote[0]).split("/tcp/")[0] if remote else ""


def _read_remote_address(read_write_closer: Any) -> str:
    remote = read_write_closer.get_remote_address()
    return str(remote[0]) if remote else ""


def wrap_websocket(stream: WebSocketStream, *, is_initiator: bool) -> RawConnection:
    """Wrap a WebSocket as a connection whose address is the socket's remote end.

    Limits and bans use that address even if it is a proxy's: a forwarding header could be forged.
    """
    host, port = stream.stream.socket.getpeername()[:2]
    remote = Multiaddr(format_tcp_address(host.partition("%")[0], port) + "/ws")
    return RawConnection(stream, is_initiator, addresses=[remote])
