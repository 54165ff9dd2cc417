"""A UDP socket that sends to and receives from the multicast group of mDNS."""

import contextlib
import errno
import socket
import sys
from collections.abc import Iterable
from ipaddress import IPv4Interface

import trio

from node.machine.ports import share_port
from node.network.nearby.packets import PACKET_BYTES_MAX

GROUP = "224.0.0.251"
PORT = 5353
PACKETS_PER_SECOND_MAX = 100
"""The most packets read in a second. The kernel drops the rest of a flood."""
_IP_MULTICAST_ALL = 49
"""A socket option of Linux that Python has no constant for."""


class MulticastGroup:
    """A socket that has joined the mDNS multicast group on the interfaces `places`.

    Use it in a `with` block, which closes it. The constructor raises OSError.
    """

    def __init__(self, places: Iterable[IPv4Interface]) -> None:
        self._hosts = [interface.ip.packed for interface in places]
        raw_socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        try:
            share_port(raw_socket)  # as every mDNS program does
            # Receive only on the joined interfaces, which is the default on other systems.
            if sys.platform == "linux":
                raw_socket.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)
            # Binding 0.0.0.0 would steal other programs' unicast packets.
            raw_socket.bind((GROUP, PORT))
            for host in self._hosts:
                _join(raw_socket, socket.inet_aton(GROUP) + host)
        except OSError:
            raw_socket.close()
            raise
        self._socket = trio.socket.from_stdlib_socket(raw_socket)

    def __enter__(self) -> MulticastGroup:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    async def say(self, packet: bytes) -> None:
        """Multicast a packet on each interface, ignoring those that fail."""
        for host in self._hosts:
            with contextlib.suppress(OSError):  # a cable may be out; try the others
                self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, host)
                await self._socket.sendto(packet, (GROUP, PORT))

    async def hear(self) -> bytes:
        """Receive the next packet from any sender, within the rate limit."""
        while True:
            await trio.sleep(1 / PACKETS_PER_SECOND_MAX)
            with contextlib.suppress(OSError):
                return await self._socket.recv(PACKET_BYTES_MAX)


def _join(raw_socket: socket.socket, membership: bytes) -> None:
    try:
        raw_socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:  # this interface has joined under another address
            raise
