"""Parses and formats network addresses: multiaddrs, host:port, WebSocket URLs, PEERID@ADDRESS."""

import ipaddress
import re
import socket
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from econode.text.quantities import Unclear, read_whole, tidy
from identity import keys
from identity.errors import InvalidKey
from node.machine.engines import is_bridged
from node.problem import Problem

PORT_MAX = 65_535
_TCP = re.compile(
    r"/(ip4|ip6|dns|dns4|dns6)/([^/\s]{1,253})/tcp/([^/\s]+)(/ws|/wss|/tls/ws)?(?:/p2p/[^/\s]+)?"
)
"""Matches /dns4/node.example/tcp/443/wss. Groups: protocol, host, port, WebSocket suffix."""
_URL = re.compile(r"(wss?)://([^/\s]+?)(:[^:/\s\]]+)?/?", re.IGNORECASE)
"""Matches wss://node.example:8443. Groups: scheme, host, port with its colon."""
_HOST_PORT = re.compile(r"(?:\[([^\]/\s]+)\]|([^:/\s\[\]]{1,253})):([^:/\s]+)")
"""Matches [2001:db8::7]:4710 or node.example:4710. Groups: IPv6 host, other host, port."""
_HOST = re.compile(r"(?!-)[\w-]{1,63}(?:\.(?!-)[\w-]{1,63})*\.?")
_WILDCARD = re.compile(r"/ip4/0\.0\.0\.0/|/ip6/[0:]+/")
_LOOPBACK = re.compile(r"/ip4/127\.|/ip6/::1/")
_FAMILIES = {"ip4": (ipaddress.IPv4Address, "IPv4"), "ip6": (ipaddress.IPv6Address, "IPv6")}
_LOCAL_NAMES = (".local", ".localhost", ".lan", ".internal", ".home.arpa")
_EXAMPLE = "give a multiaddr such as /ip4/192.0.2.7/tcp/4710 or /dns4/node.example/tcp/1"
# Addresses reserved for documentation (RFC 5737, RFC 3849). Nothing is sent to them: connecting a
# datagram socket only consults the routing table.
_PROBE_TARGETS = {socket.AF_INET: "192.0.2.1", socket.AF_INET6: "2001:db8::1"}


class WebAddress(NamedTuple):
    """The parts of a WebSocket multiaddr. `host` is ASCII, and safe in an HTTP header."""

    kind: str
    host: str
    port: int
    is_secure: bool

    @property
    def tcp(self) -> str:
        """The multiaddr of the underlying TCP port."""
        return f"/{self.kind}/{self.host}/tcp/{self.port}"

    @property
    def authority(self) -> str:
        """Host and port as HTTP writes them."""
        if self.kind == "ip6":
            return f"[{self.host}]:{self.port}"
        return f"{self.host}:{self.port}"


def is_websocket(address: str) -> bool:
    """Whether a multiaddr is a WebSocket's."""
    return address.endswith(("/ws", "/wss"))


def parse_websocket(address: str) -> WebAddress:
    """Check and split a multiaddr for which `is_websocket` holds. Raises Unclear."""
    _, kind, host, _, port, *rest = read_address(address).split("/")
    try:
        host = host.encode("idna").decode()
    except UnicodeError:
        host = ""
    if not rest or not re.fullmatch(r"[\w.:-]+", host, re.ASCII):
        raise Unclear(f"{address!r} is not the address of a WebSocket")
    return WebAddress(kind, host, int(port), is_secure=rest != ["ws"])


def format_tcp_address(host: str, port: int) -> str:
    """The multiaddr of an IP address and a TCP port."""
    return f"/{'ip6' if ':' in host else 'ip4'}/{host}/tcp/{port}"


def has_port_zero(address: str) -> bool:
    """Whether a multiaddr has port 0, which lets the system choose one."""
    return address.split("/")[3:5] == ["tcp", "0"]


def read_address(text: str) -> str:
    """Convert a TCP or WebSocket address to a multiaddr. Raises Unclear.

    Accepts multiaddrs such as /ip4/192.0.2.7/tcp/4710 and /dns4/node.example/tcp/443/wss, and the
    forms 192.0.2.7:4710, [2001:db8::7]:4710, node.example:4710 and wss://node.example.
    """
    plain = tidy(text)
    suffix = ""
    if plain.startswith("/"):
        match = _TCP.fullmatch(plain)
        if match is None:
            raise Unclear(
                f"{text!r} is not an address: only TCP is supported, /ip4/HOST/tcp/PORT, and"
                " WebSocket, with /ws or /wss after that"
            )
        kind = match[1]
        host = match[2]
        port = match[3]
        suffix = match[4] or ""
    elif url := _URL.fullmatch(plain):
        suffix = f"/{url[1].lower()}"
        default_port = ":80" if suffix == "/ws" else ":443"
        kind, host, port = _split_host_port(url[2] + (url[3] or default_port), text)
    else:
        kind, host, port = _split_host_port(plain, text)
    if kind in _FAMILIES:
        parse, name = _FAMILIES[kind]
        try:
            parse(host)
        except ValueError:
            raise Unclear(
                f"{text!r} is not an address: {host} is not a valid {name} address"
            ) from None
    elif not _HOST.fullmatch(host):
        raise Unclear(f"{text!r} is not an address: {host} is not a host name")
    try:
        number = read_whole(port, 0, PORT_MAX)
    except Unclear:
        raise Unclear(
            f"{text!r} is not an address: {port} is not a port from 0 to {PORT_MAX}"
        ) from None
    return f"/{kind}/{host}/tcp/{number}{suffix}"


def _split_host_port(plain: str, text: str) -> tuple[str, str, str]:
    """Split `host:port` into its multiaddr protocol (ip4, ip6 or dns4), host and port."""
    match = _HOST_PORT.fullmatch(plain)
    if match is None:
        reason = ""
        if plain.count(":") > 1 and "//" not in plain:
            reason = ": an IPv6 address goes in brackets before its port, [2001:db8::7]:4710"
        elif ":" not in plain and _HOST.fullmatch(plain):
            reason = ": it has no port"
        raise Unclear(f"{text!r} is not an address{reason}")
    ipv6_host, host, port = match.groups()
    if ipv6_host is not None:
        return "ip6", ipv6_host, port
    is_number = host.replace(".", "").isdecimal()
    return "ip4" if is_number else "dns4", host, port


def check_address(text: str, where: str) -> str:
    """Parse an address for this node to listen on or dial, as a multiaddr. Raises Problem."""
    try:
        return read_address(text)
    except Unclear as error:
        raise Problem("invalid-address", str(error), where=where, remedy=_EXAMPLE) from None


def check_dialable(text: str, where: str) -> str:
    """Parse an address for others to dial, as a multiaddr.

    Raises Problem if it is invalid, is a wildcard or has port 0.
    """
    address = check_address(text, where)
    if is_wildcard(address) or has_port_zero(address):
        raise Problem(
            "invalid-address",
            f"{text!r} works for listening, but peers cannot connect to it",
            where=where,
            remedy="name the machine's own address and the port that its node listens on",
        )
    return address


def is_wildcard(address: str) -> bool:
    """Whether a multiaddr stands for all addresses of a machine (0.0.0.0 or ::)."""
    return _WILDCARD.match(address) is not None


def list_dialable(listen: Iterable[str]) -> tuple[str, ...]:
    """The addresses at which others can dial these listening addresses.

    A wildcard that resolves only to the loopback is left out, unless nothing else remains.
    """
    pairs = [(address, find_dialable(address)) for address in listen]
    usable = [
        dialable for bound, dialable in pairs if bound == dialable or not _LOOPBACK.match(dialable)
    ]
    return tuple(dict.fromkeys(usable or [dialable for _, dialable in pairs]))


def find_outward_port(listen: Iterable[str]) -> int:
    """The port of the first plain TCP listener that other machines reach; 0 if there is none."""
    outward = (
        address for address in listen if not _LOOPBACK.match(address) and not is_websocket(address)
    )
    return next((int(address.split("/")[4]) for address in outward), 0)


def find_dialable(listen: str) -> str:
    """`listen` as others dial it: a wildcard becomes this machine's address on its main route."""
    if "/ip4/0.0.0.0/" in listen:
        return listen.replace("0.0.0.0", _find_own_address(socket.AF_INET, "127.0.0.1"))
    if "/ip6/::/" in listen:
        return listen.replace("/::/", f"/{_find_own_address(socket.AF_INET6, '::1')}/")
    return listen


def _find_own_address(family: socket.AddressFamily, loopback: str) -> str:
    """This machine's IP address on its default route, or else of any interface, or `loopback`."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((_PROBE_TARGETS[family], 9))
            return str(probe.getsockname()[0])
    except OSError:
        return next(_list_interface_addresses(family), loopback)


def _list_interface_addresses(family: socket.AddressFamily) -> Iterator[str]:
    import ifaddr

    for adapter in ifaddr.get_adapters():
        for interface in adapter.ips:
            address = ipaddress.ip_address(
                interface.ip if isinstance(interface.ip, str) else interface.ip[0]
            )
            is_wanted = (address.version == 4) == (family == socket.AF_INET)
            if is_wanted and not address.is_loopback and not address.is_link_local:
                yield str(address)


def is_public(address: str) -> bool:
    """Whether a multiaddr may be reached from the internet, as far as its host shows."""
    kind, host = address.split("/")[1:3]
    if kind in _FAMILIES:
        return ipaddress.ip_address(host).is_global
    return "." in host.rstrip(".") and not host.rstrip(".").endswith(_LOCAL_NAMES)


def describe_reach(address: str) -> str:
    """Say who can reach a multiaddr, in a clause such as "which no other machine reaches"."""
    kind, host = address.split("/")[1:3]
    if _LOOPBACK.match(address) or host == "localhost":
        return "which no other machine reaches"
    if is_bridged(host):
        return "which only other containers in the same container network reach"
    if kind in _FAMILIES and not ipaddress.ip_address(host).is_global:
        return "which only machines in your local network or VPN reach"
    return "whose port your firewall must let in"


def advise_publishing(address: str) -> str:
    """How other machines get to reach a container's own multiaddr; empty for any other address."""
    _, _, host, _, port, *_ = address.split("/")
    if not is_bridged(host):
        return ""
    return (
        f"for other machines, publish the port by `-p {port}:{port}`, and add `--address"
        f" HOST:{port}` with the address of the machine that runs this container"
    )


def render_host_port(address: str) -> str:
    """A plain TCP multiaddr as HOST:PORT, which people know. Any other stays as it is."""
    if not (matched := re.fullmatch(r"/(ip[46]|dns[46]?)/([^/]+)/tcp/(\d+)", address)):
        return address
    family, host, port = matched.groups()
    return f"[{host}]:{port}" if family == "ip6" else f"{host}:{port}"


def parse_relay(text: str) -> tuple[bytes, str]:
    """The key and the multiaddr in a relay's `PEERID@ADDRESS`. Raises Unclear."""
    peer, _, location = tidy(text).partition("@")
    try:
        key = keys.parse_peer_id(peer)
        keys.check_public_key(key)
    except InvalidKey:
        raise Unclear(f"{text!r} is not PEERID@ADDRESS, as `econode relay` prints it") from None
    address = read_address(location)
    if is_wildcard(address) or has_port_zero(address):
        raise Unclear(f"nobody can connect to a relay at {address}")
    return key, address


def parse_identity(text: str, address: str | None) -> tuple[str, str]:
    """Return the PeerId and the address in `text`. Raises Problem.

    `text` is `PEERID@MULTIADDR`, `MULTIADDR/p2p/PEERID`, or a bare PeerId if `address` is given.
    """
    plain = tidy(text)
    if "/p2p/" in plain and "@" not in plain:
        embedded, _, peer = plain.rpartition("/p2p/")
    else:
        peer, _, embedded = plain.partition("@")
    peer = peer.strip()
    try:
        keys.check_public_key(keys.parse_peer_id(peer))
    except InvalidKey as error:
        raise Problem(
            "invalid-peer",
            str(error),
            where="PEERID",
            remedy="give the line that `econode id` prints on the peer's machine",
        ) from None
    addresses = {
        check_dialable(candidate, "the address of the new member")
        for candidate in (embedded, address)
        if candidate
    }
    if len(addresses) > 1:
        raise Problem(
            "invalid-address",
            f"the new member was given two addresses: {embedded} and {address}",
            where="--address",
            remedy="give one of them",
        )
    if not addresses:
        raise Problem(
            "invalid-address",
            f"no address for {peer}",
            where="--address",
            remedy="give PEERID@MULTIADDR as `econode id` prints it, or --address MULTIADDR",
        )
    return peer, addresses.pop()
