"""Saves a connection's TCP slow start for its first bulk data.

Cubic, Linux's default, ends slow start for good once round trips grow. They grow whenever the peer
sends a file, even if this side sends only requests. This side's first large result would then take
seconds to reach the line's speed. Reno lacks that rule, and every user may choose it.
"""

import socket
import sys
from contextlib import suppress

import trio

_NAME_BYTES = 16


def postpone_cubic(tcp: trio.socket.SocketType) -> bool:
    """Switch a socket that uses Cubic to Reno. Returns whether it was switched."""
    if sys.platform == "linux":
        with suppress(OSError):  # the connection has ended, or the system forbids the choice
            name = tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, _NAME_BYTES)
            if name.rstrip(b"\0") == b"cubic":
                tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
                return True
    return False


def resume_cubic(tcp: trio.socket.SocketType) -> None:
    with suppress(OSError):  # Reno works too
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
