"""Finds where a piece of UTF-8 may be cut."""

import codecs

_CHARACTER_BYTES_MAX = 4


def split_unfinished(data: bytes) -> tuple[bytes, bytes]:
    """The data up to its last whole character, and the beginning of a further one."""
    decoder = codecs.getincrementaldecoder("utf-8")("replace")
    decoder.decode(data[-_CHARACTER_BYTES_MAX:])
    rest = decoder.getstate()[0]
    return data[: len(data) - len(rest)], rest
