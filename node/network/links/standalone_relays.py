"""Keeps a reservation at each standalone relay: a server that runs `econode relay`."""

from collections.abc import Mapping
from typing import Any

import trio

from node.network.links.circuit import write_circuit
from node.network.links.host import Libp2pHost
from node.network.links.link import compute_retry
from node.network.links.relay_accounts import AccountList, send_accounts
from node.network.links.relayed import reserve
from node.network.links.swarm import DialError

_BACKOFF_STEPS_AFTER_SUCCESS = 3
"""The backoff restarts here, so that a relay which hangs up at once is not redialled at once."""


class StandaloneRelays:
    """Dials each configured relay, and renews this node's reservation there."""

    def __init__(self, host: Libp2pHost) -> None:
        self._host = host
        self._changed = trio.Event()
        self._connections: dict[bytes, Any] = {}
        self.wanted: Mapping[bytes, str] = {}
        """The address of each relay."""
        self.errors: dict[bytes, str] = {}
        """Why the last attempt at a relay failed."""
        self._accounts: AccountList | None = None
        self.list_errors: dict[bytes, str] = {}
        """Why a relay did not take the list of accounts."""

    def set_accounts(self, accounts: AccountList) -> None:
        """On a founder: send this list to the relays now, and before each later reservation."""
        if accounts != self._accounts:
            self._accounts = accounts
            self._changed.set()

    def set_wanted(self, relays: Mapping[bytes, str]) -> None:
        if relays != self.wanted:
            self.wanted = relays
            self._changed.set()

    @property
    def addresses(self) -> tuple[str, ...]:
        """This node's addresses through the relays. They outlast an outage, since a peer that
        forgot them might have no other way to hear from this node."""
        return tuple(write_circuit(relay, address) for relay, address in self.wanted.items())

    def list_reserved(self) -> list[bytes]:
        return [
            relay for relay, connection in self._connections.items() if not connection.is_closed
        ]

    async def run(self) -> None:
        while True:
            self._changed = trio.Event()
            async with trio.open_nursery() as nursery:
                for relay, address in self.wanted.items():
                    nursery.start_soon(self._maintain_reservation, relay, address)
                await self._changed.wait()
                nursery.cancel_scope.cancel()
            for relay in self._connections.keys() - self.wanted.keys():
                del self._connections[relay]
            self.errors.clear()
            self.list_errors.clear()

    async def _send_accounts(self, relay: bytes, connection: Any) -> None:
        if self._accounts is None:
            return
        try:
            await send_accounts(self._host, connection, self._accounts)
        except DialError as error:  # a relay of an earlier release still relays
            self.list_errors[relay] = str(error)
        else:
            self.list_errors.pop(relay, None)

    async def _maintain_reservation(self, relay: bytes, address: str) -> None:
        backoff_steps = 0
        while True:
            try:
                connection = self._host.get_direct(relay) or await self._host.dial(relay, address)
                await self._send_accounts(relay, connection)
                renewal_s = await reserve(self._host, connection)
            except DialError as error:
                self._connections.pop(relay, None)
                self.errors[relay] = str(error)
                backoff_steps += 1
            else:
                self._connections[relay] = connection
                self.errors.pop(relay, None)
                with trio.move_on_after(renewal_s):
                    await connection.event_closed.wait()
                backoff_steps = _BACKOFF_STEPS_AFTER_SUCCESS
            await trio.sleep(compute_retry(backoff_steps, away_seconds=0.0, is_crowded=True))
