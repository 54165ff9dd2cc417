"""Formats two differing results as excerpts that are short enough for one line of a message."""

import hashlib

SHOWN_BYTES_MAX = 48
_BLOCK_BYTES = 4_096


def show_digest(digest: bytes) -> str:
    return f"SHA-256 {digest.hex()[:16]}"


def show_both(one: bytes, other: bytes) -> tuple[str, str]:
    """For each of two results, an escaped excerpt around the first differing byte, and its
    digest.
    """
    at = 0
    shorter = min(len(one), len(other))
    while at < shorter and one[at : at + _BLOCK_BYTES] == other[at : at + _BLOCK_BYTES]:
        at += _BLOCK_BYTES
    at = next((i for i in range(at, shorter) if one[i] != other[i]), shorter)
    start = max(0, at - SHOWN_BYTES_MAX // 2)

    def show(data: bytes) -> str:
        end = start + SHOWN_BYTES_MAX
        text = f"{'…' * bool(start)}{repr(data[start:end])[1:]}{'…' * (end < len(data))}"
        return f"{text} ({show_digest(hashlib.sha256(data).digest())})"

    return show(one), show(other)
