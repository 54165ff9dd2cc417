"""Fast CBOR encoding and decoding of the most frequent messages: frames of votes, and their
payloads.

These functions handle only the deterministic encoding, and return None for anything else; the
caller then uses the general codec. `tests/pbft/test_usual.py` compares the two.
"""

import re
from collections.abc import Sequence

from identity.cbor import USUAL_UINT, read_usual_uint

# The CBOR map {"type": "votes", "committee": <16 bytes>, "statements": [...]}, up to the 16 bytes.
_VOTES_START = b"\xa3\x64type\x65votes\x69committee\x50"
_STATEMENTS = b"\x6astatements"
_COMMITTEE_END = len(_VOTES_START) + 16
_ARRAY_OFFSET = _COMMITTEE_END + len(_STATEMENTS)
_CBOR_ARRAY = 0x80
_CBOR_SHORT_BYTES = 0x58
_INLINE_LENGTH_MAX = 23
# The CBOR map {"seq": uint, "view": uint, "digest": <32 bytes>}. Group 1 matches the header of a
# map with four entries, in which "clock_ms": uint follows.
_SLOT_VOTE = re.compile(
    rb"(?:\xa3|(\xa4))\x63seq%b\x64view%b\x66digest\x58\x20(.{32})(?(1)\x68clock_ms%b)"
    % (USUAL_UINT, USUAL_UINT, USUAL_UINT),
    re.DOTALL,
)


def write_votes(committee: bytes, statements: Sequence[bytes]) -> bytes | None:
    """Encode a `Votes` frame; None unless it has at most 23 statements of 24 to 255 bytes each."""
    if len(statements) > _INLINE_LENGTH_MAX or len(committee) != 16:
        return None
    parts = [_VOTES_START, committee, _STATEMENTS, bytes((_CBOR_ARRAY + len(statements),))]
    for statement in statements:
        if not _INLINE_LENGTH_MAX < len(statement) < 256:
            return None
        parts += (bytes((_CBOR_SHORT_BYTES, len(statement))), statement)
    return b"".join(parts)


def read_votes(frame: bytes) -> tuple[bytes, tuple[bytes, ...]] | None:
    """The committee and the statements in a frame that `write_votes` made."""
    if not frame.startswith(_VOTES_START) or frame[_COMMITTEE_END:_ARRAY_OFFSET] != _STATEMENTS:
        return None
    statements: list[bytes] = []
    offset = _ARRAY_OFFSET + 1
    end = len(frame)
    while (
        offset + 2 <= end
        and frame[offset] == _CBOR_SHORT_BYTES
        and len(statements) < _INLINE_LENGTH_MAX
    ):
        start = offset + 2
        offset = offset + 2 + frame[offset + 1]
        statements.append(frame[start:offset])
    if offset != end or frame[_ARRAY_OFFSET] != _CBOR_ARRAY + len(statements):
        return None
    return frame[len(_VOTES_START) : _COMMITTEE_END], tuple(statements)


def read_slot_vote(payload: bytes) -> tuple[int, int, bytes, int | None] | None:
    """Decode a PRE-PREPARE, PREPARE or COMMIT as (view, sequence number, digest, clock reading).
    Only a COMMIT has a clock reading."""
    matched = _SLOT_VOTE.fullmatch(payload)
    if matched is None:
        return None
    _, seq, view, digest, clock = matched.groups()
    clock_ms = None if clock is None else read_usual_uint(clock)
    return read_usual_uint(view), read_usual_uint(seq), digest, clock_ms
