"""Compresses single messages with Zstandard, and decompresses untrusted ones up to a size limit."""

import zstandard

from econode.problem import InvalidSchema

PROTOCOL_SUFFIX = "+zstd"
"""Ends the protocol id of a stream whose frames may be compressed."""
PLAIN_BYTES_MIN = 4_096
"""Shorter messages are not worth compressing."""
_SAVED_PARTS = 32
"""Compression must save more than 1/_SAVED_PARTS of a message."""
_SAMPLED_BYTES_MIN = 256 << 10
_SAMPLES, _SAMPLE_BYTES = 16, 4_096
_COPYING_LEVEL = -1_000


def compress_if_smaller(message: bytes) -> bytes:
    """Return the message compressed, or unchanged if that would save next to nothing."""
    packed = zstandard.compress(message, 1)
    saving_min = len(message) // _SAVED_PARTS
    if len(packed) < len(message) - saving_min:
        return packed
    return message


def compress_if_worthwhile(message: bytes, level: int) -> bytes:
    """A Zstandard frame. A large message is only copied into it, unless samples of it shrink."""
    if len(message) >= _SAMPLED_BYTES_MIN:
        starts = range(0, len(message), len(message) // _SAMPLES)
        sample = b"".join(message[start : start + _SAMPLE_BYTES] for start in starts)
        if compress_if_smaller(sample) is sample:
            level = _COPYING_LEVEL
    return zstandard.compress(message, level)


def is_compressed(frame: bytes) -> bool:
    """Whether a frame begins with Zstandard's magic number, which no CBOR message does."""
    return frame.startswith(zstandard.FRAME_HEADER)


def read_plain_size(data: bytes, size_max: int) -> int:
    """The size that compressed data declares for its content. Raises InvalidSchema."""
    try:
        size = zstandard.frame_content_size(data)
    except zstandard.ZstdError as error:
        raise InvalidSchema(f"a compressed message cannot be read: {error}") from None
    if not 0 <= size <= size_max:
        raise InvalidSchema(f"expected at most {size_max} bytes, got {size}")
    return size


def expand(data: bytes, size_max: int) -> bytes:
    """Decompress a message of at most `size_max` bytes. Raises InvalidSchema."""
    read_plain_size(data, size_max)
    try:
        return zstandard.ZstdDecompressor().decompress(data, allow_extra_data=False)
    except zstandard.ZstdError as error:
        raise InvalidSchema(f"a compressed message cannot be read: {error}") from None
