"""Estimates how fast a connection carries bulk data to its peer, from the kernel's measurements."""

import socket
import struct
import sys
from collections import deque
from typing import NamedTuple

import trio

BULK_BYTES = 32 << 10
"""The smallest write that is sampled. Smaller ones measure latency rather than bandwidth."""
VALID_SECONDS = 600.0
"""The lifetime of an estimate. Without one, a once slow connection might never be retried."""
_SAMPLES_NEEDED = 4
_SAMPLES_KEPT = 32
_DELIVERY_RATE = struct.Struct("=160xQ")
"""The field `tcpi_delivery_rate` of Linux's `struct tcp_info`."""


def read_delivery_rate(tcp: trio.socket.SocketType) -> int:
    """The bytes a second that the peer has lately acknowledged; 0 if the system does not say."""
    if sys.platform != "linux":
        return 0
    try:
        info = tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _DELIVERY_RATE.size)
        return int(_DELIVERY_RATE.unpack(info)[0])
    except OSError, struct.error:
        return 0


class _Sample(NamedTuple):
    rate: int
    plain_bytes: int
    wire_bytes: int


class LinkSpeed:
    """One connection's speed. Rates are in bytes a second, and 0 while they are unknown."""

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque(maxlen=_SAMPLES_KEPT)
        self._valid_until_s = 0.0

    def note(self, rate: int, plain_bytes: int, wire_bytes: int) -> None:
        """Record a write's size before and after compression, and the delivery rate after it."""
        self._expire()
        self._samples.append(_Sample(rate, plain_bytes, wire_bytes))
        self._valid_until_s = trio.current_time() + VALID_SECONDS

    def estimate_wire_rate(self) -> int:
        """The upper quartile of the samples, because TCP begins each transfer slowly."""
        self._expire()
        if len(self._samples) < _SAMPLES_NEEDED:
            return 0
        return sorted(self._samples)[len(self._samples) * 3 // 4].rate

    def estimate_data_rate(self) -> int:
        """The rate for data that compresses as well as the latest did."""
        if not (rate := self.estimate_wire_rate()):
            return 0
        plain_bytes = sum(sample.plain_bytes for sample in self._samples)
        return rate * plain_bytes // sum(sample.wire_bytes for sample in self._samples)

    def _expire(self) -> None:
        if trio.current_time() > self._valid_until_s:
            self._samples.clear()
