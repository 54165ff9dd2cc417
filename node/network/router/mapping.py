"""One port mapping on a router: chooses its outside port, renews it and removes it."""

import hashlib
import logging
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING

from node.logger.lines import about
from node.network.router.errors import (
    FORWARD_BY_HAND,
    USE_RELAY_OR_VPN,
    BadAnswer,
    RouterError,
    RouterRefused,
)

if TYPE_CHECKING:
    from node.network.router.upnp import UpnpEntry, UpnpRouter

logger = logging.getLogger("econode.router")

PORTS_TRIED_MAX = 8
_SPARE_PORTS = range(20_000, 32_000)
_NOT_ALLOWED = 606
_NO_ENTRY = 714
_ONLY_PERMANENT = 725
_PORT_TAKEN = (718, 729)
"""UPnP's error codes for a port that another mapping, or the router itself, uses."""
_CARRIER_GRADE = IPv4Network("100.64.0.0/10")


class PortMapping:
    """Keeps a TCP port of a router forwarded to this node. Methods raise RouterError.

    The ports that a node tries are derived from its PeerId, so they are always the same. Without
    storing anything, the node therefore finds a mapping that it left behind when it was killed, and
    keeps its address across restarts.
    """

    def __init__(self, peer_id: str, lease_s: int) -> None:
        self._peer_id = peer_id
        self._label = f"Econode {peer_id[-8:]}"
        self._lease_s = lease_s
        self.port: int | None = None
        """The outside port that the router forwards, or was last asked to."""
        self.host = ""
        """The outside address that the router last reported, even if it forwards nothing."""
        self.is_permanent = False
        """Whether the router allows only mappings that never expire."""

    async def renew(self, router: UpnpRouter) -> str:
        """Make or renew the mapping. Returns the multiaddr at which it is reached."""
        host = _parse_public_address(router.route.gateway, await router.read_outside_address())
        self.host = str(host)
        if self.port is None:
            ports = await self._reclaim_and_list_ports(router)
        elif await self._is_still_mapped(router, self.port):
            ports = [self.port]
        else:
            ports = await self._reclaim_and_list_ports(router, self.port)
        for port in ports:
            self.port = port  # set first, so that a shutdown during the request can remove it
            try:
                await self._add(router, self.port)
                return f"/ip4/{host}/tcp/{self.port}"
            except RouterRefused as refusal:
                is_last = self.port == ports[-1]
                self.port = None
                may_try_next = refusal.code == _NOT_ALLOWED and not is_last
                if refusal.code not in _PORT_TAKEN and not may_try_next:
                    raise
        raise RouterError(
            f"the router {router.route.gateway} says that each outside port tried is taken",
            (
                "remove old port forwardings in its settings, and allow UPnP there;"
                f" or {FORWARD_BY_HAND}"
            ),
        )

    async def remove(self, router: UpnpRouter) -> None:
        """Delete the mapping, unless the port now belongs to somebody else."""
        if self.port is not None:
            entry = await _look_up(router, self.port)
            if entry is None or _forwards_to_us(router, entry):
                try:
                    await router.delete(self.port)
                except RouterRefused as refusal:
                    if refusal.code != _NO_ENTRY:
                        raise
            self.port = None

    async def _is_still_mapped(self, router: UpnpRouter, port: int) -> bool:
        try:
            if _forwards_to_us(router, await router.look_up(port)):
                return True
        except RouterRefused as refusal:
            if refusal.code != _NO_ENTRY:  # some routers let nobody read their mappings
                return True
        logger.info(
            "the router has lost the mapping of port %d, as after a reboot; asking for it again",
            port,
            extra=about("port_mapping_lost"),
        )
        return False

    async def _reclaim_and_list_ports(self, router: UpnpRouter, *preferred: int) -> list[int]:
        """List the outside ports that this node may ask the router for, in order of preference. A
        port that the router already forwards to this node comes first.
        """
        digest = hashlib.shake_128(self._peer_id.encode()).digest(2 * (PORTS_TRIED_MAX - 1))
        numbers = (int.from_bytes(digest[at : at + 2]) for at in range(0, len(digest), 2))
        spare = (_SPARE_PORTS[number % len(_SPARE_PORTS)] for number in numbers)
        free: list[int] = []
        for port in dict.fromkeys([*preferred, router.route.port, *spare]):
            entry = await _look_up(router, port)
            if entry is None:
                free.append(port)
            elif _forwards_to_us(router, entry):
                free.insert(0, port)
            elif entry.label == self._label:  # left by this node at an earlier local address
                with suppress(RouterRefused):
                    await router.delete(port)
                    free.append(port)
        return free

    async def _add(self, router: UpnpRouter, port: int) -> None:
        try:
            await router.add(port, self._label, 0 if self.is_permanent else self._lease_s)
        except RouterRefused as refusal:
            if refusal.code == _ONLY_PERMANENT and not self.is_permanent:
                self.is_permanent = True
                return await self._add(router, port)
            # Some routers refuse a renewal as a conflict with the existing mapping. That is no
            # error if the existing mapping leads to this node.
            entry = await _look_up(router, port) if refusal.code in _PORT_TAKEN else None
            if entry is None or not _forwards_to_us(router, entry):
                raise


async def _look_up(router: UpnpRouter, port: int) -> UpnpEntry | None:
    """The mapping of an outside port; None if it has none, or the router does not say."""
    try:
        return await router.look_up(port)
    except RouterRefused:
        return None


def _forwards_to_us(router: UpnpRouter, entry: UpnpEntry) -> bool:
    return (entry.host, entry.port) == (router.route.host, router.route.port)


def _parse_public_address(gateway: str, text: str) -> IPv4Address:
    """The router's outside address, if others on the internet can reach it. Raises RouterError."""
    if text in ("", "0.0.0.0"):
        raise RouterError(
            f"the router {gateway} reports no public address: it is offline, or itself behind"
            " another router or the provider's carrier-grade NAT",
            f"check its connection; if it is online, {USE_RELAY_OR_VPN}",
        )
    try:
        outside = IPv4Address(text)
    except ValueError:
        raise BadAnswer(gateway, f"expected an IPv4 address, got {text[:40]!a}") from None
    if outside in _CARRIER_GRADE:
        raise RouterError(
            f"the router's outside address {outside} is shared with the provider's other customers"
            " (carrier-grade NAT), so no port can be opened",
            f"ask the provider for a public IPv4 address, or {USE_RELAY_OR_VPN}",
        )
    if not outside.is_global or outside.is_multicast:
        raise RouterError(
            f"the router's outside address {outside} is not public: another router is in front",
            f"put one of the two into bridge mode; or, on both, {FORWARD_BY_HAND}",
        )
    return outside
