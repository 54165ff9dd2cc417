"""The background service that keeps a port open on the router while the node runs."""

import logging
from collections.abc import Iterator
from importlib import import_module
from typing import TYPE_CHECKING

import trio

from identity.keys import compute_peer_id
from node.logger.lines import about
from node.network.router.errors import FORWARD_BY_HAND, RouterError, RouterSilent
from node.network.router.mapping import PortMapping
from node.network.router.way import GatewayRoute, find_gateway_route
from node.place import NodeContext
from node.schemas.status import RouterPort

if TYPE_CHECKING:
    from node.network.router.upnp import UpnpRouter

logger = logging.getLogger("econode.router")

RENEWAL_TIMEOUT_SECONDS = 20.0
REMOVAL_TIMEOUT_SECONDS = 2.0
_RENEW_SECONDS = 60.0
"""The longest pause between two renewals of the port mapping. It is short because a renewal also
detects that the router has rebooted or has a new outside address.
"""
_NO_ROUTE = (
    "no router is asked: this node does not listen on a private IPv4 address behind a default"
    " gateway"
)


class PortKeeper:
    """Has the router forward a port to this node, and renews and removes that port mapping. It
    sends nothing unless `[network] open_port` is set.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._network = node.config.network
        self._mapping = PortMapping(compute_peer_id(node.key.public), self._network.port_lease_s)
        self._router: UpnpRouter | None = None
        self._lease_end = 0.0
        self._renewing = trio.CancelScope()
        self._lock = trio.Lock()
        self._has_stopped = False
        self.state: RouterPort | None = None
        """The state of the port mapping; None unless the owner has agreed to one."""
        if self._network.open_port and self._network.announce:
            detail = "no router is asked: the address of --address or [network] announce is used"
            self.state = RouterPort("unused", detail, "to ask the router, empty that setting")
        elif self._network.open_port:
            self.state = RouterPort("asking", "asking the router to open a port")

    async def run(self) -> None:
        if not self._network.open_port or self._network.announce or self._has_stopped:
            return
        with trio.CancelScope() as self._renewing:
            while True:
                async with self._lock:
                    self._publish_state(await self._renew())
                await trio.sleep(min(_RENEW_SECONDS, self._network.port_lease_s / 3))

    async def leave(self) -> None:
        """Remove the port mapping at shutdown. The announced address is not withdrawn, because the
        node asks for the same port at its next start.
        """
        self._has_stopped = True
        self._renewing.cancel()
        if self._router is None or (port := self._mapping.port) is None:
            return
        try:
            with trio.fail_after(REMOVAL_TIMEOUT_SECONDS):
                async with self._lock:
                    await self._mapping.remove(self._router)
        except RouterError, trio.TooSlowError:
            expires = f"it expires within {self._network.port_lease_s} s"
            logger.warning(
                "the router did not remove the mapping of port %d; %s",
                port,
                "remove it in its settings" if self._mapping.is_permanent else expires,
                extra=about("port_mapping_left"),
            )

    @property
    def outside_host(self) -> str:
        return self._mapping.host

    def list_warnings(self) -> Iterator[str]:
        if self.state is not None and self.state.state == "failed":
            yield f"{self.state.detail}; {self.state.remedy}"

    async def _renew(self) -> RouterPort:
        route = find_gateway_route(self._node.transport.listen_addresses())
        if route is None:
            return RouterPort("unused", _NO_ROUTE, f"see [network] listen; or {FORWARD_BY_HAND}")
        try:
            address = await self._request_mapping(route)
        except RouterError as error:
            may_still_be_mapped = (
                isinstance(error, RouterSilent) and trio.current_time() < self._lease_end
            )
            last_address = self._node.outside_address if may_still_be_mapped else None
            return RouterPort("failed", error.detail, error.remedy, last_address)
        self._lease_end = trio.current_time() + self._network.port_lease_s
        _, _, host, _, port = address.split("/")
        detail = f"the router {route.gateway} forwards {host}:{port} to {route.host}:{route.port}"
        if int(port) != route.port:
            detail += f", since its port {route.port} was not available"
        if not self._mapping.is_permanent:
            return RouterPort("open", detail, "", address)
        remedy = "if this node is killed and not started again, remove it in the router's settings"
        return RouterPort("open", f"{detail}; it allows only a permanent mapping", remedy, address)

    async def _request_mapping(self, route: GatewayRoute) -> str:
        """Find the router and renew the mapping. Returns the outside multiaddr; raises
        RouterError."""
        try:
            upnp = await trio.to_thread.run_sync(
                import_module, "node.network.router.upnp", abandon_on_cancel=True
            )
        except ImportError as error:
            remedy = "install Econode again, with its dependencies"
            raise RouterError(f"the library for UPnP does not load: {error}", remedy) from None
        with trio.move_on_after(RENEWAL_TIMEOUT_SECONDS):
            if self._router is not None and self._router.route == route:
                try:
                    return await self._mapping.renew(self._router)
                except RouterError as error:  # after a reboot, it may answer at another URL
                    logger.debug("searching anew: %s", error, extra=about("router_sought"))
            self._router = router = await upnp.connect(route, await upnp.search(route))
            return await self._mapping.renew(router)
        raise RouterSilent(route.gateway)

    def _publish_state(self, state: RouterPort) -> None:
        """Announce the address, and log each change."""
        self._node.outside_address = state.address
        if state != self.state:
            text = "; ".join(filter(None, (state.detail, state.remedy)))
            # The first outcome is not logged as a warning, because the command that started the
            # node prints it.
            has_reported = self.state is not None and self.state.state != "asking"
            level = logging.WARNING if state.state == "failed" and has_reported else logging.INFO
            logger.log(level, "%s", text, extra=about("router_port", state=state.state))
        self.state = state
