"""The format of a direct pack: a batch of calls that goes straight to one seller, without a task.

The input is a `PackHead` followed by a pack (`pack_format.py`), and the output is that pack's
result. In that result, the status `LEFT_OUT` marks a call that was not run. With the status
`REJECTED`, the payload is a `PackFailure` byte followed by the reason as text. A pack's allowance
is the most run time that may be billed for it.

A program sends packs to its own node over a line: one WebSocket with many packs in flight. In each
direction, the WebSocket's binary messages together form one stream of frames. A frame is the header
`FRAME` and a body. Numbers are big-endian. The module needs only the standard library.
"""

import enum
import mmap
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from econode.formats.pack_format import InvalidPack, decode_items, encode_items

SUBPROTOCOL = "econode-packs"
DIRECT_BYTES_MAX = 64 << 20
"""The size limit of a direct pack's input, and of its output."""
MS_MAX = (1 << 32) - 1
ALLOWANCE_MS_MIN = 1_000
"""The smallest allowance. A seller notices the end of an allowance up to 100 ms late, and cannot
bill that time, so much shorter allowances would waste too much."""
MICRO = 1_000_000
"""Prices are in millionths of a credit."""

FRAME = struct.Struct(">cII")
"""A frame's header: its kind, the number of its pack, and the size of its body."""
RUN, CANCEL, DONE, FAILED = b"r", b"c", b"d", b"f"
"""A program sends `RUN` and `CANCEL`. The node ends each pack by `DONE` or `FAILED`."""
TARGET = struct.Struct(">64sI")
"""The start of a `RUN` frame's body, before the input: the seller's PeerId, and the smallest
allowance, in milliseconds, with which the pack is worth running."""
DURABLE_RUN, NOTICE = b"R", b"n"
"""`DURABLE_RUN` is like `RUN`, for a seller that keeps runs. Sent again on a later line, it resumes
its run; without an input it does only that. A `NOTICE` is a line of text on why such a run stalls.
"""
RUN_TERMS = struct.Struct(">16sI?")
"""Follows `TARGET` in a `DURABLE_RUN` frame: the run's id, its time limit in milliseconds, and
whether it goes on if the line closes."""
BILL = struct.Struct(">QII")
"""The start of the body of a `DONE` or `FAILED` frame: the price in millionths of a credit, the
billed milliseconds, and the allowance that the pack got. The output follows in `DONE`, and the
error as JSON in `FAILED`."""

_HEAD = struct.Struct(">IIIIQ")
_BODY_BYTES_MAX = DIRECT_BYTES_MAX + max(TARGET.size + RUN_TERMS.size, BILL.size)
_LARGE_BODY_BYTES = 4 << 20


class PackFailure(bytes, enum.Enum):
    """Why a call in a direct pack has no result."""

    CALL = b"c"
    """The call has crashed, or has hit one of the seller's limits."""
    SELLER = b"s"
    """The seller cannot run this function at all, for example because it cannot get a package."""
    ALLOWANCE = b"a"
    """The call was running when the pack's allowance ran out."""


class PackHead(NamedTuple):
    """The terms of a direct pack. At most `allowance_ms` of run time are billed. If the seller has
    no free worker process within `queue_timeout_ms`, it runs none of the calls. `cores` and
    `memory_bytes` are what each call needs; 0 leaves that to the seller."""

    allowance_ms: int
    queue_timeout_ms: int
    calls: int
    cores: int = 0
    memory_bytes: int = 0


def encode_input(head: PackHead, items: Sequence[bytes]) -> bytes:
    return _HEAD.pack(*head) + encode_items(items)


def read_head(data: bytes) -> PackHead:
    """Read the `PackHead` at the start of a direct pack. Raises InvalidPack."""
    if len(data) < _HEAD.size:
        raise InvalidPack(f"expected a head of {_HEAD.size} bytes, got {len(data)}")
    return PackHead(*_HEAD.unpack_from(data))


def decode_input(data: bytes) -> tuple[PackHead, list[bytes]]:
    """Split a direct pack into its head and its calls' inputs. Raises InvalidPack."""
    head = read_head(data)
    return head, decode_items(data[_HEAD.size :], head.calls)


def replace_head(data: bytes, head: PackHead) -> bytes:
    return _HEAD.pack(*head) + data[_HEAD.size :]


class FrameParser:
    """Splits one direction of a line into its frames."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._large: tuple[bytes, int, mmap.mmap] | None = None
        """The kind, number and body of a large frame that has arrived in part."""

    @property
    def is_partial(self) -> bool:
        """Whether a frame has begun and is not complete."""
        return bool(self._unread or self._large)

    def feed(self, data: bytes | bytearray) -> Iterator[tuple[bytes, int, memoryview]]:
        """Add received bytes, and yield the kind, the pack's number and the body of each frame that
        is now complete. Raises InvalidPack."""
        rest = memoryview(data)
        if self._large is not None:
            kind, number, body = self._large
            rest = rest[body.write(rest[: len(body) - body.tell()]) :]
            if body.tell() == len(body):
                self._large = None
                yield kind, number, memoryview(body)
        self._unread += rest
        while len(unread := self._unread) >= FRAME.size:
            kind, number, size = FRAME.unpack_from(unread)
            if size > _BODY_BYTES_MAX:
                raise InvalidPack(
                    f"expected a frame of at most {_BODY_BYTES_MAX} bytes, got {size}"
                )
            if len(unread) < (end := FRAME.size + size):
                if size >= _LARGE_BODY_BYTES:
                    self._large = kind, number, (body := _reserve(size))
                    body.write(unread[FRAME.size :])
                    unread.clear()
                return
            if end > len(unread) // 2:  # copy the smaller part
                frame = unread
                self._unread = unread[end:]
            else:
                frame = unread[:end]
                del unread[:end]
            yield kind, number, memoryview(frame)[FRAME.size : end]


def _reserve(size: int) -> mmap.mmap:
    """Memory in huge pages, if Linux has them. Filling small pages takes several times as long."""
    if not hasattr(mmap, "MADV_HUGEPAGE"):
        return mmap.mmap(-1, size)
    memory = mmap.mmap(-1, size, mmap.MAP_PRIVATE)
    with suppress(OSError):  # the kernel was built without them
        memory.madvise(mmap.MADV_HUGEPAGE)
    return memory
