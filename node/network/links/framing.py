"""Frames on a byte stream: a 4-byte big-endian length, then that many bytes. No I/O here."""

from collections import deque

FRAME_BYTES_MAX = 4 * 1024 * 1024  # a longer frame is refused before memory is allocated for it
QUEUE_FRAMES_MAX = 16_384
QUEUE_BYTES_MAX = 16 * 1024 * 1024
WRITE_BYTES_MAX = 256 * 1024  # frames joined into one write
_LENGTH_BYTES = 4


def count_wire_bytes(frame: bytes) -> int:
    """The size of `frame` on the stream, with its length prefix."""
    return _LENGTH_BYTES + len(frame)


class FrameViolation(Exception):
    """The peer announced a frame of no bytes, or of too many."""


def cut_frames(data: bytes | bytearray, size_max: int = FRAME_BYTES_MAX) -> tuple[list[bytes], int]:
    """The complete frames that `data` begins with, and where they end. Raises FrameViolation."""
    frames = []
    offset = 0
    end = len(data)
    while end - offset >= _LENGTH_BYTES:
        start = offset + _LENGTH_BYTES
        size = int.from_bytes(data[offset:start])
        if not 0 < size <= size_max:
            raise FrameViolation(f"expected a peer message of 1 to {size_max} bytes, got {size}")
        if end - start < size:
            break
        offset = start + size
        frames.append(bytes(memoryview(data)[start:offset]))
    return frames, offset


class FrameSplitter:
    """Cuts received chunks into frames; holds at most one unfinished frame."""

    def __init__(self, size_max: int = FRAME_BYTES_MAX) -> None:
        self._buffer = bytearray()
        self._size_max = size_max

    @property
    def is_partial(self) -> bool:
        """A frame has begun and is not complete."""
        return bool(self._buffer)

    def feed(self, chunk: bytes) -> list[bytes]:
        """The frames that `chunk` completes. Raises FrameViolation."""
        self._buffer += chunk
        frames, end = cut_frames(self._buffer, self._size_max)
        del self._buffer[:end]
        return frames


class OutQueue:
    """Frames waiting for one peer, bounded in count and bytes."""

    def __init__(self) -> None:
        self._frames: deque[bytes] = deque()
        self.bytes = 0

    def __len__(self) -> int:
        return len(self._frames)

    def count_wire_bytes(self) -> int:
        return self.bytes + _LENGTH_BYTES * len(self._frames)

    def put(self, frame: bytes) -> bool:
        """False when the queue is full. Raises ValueError for a frame nobody would accept."""
        if not 0 < len(frame) <= FRAME_BYTES_MAX:
            raise ValueError(f"a frame has 1 to {FRAME_BYTES_MAX} bytes, this one {len(frame)}")
        if len(self._frames) >= QUEUE_FRAMES_MAX or self.bytes + len(frame) > QUEUE_BYTES_MAX:
            return False
        self._frames.append(frame)
        self.bytes += len(frame)
        return True

    def take(self) -> tuple[bytes, int]:
        """Dequeue the frames for one write: at least one, and up to about WRITE_BYTES_MAX in all.

        Returns the joined frames with their length prefixes, and the number of frames.
        """
        parts: list[bytes] = []
        size = 0
        while self._frames and (not parts or size + len(self._frames[0]) < WRITE_BYTES_MAX):
            frame = self._frames.popleft()
            self.bytes -= len(frame)
            parts += (len(frame).to_bytes(_LENGTH_BYTES), frame)
            size += len(frame) + _LENGTH_BYTES
        return b"".join(parts), len(parts) // 2

    def clear(self) -> int:
        """Drop all frames, and return their number."""
        count = len(self._frames)
        self._frames.clear()
        self.bytes = 0
        return count
