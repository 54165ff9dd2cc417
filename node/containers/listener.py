"""A script that listens on a container's loopback, and sends the socket over its standard input.

Its arguments are the id of a process in the container, and the port. The node cannot do this
itself, because only a process with one thread can enter a user namespace.
"""

import ctypes
import fcntl
import os
import socket
import sys

_GET_OWNER = 0xB701  # NS_GET_USERNS


def _listen(pid: int, port: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    network = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
    for namespace in (fcntl.ioctl(network, _GET_OWNER), network):
        if libc.setns(namespace, 0):
            raise OSError(f"cannot enter its namespace: {os.strerror(ctypes.get_errno())}")
    with socket.create_server(("127.0.0.1", port)) as listener, socket.socket(fileno=0) as node:
        socket.send_fds(node, [b"\0"], [listener.fileno()])


if __name__ == "__main__":
    try:
        _listen(*map(int, sys.argv[1:]))
    except OSError as error:
        sys.exit(str(error))
