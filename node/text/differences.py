"""Formats two differing results as excerpts that are short enough for one line of a message."""

import hashlib

SHOWN_BYTES_MAX = 48
_BLOCK_BYTES = 4_096


def format_digest(digest: bytes) -> str:
    return f"SHA-256 {digest.hex()[:16]}"


def format_differing_excerpts(one: bytes, other: bytes) -> tuple[str, str]:
    """For each of two results, an escaped excerpt around the first differing byte, and its
    digest.
    """
    offset = 0
    common_size = min(len(one), len(other))
    while (
        offset < common_size
        and one[offset : offset + _BLOCK_BYTES] == other[offset : offset + _BLOCK_BYTES]
    ):
        offset += _BLOCK_BYTES
    offset = next((i for i in range(offset, common_size) if one[i] != other[i]), common_size)
    start = max(0, offset - SHOWN_BYTES_MAX // 2)

    def show(data: bytes) -> str:
        end = start + SHOWN_BYTES_MAX
        prefix = "…" if start else ""
        suffix = "…" if end < len(data) else ""
        text = prefix + repr(data[start:end])[1:] + suffix  # without the b of b'...'
        return f"{text} ({format_digest(hashlib.sha256(data).digest())})"

    return show(one), show(other)
