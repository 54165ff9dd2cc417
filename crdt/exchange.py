"""The messages by which peers synchronise their logs (`crdt/antientropy.py`).

Each author writes one hash-linked log, and each peer holds copies of many. Peers compare
fingerprints to find the logs that differ, and then ask for the missing entries. The messages are
not signed: the connection authenticates them.

A root is a fingerprint of all logs that a peer holds, and the peer's weight is a number that grows
with their length. An author's place is the SHA-256 of its id, and a range is all authors whose
places have one prefix. A line describes one author's log. A fork proof shows that an author signed
two entries for one position; its log is then frozen there.
"""

from typing import Annotated

import msgspec

from crdt import log
from crdt.heads import FORK_BYTES_MAX
from crdt.ranges import PLACE_DIGITS
from identity.schema import U63, Digest

LINES_MAX = 256
MARKS_MAX = 64
WANTS_MAX = 64
ENTRIES_MAX = 256
RANGES_MAX = 64
SALT_BYTES = 16
SHORTS_BYTES = 128
"""The size of `Range.shorts`: sixteen short fingerprints of 8 bytes."""

Prefix = Annotated[str, msgspec.Meta(max_length=PLACE_DIGITS, pattern="^[0-9a-f]*$")]
Salt = Annotated[bytes, msgspec.Meta(min_length=SALT_BYTES, max_length=SALT_BYTES)]


class HeadLine(msgspec.Struct, frozen=True):
    """A summary of one author's log, which has `count` entries.

    `marks` are the hashes of the entries at the positions that `list_marks(count)` gives, newest
    first; a short line has only the first. `fork` is the position at which the log is frozen, if it
    is.
    """

    author: log.Author
    count: U63
    marks: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=MARKS_MAX)]
    fork: U63 | None = None


class LogHeads(msgspec.Struct, frozen=True, tag_field="type", tag="log_heads"):
    """The sender's root and weight, and its lines for some of the logs that differ between the two
    peers."""

    root: Digest
    weight: U63
    lines: Annotated[tuple[HeadLine, ...], msgspec.Meta(max_length=LINES_MAX)]


class RangeAsk(msgspec.Struct, frozen=True):
    """A range of authors' places, and how many authors the asker holds in it."""

    prefix: Prefix
    count: U63


class LogAsk(msgspec.Struct, frozen=True, tag_field="type", tag="log_ask"):
    """Asks the receiver which logs it holds in these ranges. The fingerprints in the answer are
    hashed with `salt`, and then shortened.
    """

    salt: Salt
    ranges: Annotated[tuple[RangeAsk, ...], msgspec.Meta(min_length=1, max_length=RANGES_MAX)]


class Range(msgspec.Struct, frozen=True):
    """The content of a range: the short fingerprints of its sixteen subranges (one digit longer),
    or, if `shorts` is empty, the lines of all its authors."""

    prefix: Prefix
    shorts: Annotated[bytes, msgspec.Meta(max_length=SHORTS_BYTES)]
    lines: Annotated[tuple[HeadLine, ...], msgspec.Meta(max_length=LINES_MAX)]


class LogRanges(msgspec.Struct, frozen=True, tag_field="type", tag="log_ranges"):
    """The answer to LogAsk: its ranges in the same order, as many as fit."""

    ranges: Annotated[tuple[Range, ...], msgspec.Meta(min_length=1, max_length=RANGES_MAX)]


class Want(msgspec.Struct, frozen=True):
    """Asks for `author`'s entries from position `start` on, and for its fork proof."""

    author: log.Author
    start: U63


class LogWant(msgspec.Struct, frozen=True, tag_field="type", tag="log_want"):
    wants: Annotated[tuple[Want, ...], msgspec.Meta(min_length=1, max_length=WANTS_MAX)]


class CarriedEntry(msgspec.Struct, frozen=True):
    entry: log.Entry
    proof: bytes


class LogEntries(msgspec.Struct, frozen=True, tag_field="type", tag="log_entries"):
    """Consecutive entries of `author`'s log, with its fork proof if there is one. `count` is the
    length of the sender's copy. If entries were requested that the author has discarded, `begin` is
    the entry that says where the log now begins.
    """

    author: log.Author
    count: U63
    entries: Annotated[tuple[CarriedEntry, ...], msgspec.Meta(max_length=ENTRIES_MAX)]
    fork: Annotated[bytes, msgspec.Meta(max_length=FORK_BYTES_MAX)] | None = None
    begin: CarriedEntry | None = None


AntiEntropyMessage = LogHeads | LogAsk | LogRanges | LogWant | LogEntries


def list_marks(count: int) -> list[int]:
    """Positions count-1, count-2, count-4, count-8... of a log of `count` entries."""
    marks = []
    distance = 1
    while distance <= count:
        marks.append(count - distance)
        distance *= 2
    return marks
