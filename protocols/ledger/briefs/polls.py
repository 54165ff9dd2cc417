"""A light node's questions to several members, and the answer on which enough of them agree."""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

ANSWER_MS_MAX = 5_000

Items = tuple[bytes, ...]


@dataclass(slots=True)
class PeerQuery:
    """One query to several peers. An item of an answer is accepted once `needed` of the `asked`
    peers have sent it.

    Once `is_over` is set, `items` holds the accepted items. It is empty if enough peers have no
    such data, and None if too few agreed in time.
    """

    asked: Collection[bytes]
    needed: int
    deadline_ms: int
    is_over: bool = False
    items: Items | None = None
    _answers: dict[bytes, Items] = field(default_factory=dict)

    def hear(self, peer: bytes, items: Items) -> None:
        if peer not in self.asked or self.is_over:
            return
        self._answers.setdefault(peer, items)
        matching = sum(answer == items for answer in self._answers.values())
        # An empty answer needs more votes. Otherwise a liar and a member with a pruned log could,
        # by answering first, override two members that have the data.
        if matching >= (self.needed if items else 2 * self.needed - 1):
            self.is_over = True
            self.items = items
        elif len(self._answers) == len(self.asked):
            self.close()

    def close(self) -> None:
        """Decide by the answers that have arrived."""
        votes = Counter(item for items in self._answers.values() for item in set(items))
        agreed = tuple(sorted(item for item, count in votes.items() if count >= self.needed))
        empty_answer_count = sum(not items for items in self._answers.values())
        self.is_over = True
        self.items = agreed if agreed or empty_answer_count >= self.needed else None
