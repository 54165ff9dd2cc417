"""A line with a given rate and delay between two TAP devices, for kernels without netem.

`python -m devnet.slow_line FD FD MBIT ROUND_TRIP_MS` carries frames until its input closes.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque
from contextlib import suppress

_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_HEADER = 0x1002
_QUEUE_SECONDS = 0.2


def open_tap(name: str) -> int:
    """Create a device in this thread's network namespace. It lasts while the file is open."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TAP_WITHOUT_HEADER))
    return descriptor


class _Direction:
    def __init__(self, source: int, sink: int, mbit: float, delay_s: float) -> None:
        self._source = source
        self._sink = sink
        self._bytes_per_s = mbit * 125_000
        self._delay_s = delay_s
        self._free_s = 0.0
        self._frames: deque[tuple[float, bytes]] = deque()

    def advance(self) -> float:
        """Move the frames that are due, and return the time until the next one."""
        now_s = time.monotonic()
        with suppress(BlockingIOError):
            while frame := os.read(self._source, 65_536):
                if self._free_s < now_s + _QUEUE_SECONDS:
                    self._free_s = max(self._free_s, now_s) + len(frame) / self._bytes_per_s
                    self._frames.append((self._free_s + self._delay_s, frame))
        while self._frames and self._frames[0][0] <= now_s:
            with suppress(OSError):  # the device is down, and the frame is lost
                os.write(self._sink, self._frames.popleft()[1])
        return self._frames[0][0] - now_s if self._frames else 1.0


def _carry(one: int, other: int, mbit: float, round_trip_ms: float) -> None:
    delay_s = round_trip_ms / 2_000
    directions = _Direction(one, other, mbit, delay_s), _Direction(other, one, mbit, delay_s)
    while True:
        wait_s = max(0.001, min(each.advance() for each in directions))
        if 0 in select.select([0, one, other], [], [], wait_s)[0]:
            return


if __name__ == "__main__":
    _carry(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]), float(sys.argv[4]))
