"""A script that makes sockets in a container's network, and sends them over its standard input.

Its arguments are a descriptor of that namespace, an address family, and a count. The node cannot do
this itself, because only a process with one thread can enter a user namespace.
"""

import ctypes
import fcntl
import os
import socket
import sys

_GET_OWNER = 0xB701  # NS_GET_USERNS


def _send_sockets(network: int, family: int, count: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    for namespace in (fcntl.ioctl(network, _GET_OWNER), network):
        if libc.setns(namespace, 0):
            raise OSError(f"cannot enter its namespace: {os.strerror(ctypes.get_errno())}")
    sockets = [socket.socket(family) for _ in range(count)]
    with socket.socket(fileno=0) as node:
        socket.send_fds(node, [b"\0"], [each.fileno() for each in sockets])


if __name__ == "__main__":
    try:
        _send_sockets(*map(int, sys.argv[1:]))
    except OSError as error:
        sys.exit(str(error))
