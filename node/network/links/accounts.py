"""Limits the inbound connections of accounts that are not committee members.

An admitted account may stay indefinitely: closing one for the next would only make both dial again.
At the limit a new account is refused, unless it has a bond (staked credits) and can displace an
account without one.
"""

import logging
from collections.abc import Callable

import trio

from node.logger.lines import about
from node.machine import open_files
from node.network.links.rate import RateLimit

logger = logging.getLogger("econode.links")

ACCOUNTS_MAX = 1_024
SPARES_SHARE = 0.1
"""The limit on all accounts' additional connections, as a share of the limit on accounts."""
_WARNING_SECONDS = 60.0


def compute_account_limit() -> int:
    """The number of accounts that this process admits, given its limit on open files."""
    return min(ACCOUNTS_MAX, open_files.count_spare())


class AccountConnections[C]:
    """The inbound connections of accounts, by key and oldest first."""

    def __init__(
        self, is_reserved: Callable[[bytes], bool], is_bonded: Callable[[bytes], bool]
    ) -> None:
        self._is_reserved = is_reserved
        self._is_bonded = is_bonded
        self._connections: dict[bytes, list[C]] = {}
        self._keys: dict[C, bytes] = {}
        self._warning_rate = RateLimit(1 / _WARNING_SECONDS, 1)

    def __len__(self) -> int:
        return len(self._connections)

    def admit(self, key: bytes, connection: C) -> list[C]:
        """Register a new inbound connection of the account `key`, and return the connections that
        the caller must close. If the account is refused, that is the new connection itself.
        """
        capacity = compute_account_limit()
        to_close = []
        if key in self._connections:
            spare_connections = len(self._keys) - len(self._connections)
            if spare_connections >= capacity * SPARES_SHARE:
                to_close = self._connections[key][:1]
        elif not self._try_free_slot(capacity):
            unbonded = (other for other in self._connections if not self._is_bonded(other))
            displaced = next(unbonded, None) if self._is_bonded(key) else None
            if displaced is None:
                self._warn(capacity)
                return [connection]
            to_close = self._connections[displaced][:]
        self._connections.setdefault(key, []).append(connection)
        self._keys[connection] = key
        for evicted in to_close:
            self.forget(evicted)
        return to_close

    def forget(self, connection: C) -> None:
        """Free the slot of a connection, if it has one."""
        key = self._keys.pop(connection, None)
        if key is not None:
            self._connections[key].remove(connection)
            if not self._connections[key]:
                del self._connections[key]

    def _try_free_slot(self, capacity: int) -> bool:
        """At the limit, forget accounts that have become members. True if a slot is free."""
        if len(self._connections) >= capacity:
            for connection, key in tuple(self._keys.items()):
                if self._is_reserved(key):
                    self.forget(connection)
        return len(self._connections) < capacity

    def _warn(self, capacity: int) -> None:
        if self._warning_rate.take(trio.current_time()):
            remedy = "form another committee"
            if capacity < ACCOUNTS_MAX:
                remedy = "raise the limit on open files (ulimit -n; LimitNOFILE= of a service)"
            logger.warning(
                "refuses further accounts, because %d are connected: %s",
                capacity,
                remedy,
                extra=about("accounts_refused"),
            )
