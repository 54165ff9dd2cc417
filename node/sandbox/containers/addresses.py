"""Tells addresses of the public internet from those of the seller's machine and networks."""

import socket
import struct
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

_GLOBAL_V6 = ip_network("2000::/3")
_NON_PUBLIC_RANGES = (
    "192.0.0.0/24",
    "192.88.99.0/24",
    "168.63.129.16/32",
    "2001::/23",
    "2002::/16",
)
"""Ranges that some Pythons call global: protocols' own, Azure's host, and tunnels to IPv4."""
_SITE_BITS = 48
_WIDE_ROUTE_BITS = 7
"""The longest prefix that counts as a default route, which VPNs split into a few wide routes.
A route with a longer prefix leads to one of the owner's networks.
"""
_REQUEST = struct.Struct("=IHH8xBB6xIHH")  # nlmsghdr, rtmsg and one rtattr
_RESPONSE = struct.Struct("=4xH11xB5xB")  # the message's type, the prefix length, the route's type
_RTM_NEWROUTE = 24
_RTM_GETROUTE = 26
_NLM_F_REQUEST = 1
_RTM_F_FIB_MATCH = 0x2000
_RTA_DST = 1
_RTN_UNICAST = 1


def is_public(text: str) -> bool:
    """Whether a container may connect to this numeric address. Sends no packet. Raises OSError."""
    address = ip_address(text)
    if not address.is_global or address.is_multicast:
        return False
    if any(address in ip_network(network) for network in _NON_PUBLIC_RANGES):
        return False
    if isinstance(address, IPv4Address):
        return _takes_default_route(address)
    if address.scope_id or address not in _GLOBAL_V6:
        return False
    return _takes_default_route(address) and not _is_on_site(address)


def is_same_site(text: str, own_text: str) -> bool:
    """Whether two numeric addresses are equal, or share a site's IPv6 prefix."""
    own = ip_address(own_text)
    if isinstance(own, IPv6Address):
        return ip_address(text) in ip_network((own.packed, _SITE_BITS), strict=False)
    return ip_address(text) == own


def _takes_default_route(address: IPv4Address | IPv6Address) -> bool:
    """Whether the kernel's route to the address is the default route; see rtnetlink(7).

    The address alone does not show that: the machine and its LAN may have global addresses, too.
    """
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    size = len(address.packed)
    header = (_REQUEST.size + size, _RTM_GETROUTE, _NLM_F_REQUEST)
    address_bits = 8 * size
    attribute_bytes = 4 + size  # with the header of an rtattr
    request = _REQUEST.pack(
        *header, family, address_bits, _RTM_F_FIB_MATCH, attribute_bytes, _RTA_DST
    )
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as kernel:
        kernel.send(request + address.packed)
        message_type, prefix_bits, route_type = _RESPONSE.unpack_from(kernel.recv(4_096))
    return (
        message_type == _RTM_NEWROUTE
        and route_type == _RTN_UNICAST
        and prefix_bits <= _WIDE_ROUTE_BITS
    )


def _is_on_site(address: IPv6Address) -> bool:
    """Whether the address shares this machine's prefix, as the owner's other subnets do."""
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.connect((str(address), 1))
        own = probe.getsockname()[0]
    return is_same_site(str(address), own)
