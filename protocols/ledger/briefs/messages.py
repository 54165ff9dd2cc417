"""The peer messages between members and light nodes, which hold no log.

A brief is a member's update about a light node's account; a whole brief is a full snapshot of it.
"""

from collections.abc import Iterator
from typing import Annotated, Literal

import msgspec

from identity.errors import InvalidSchema
from identity.schema import U63, TimeMs
from protocols.messages import Hop, OptionalDigest

FEATURE = "briefs"
"""The last part of the protocol id by which a peer shows that it takes these messages."""
PART_BYTES_MAX = 256 * 1024
PARTS_MAX = 60
PAYLOAD_BYTES_MAX = PARTS_MAX * PART_BYTES_MAX
SUBJECT_BYTES_MAX = 512 * 1024

Question = Literal["ends", "history", "market", "account", "checked", "proof", "polls"]
Kind = Literal["brief", "whole", "answer"]


class WantBriefs(Hop, frozen=True, tag="want_briefs"):
    """A light node begins or renews its subscription. With `whole` it also asks for a whole brief.

    `position` and `head` (the log's hash) are those of its newest brief; earlier releases send
    neither. A member that was restored from a backup must reach that position before it orders
    operations.
    """

    whole: bool
    position: U63 | None = None
    head: OptionalDigest = b""


class Subscribed(Hop, frozen=True, tag="subscribed"):
    """The answer to WantBriefs. The sender is in `epoch`, and has had no brief for the subscriber
    since position `after`. `clock_ms` is its wall clock.

    If the sender is the committee's only member and its log lacks the request's `head`, it has lost
    history. It then sends a second answer, with `lost` set to the request's `position`.
    """

    epoch: U63
    after: U63
    clock_ms: TimeMs
    lost: U63 = 0


class AskMember(Hop, frozen=True, tag="ask_member"):
    """A light node's question. The answer carries the same `number`."""

    number: U63
    question: Question
    subject: Annotated[bytes, msgspec.Meta(max_length=SUBJECT_BYTES_MAX)] = b""
    after: U63 = 0
    until: U63 = 0


class TellLight(Hop, frozen=True, tag="tell_light"):
    """A part of a brief, of a whole brief or of an answer; `left` more parts follow at once.

    `number` is the position of a brief, or the number of a question. A brief also says that nothing
    concerned the receiver between position `after` and its own.
    """

    kind: Kind
    epoch: U63
    number: U63
    after: U63
    part: Annotated[int, msgspec.Meta(ge=0, le=PARTS_MAX - 1)]
    left: Annotated[int, msgspec.Meta(ge=0, le=PARTS_MAX - 1)]
    data: Annotated[bytes, msgspec.Meta(max_length=PART_BYTES_MAX)]


ToMember = WantBriefs | AskMember
ToLight = Subscribed | TellLight


def split(
    committee: bytes, kind: Kind, epoch: int, number: int, after: int, data: bytes
) -> Iterator[TellLight]:
    """The messages that carry `data`; none if it is longer than PAYLOAD_BYTES_MAX."""
    count = max(1, -(-len(data) // PART_BYTES_MAX))
    if count > PARTS_MAX:
        return
    for part in range(count):
        piece = data[part * PART_BYTES_MAX : (part + 1) * PART_BYTES_MAX]
        left = count - 1 - part
        yield TellLight(kind, epoch, number, after, part, left, piece, committee=committee)


class Reassembler:
    """Reassembles one peer's messages. Incomplete ones are dropped: frames may get lost."""

    def __init__(self) -> None:
        self._parts: list[TellLight] = []

    def add(self, message: TellLight) -> bytes | None:
        """Add a part. Returns the whole data after the last part, else None. Raises
        InvalidSchema.
        """
        if message.part + message.left >= PARTS_MAX:
            raise InvalidSchema(f"a message in more than {PARTS_MAX} parts")
        parts = self._parts if message.part else []
        is_next = message.part == len(parts) and (not parts or _name(parts[0]) == _name(message))
        self._parts = []
        if not is_next:
            return None
        parts = [*parts, message]
        if message.left:
            self._parts = parts
            return None
        return b"".join(part.data for part in parts)


def _name(message: TellLight) -> tuple[str, int, int]:
    return message.kind, message.number, message.part + message.left
