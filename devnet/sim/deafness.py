"""A simulated fault, deafness, that drops only one kind of message at some processes.

A network may lose all of PBFT's COMMITs and nothing else. Such losses stop a committee between two
phases of consensus, which is the hardest case for a view change. Random losses rarely do that.
"""

from collections import Counter

from identity import envelope, schema
from identity.errors import InvalidBytes
from protocols.messages import (
    PREPARE_KIND,
    Batches,
    CarryNewView,
    CarryViewChange,
    GiveBody,
    Hop,
    Prepare,
    Propose,
    Votes,
)

BYTES_MAX = 1 << 20

_HOPS: dict[str, type[Hop]] = {
    "propose": Propose,
    "view_change": CarryViewChange,
    "new_view": CarryNewView,
    "batches": Batches,
    "body": GiveBody,
}


class Deafness:
    """Records which processes currently lose which kinds of messages. It is false if none does."""

    def __init__(self) -> None:
        self._deaf: Counter[tuple[str, int]] = Counter()

    def __bool__(self) -> bool:
        return bool(self._deaf)

    def add(self, kind: str, ids: list[int], count: int) -> None:
        """Make the processes `ids` start (`count` 1) or stop (-1) losing messages of this kind."""
        for id_ in ids:
            self._deaf[kind, id_] += count
            if not self._deaf[kind, id_]:
                del self._deaf[kind, id_]

    def clear(self) -> None:
        self._deaf.clear()

    def strip(self, message: Hop, id_: int) -> Hop | None:
        """Return the part of a message that process `id_` receives, or None if all of it is lost.

        A message may carry several votes, of which only those of the lost kinds are removed.
        """
        if isinstance(message, Votes):
            heard = tuple(data for data in message.statements if self._hears(data, id_))
            if len(heard) == len(message.statements):
                return message
            if heard:
                return Votes(committee=message.committee, statements=heard)
            return None
        for kind, hop in _HOPS.items():
            if isinstance(message, hop) and (kind, id_) in self._deaf:
                return None
        return message

    def _hears(self, data: bytes, id_: int) -> bool:
        try:
            kind = envelope.parse(data, size_max=BYTES_MAX).kind
        except InvalidBytes:
            return True
        if (kind, id_) in self._deaf:
            return False
        return ("odd_prepare", id_) not in self._deaf or not _is_odd_prepare(data)


def _is_odd_prepare(data: bytes) -> bool:
    """Whether the statement is a PREPARE for an odd position. Losing those leaves gaps between
    prepared positions."""
    statement = envelope.parse(data, size_max=BYTES_MAX)
    if statement.kind != PREPARE_KIND:
        return False
    try:
        vote = schema.decode(statement.payload, Prepare, size_max=BYTES_MAX)
    except InvalidBytes:
        return False
    return vote.seq % 2 == 1
