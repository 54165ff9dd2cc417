"""A script that opens descriptors in a container's namespace, and sends them over its input.

Its first argument is a descriptor of that namespace. Then come a file's path, or an address family
and a count of sockets. The node cannot do this itself, because only a process with one thread can
enter a user namespace.
"""

import ctypes
import fcntl
import os
import socket
import sys

_GET_OWNER = 0xB701  # NS_GET_USERNS


def _enter(namespace: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    for each in (fcntl.ioctl(namespace, _GET_OWNER), namespace):
        if libc.setns(each, 0):
            raise OSError(f"cannot enter its namespace: {os.strerror(ctypes.get_errno())}")


def _open(what: str, count: str = "") -> list[int]:
    if not count:
        return [os.open(what, os.O_RDONLY)]
    return [socket.socket(int(what)).detach() for _ in range(int(count))]


if __name__ == "__main__":
    try:
        _enter(int(sys.argv[1]))
        with socket.socket(fileno=0) as node:
            socket.send_fds(node, [b"\0"], _open(*sys.argv[2:]))
    except OSError as error:
        sys.exit(str(error))
