"""Follows the router's outside address, as peers or STUN servers see it."""

from collections import deque
from collections.abc import Iterator

import trio

from node.home.addresses import find_dialable, find_outward_port, format_tcp_address
from node.home.interfaces import list_hosts
from node.machine.beat import await_beat
from node.network.links.observed import ExternalAddress
from node.network.router.keeper import PortKeeper
from node.place import NodeContext
from node.problem import Problem
from node.schemas.status import OutsideAddress

POLL_SECONDS = 2.0
STUN_INTERVAL_SECONDS = 300.0
STUN_RETRY_SECONDS = 30.0
OBSERVED_HOSTS_MAX = 64


class OutsideWatch:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._network = node.config.network
        self._outside: ExternalAddress | None = None
        self._stun_host = ""
        self._observed_hosts = deque[str](maxlen=OBSERVED_HOSTS_MAX)
        self._next_stun_at = 0.0
        self._last_local_address = ""
        self._failure: Problem | None = None

    async def load(self) -> None:
        await self._ask_stun_if_due()  # the first invitation needs the answer

    async def run(self) -> None:
        last_observed = None
        while True:
            self._publish()
            await await_beat(POLL_SECONDS)
            observed = await self._node.transport.address_finder.ask()
            if observed is None and last_observed:
                await self.refresh()
            elif observed is None:
                await self._ask_stun_if_due()
            elif observed != last_observed:
                self._outside = observed
                self._failure = None
                if observed.host not in self._observed_hosts:
                    self._observed_hosts.append(observed.host)
            last_observed = observed

    async def refresh(self) -> None:
        """Ask a STUN server now, if the owner allows that: the address may have changed."""
        self._next_stun_at = 0.0
        await self._ask_stun_if_due()
        self._publish()

    def describe(self) -> OutsideAddress | None:
        return None if self._outside is None else OutsideAddress(*self._outside)

    def list_own_hosts(self) -> set[str]:
        """All names and addresses that may lead to this machine or its router.

        A peer's report replaces no other, since the peer may lie.
        """
        direct = (address for address in self._network.announce if "/p2p-circuit" not in address)
        hosts = {address.split("/")[2] for address in direct}
        hosts.update(self._observed_hosts, list_hosts())
        hosts.update((self._stun_host, self._node.services[PortKeeper].outside_host))
        return hosts - {""}

    def list_warnings(self) -> Iterator[str]:
        if self._failure is not None:
            yield f"{self._failure.detail}; {self._failure.remedy}"

    def _publish(self) -> None:
        port = find_outward_port(self._node.transport.listen_addresses())
        self._node.observed_address = None
        if port and self._outside and self._outside.nat == "keeps-ports":
            self._node.observed_address = format_tcp_address(self._outside.host, port)

    async def _ask_stun_if_due(self) -> None:
        if not self._network.stun:
            return
        local = find_dialable("/ip4/0.0.0.0/")
        if local == self._last_local_address and trio.current_time() < self._next_stun_at:
            return
        from node.network.router.stun import ask_servers  # loads a library

        self._last_local_address = local
        try:
            self._outside = await ask_servers(self._network.stun_servers)
            self._stun_host = self._outside.host
            self._failure = None
        except Problem as problem:
            self._failure = problem
        pause_s = STUN_RETRY_SECONDS if self._failure else STUN_INTERVAL_SECONDS
        self._next_stun_at = trio.current_time() + pause_s
