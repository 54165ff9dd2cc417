"""Holds a sold run's output in memory, without copying its large parts."""

from protocols.calls.messages import PIECE_BYTES_MAX

_LARGE_BYTES = 1 << 20


class RunOutput:
    """A growing sequence of bytes. Small additions are joined, and large ones are kept as given."""

    def __init__(self) -> None:
        self.parts: list[bytes | bytearray] = []

    def __len__(self) -> int:
        return sum(map(len, self.parts))

    def append(self, data: bytes) -> None:
        if len(data) >= _LARGE_BYTES:
            self.parts.append(bytes(data))  # this copies only a mutable buffer
        elif self.parts and isinstance(last := self.parts[-1], bytearray):
            last.extend(data)
        else:
            self.parts.append(bytearray(data))

    def read_piece(self, offset: int) -> bytes:
        """The bytes from `offset` that fit into one message."""
        piece = b""
        for part in self.parts:
            piece += part[offset : offset + PIECE_BYTES_MAX - len(piece)]
            offset = max(0, offset - len(part))
        return piece
