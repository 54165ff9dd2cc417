"""Speaks UPnP with one router, through async-upnp-client.

The library encodes and decodes the messages. This module sends and receives them, so that they go
only to the gateway, within bounds of size and time, and on trio. It is imported only once the owner
has agreed to open a port.
"""

import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

import httpx
import trio
from async_upnp_client.client import UpnpRequester, UpnpService
from async_upnp_client.client_factory import UpnpFactory
from async_upnp_client.const import HttpRequest, HttpResponse
from async_upnp_client.exceptions import UpnpActionError
from async_upnp_client.ssdp import build_ssdp_search_packet, decode_ssdp_packet

from node.network.router.errors import BadAnswer, RouterError, RouterRefused, RouterSilent
from node.network.router.way import GatewayRoute

SEARCH_SECONDS_MAX = 4.0
DATAGRAM_BYTES_MAX = 2_048
REQUEST_SECONDS_MAX = 5.0
ANSWER_BYTES_MAX = 128 * 1024
DESCRIPTIONS_MAX = 32
_SSDP_MULTICAST_ADDRESS = ("239.255.255.250", 1900)
_DEVICES = tuple(f"urn:schemas-upnp-org:device:InternetGatewayDevice:{n}" for n in (1, 2))
_SERVICES = (":WANIPConnection:", ":WANPPPConnection:")


class UpnpEntry(NamedTuple):
    """A port mapping on a router: the local host and port to which an outside port is forwarded,
    and the mapping's description in the router's settings.
    """

    host: str
    port: int
    label: str


async def search(route: GatewayRoute) -> str:
    """Discover the gateway by SSDP, and return the URL of its UPnP description. Replies from other
    devices are ignored. Raises RouterSilent.
    """
    with (
        trio.move_on_after(SEARCH_SECONDS_MAX),
        suppress(OSError),
        trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp,
    ):
        await udp.bind((route.host, 0))
        udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(route.host))
        while True:
            # Ask the gateway directly as well as by multicast: this machine's firewall may admit
            # only replies from an address that was asked directly.
            for target in (_SSDP_MULTICAST_ADDRESS, (route.gateway, _SSDP_MULTICAST_ADDRESS[1])):
                for device in _DEVICES:
                    await udp.sendto(
                        build_ssdp_search_packet(_SSDP_MULTICAST_ADDRESS, 1, device), target
                    )
            with trio.move_on_after(SEARCH_SECONDS_MAX / 3):
                while True:
                    data, sender = await udp.recvfrom(DATAGRAM_BYTES_MAX)
                    if sender[0] == route.gateway and (url := _parse_location(data, sender)):
                        return url
    raise RouterSilent(route.gateway)


def _parse_location(data: bytes, sender: tuple[str, int]) -> str | None:
    try:
        _, headers = decode_ssdp_packet(data, None, sender)
    except Exception:  # the library names no errors for damaged packets
        return None
    if headers.get("st") in _DEVICES:
        return headers.get("location")
    return None


class _Requester(UpnpRequester):
    """Sends the UPnP library's HTTP requests, and only to the gateway. It follows no redirects, and
    uses no proxy and no compression.
    """

    def __init__(self, route: GatewayRoute) -> None:
        self._route = route
        self._descriptions_fetched = 0

    async def async_http_request(self, http_request: HttpRequest) -> HttpResponse:
        gateway = self._route.gateway
        method = http_request.method
        url = httpx.URL(http_request.url)
        if (url.scheme, url.host) != ("http", gateway):
            raise BadAnswer(gateway, f"it points to {str(url)[:80]!a}, not to http://{gateway}")
        if method == "GET":
            self._descriptions_fetched += 1
        if self._descriptions_fetched > DESCRIPTIONS_MAX:
            raise BadAnswer(gateway, f"it names more than {DESCRIPTIONS_MAX} descriptions")
        request = httpx.Request(
            method, url, headers=http_request.headers, content=http_request.body
        )
        with trio.move_on_after(REQUEST_SECONDS_MAX), suppress(httpx.NetworkError):
            return await self._exchange(request)
        raise RouterSilent(gateway)

    async def _exchange(self, request: httpx.Request) -> HttpResponse:
        # There is no TLS here, so no certificates need to be loaded.
        async with httpx.AsyncHTTPTransport(verify=False, local_address=self._route.host) as http:
            response = await http.handle_async_request(request)
            body = bytearray()
            with trio.CancelScope() as reading:
                async for part in response.aiter_raw():
                    body += part
                    if len(body) > ANSWER_BYTES_MAX:
                        reading.cancel()  # unlike a break, this closes httpx's nested generators
        if len(body) > ANSWER_BYTES_MAX:
            raise BadAnswer(self._route.gateway, f"it is longer than {ANSWER_BYTES_MAX} bytes")
        return HttpResponse(
            response.status_code, dict(response.headers), body.decode(errors="replace")
        )


@contextmanager
def _translate_errors(gateway: str) -> Iterator[None]:
    """Turns the errors of the library into RouterError."""
    try:
        yield
    except RouterError:
        raise
    except UpnpActionError as error:
        raise RouterRefused(gateway, error.error_code) from None
    except Exception as error:  # bad XML causes errors of many kinds
        raise BadAnswer(gateway, f"it is not valid UPnP ({type(error).__name__})") from None


class UpnpRouter:
    """The UPnP service of a router's internet connection. All methods raise RouterError."""

    def __init__(self, route: GatewayRoute, service: UpnpService) -> None:
        self.route = route
        self._service = service

    async def read_outside_address(self) -> str:
        """The text that the router gives as its outside address; empty if it has none."""
        try:
            return str((await self._call("GetExternalIPAddress")).get("NewExternalIPAddress") or "")
        except RouterRefused:
            return ""

    async def look_up(self, port: int) -> UpnpEntry:
        """The mapping of an outside port. Raises RouterRefused, with the code 714 if there is
        none."""
        fields = await self._call("GetSpecificPortMappingEntry", **_make_mapping_key(port))
        with _translate_errors(self.route.gateway):
            label = str(fields.get("NewPortMappingDescription"))
            return UpnpEntry(
                str(fields["NewInternalClient"]), int(fields["NewInternalPort"]), label
            )

    async def add(self, port: int, label: str, seconds: int) -> None:
        """Forward an outside port to this node for `seconds`, or renew that mapping. With 0 seconds
        the mapping never expires.
        """
        await self._call(
            "AddPortMapping",
            **_make_mapping_key(port),
            NewInternalPort=self.route.port,
            NewInternalClient=self.route.host,
            NewEnabled=True,
            NewPortMappingDescription=label,
            NewLeaseDuration=seconds,
        )

    async def delete(self, port: int) -> None:
        await self._call("DeletePortMapping", **_make_mapping_key(port))

    async def _call(self, action: str, **arguments: Any) -> Mapping[str, Any]:
        with _translate_errors(self.route.gateway):
            return await self._service.action(action).async_call(**arguments)


def _make_mapping_key(port: int) -> dict[str, Any]:
    return {"NewRemoteHost": "", "NewExternalPort": port, "NewProtocol": "TCP"}


async def connect(route: GatewayRoute, url: str) -> UpnpRouter:
    """Connect to the router that the URL describes. Of several internet connections, the first that
    is online is chosen. Raises RouterError."""
    with _translate_errors(route.gateway):
        device = await UpnpFactory(_Requester(route), non_strict=True).async_create_device(url)
    routers = [
        UpnpRouter(route, service)
        for service in device.all_services
        if any(kind in service.service_type for kind in _SERVICES)
    ]
    if not routers:
        raise BadAnswer(route.gateway, "it describes no service that opens ports")
    for router in routers[:-1]:
        if await router.read_outside_address() not in ("", "0.0.0.0"):
            return router
    return routers[-1]
