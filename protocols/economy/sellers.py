"""An index of the agents that may sell each capability, and the draw among them by bond.

Sellers lie on shelves. A shelf holds those with the same status, the same offer apart from its base
price, and bonds within a factor of two. On a shelf the sellers that fit a task are a prefix by base
price and a suffix by bond, so a query costs a bisection for each shelf and never visits the others.

Every answer depends on the present sellers alone, not on the order in which they came: a node that
loaded the state draws the same agents as one that executed the whole log.
"""

import hashlib
from bisect import bisect_left, insort
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import OfferedCapability, OfferedQuote
from identity import schema

Status = Literal["paused", "full", "claimed", "free"]
"""full: the seller has no room. claimed: open auctions claim all of its room."""
ELIGIBLE: tuple[Status, ...] = ("free", "claimed", "full", "paused")
PRESENT: tuple[Status, ...] = ("free", "claimed", "full")
MISSES_MAX = 128
"""A draw gives up after so many sellers that it cannot take; its other seats stay empty."""


class Seller(NamedTuple):
    """One agent's offer of one capability. Sellers sort by base price, then by key."""

    base: int
    key: bytes
    bond: int
    offered: OfferedCapability
    quote: OfferedQuote | None
    shelf: tuple[int, bytes]


Fits = Callable[[Seller, int], bool]
"""Whether a seller would fit a task if it had this bond. A lower base price or a larger bond must
never turn True into False. The answer must not depend on the key or on the capability's name."""


def make_seller(
    key: bytes, bond: int, offered: OfferedCapability, quote: OfferedQuote | None
) -> Seller:
    terms = schema.encode(replace(offered, name="", version="", answers=UNSET))
    rates = b"" if quote is None else schema.encode(replace(quote, base=0))
    base = 0 if quote is None else quote.base
    return Seller(base, key, bond, offered, quote, (-bond.bit_length(), terms + rates))


@dataclass(slots=True)
class _Shelf:
    by_price: list[Seller] = field(default_factory=list)
    by_bond: list[tuple[int, Seller]] = field(default_factory=list)


class _Span:
    """The part of a shelf that holds all its sellers that fit a task, and perhaps others."""

    __slots__ = ("_is_by_bond", "_moved", "_shelf", "ceiling", "count")

    def __init__(self, shelf: _Shelf, fits: Fits) -> None:
        by_price, by_bond = shelf.by_price, shelf.by_bond
        cheapest, least, most = by_price[0], by_bond[0][0], by_bond[-1][0]
        cheap = rich = len(by_price)
        if not fits(by_price[-1], least):
            cheap = bisect_left(by_price, True, key=lambda each: not fits(each, most))
            if cheap and not fits(cheapest, least):
                rich -= bisect_left(by_bond, True, key=lambda each: fits(cheapest, each[0]))
        self.count, self.ceiling = min(cheap, rich), max(1, most)
        self._shelf, self._is_by_bond = shelf, rich < cheap
        self._moved: dict[int, int] = {}

    def get(self, index: int) -> Seller:
        index = self._moved.get(index, index)
        shelf = self._shelf
        return shelf.by_bond[-1 - index][1] if self._is_by_bond else shelf.by_price[index]

    def take(self, index: int) -> Seller:
        """Take a seller out of the span; the last one gets its index. The shelf does not change."""
        seller = self.get(index)
        self.count -= 1
        self._moved[index] = self._moved.get(self.count, self.count)
        return seller


def _iterate(spans: Iterable[_Span], fits: Fits, barred: Container[bytes]) -> Iterator[Seller]:
    for span in spans:
        for seller in map(span.get, range(span.count)):
            if seller.key not in barred and fits(seller, seller.bond):
                yield seller


def _find_hit(spans: list[_Span], point: int) -> tuple[int, int] | None:
    """The indexes of the span and of the seller whose bond covers the point. Each seller has as
    much of the line as its shelf's largest bond, and its own bond covers more than half of that."""
    for place, span in enumerate(spans):
        if point < span.count * span.ceiling:
            index, height = divmod(point, span.ceiling)
            return (place, index) if height < max(1, span.get(index).bond) else None
        point -= span.count * span.ceiling
    raise AssertionError("the point lies beyond the line")


class Sellers:
    """The agents that offer a capability, have the least bond and are not banned."""

    def __init__(self) -> None:
        self._shelves: dict[tuple[bytes, Status], dict[tuple[int, bytes], _Shelf]] = {}

    def add(self, seller: Seller, status: Status) -> None:
        shelves = self._shelves.setdefault((seller.offered.id, status), {})
        shelf = shelves.get(seller.shelf)
        if shelf is None:
            shelf = shelves[seller.shelf] = _Shelf()
        insort(shelf.by_price, seller)
        insort(shelf.by_bond, (seller.bond, seller))

    def remove(self, seller: Seller, status: Status) -> None:
        shelves = self._shelves[seller.offered.id, status]
        shelf = shelves[seller.shelf]
        del shelf.by_price[bisect_left(shelf.by_price, seller)]
        del shelf.by_bond[bisect_left(shelf.by_bond, (seller.bond, seller))]
        if not shelf.by_price:
            del shelves[seller.shelf]
        if not shelves:
            del self._shelves[seller.offered.id, status]

    def count(self, capability: bytes, statuses: Iterable[Status]) -> int:
        shelves = (self._shelves.get((capability, status), {}) for status in statuses)
        return sum(len(shelf.by_price) for each in shelves for shelf in each.values())

    def find(
        self, capability: bytes, statuses: Iterable[Status], fits: Fits, barred: Container[bytes]
    ) -> Iterator[Seller]:
        """The sellers that fit and are not barred, one at a time."""
        return _iterate(self._list_spans(capability, statuses, fits), fits, barred)

    def has(
        self, capability: bytes, statuses: Iterable[Status], fits: Fits, barred: Container[bytes]
    ) -> bool:
        return next(self.find(capability, statuses, fits, barred), None) is not None

    def draw(
        self,
        capability: bytes,
        statuses: Iterable[Status],
        fits: Fits,
        barred: Container[bytes],
        seed: bytes,
        count: int,
    ) -> list[Seller]:
        """`count` of the sellers that `find` gives, or all of them if there are no more.

        Their bonds are laid along a line, and one point is drawn in each of `count` equal parts of
        it. So the seats that a bond can expect do not depend on how many keys hold it. Seats that
        stay empty are then drawn by bond among the sellers that are left, until `MISSES_MAX` of
        them were barred or did not fit.
        """
        spans = list(self._list_spans(capability, statuses, fits))
        if sum(span.count for span in spans) <= count:
            return list(_iterate(spans, fits, barred))
        drawn: list[Seller] = []
        parts, misses = count, 0
        while (
            len(drawn) < count
            and misses < MISSES_MAX
            and (total := sum(span.count * span.ceiling for span in spans))
        ):
            hits = set()
            for part in range(parts):
                seed = hashlib.sha256(seed).digest()
                hits.add(_find_hit(spans, (part * total + int.from_bytes(seed) % total) // parts))
            for place, index in sorted(filter(None, hits), reverse=True):
                seller = spans[place].take(index)
                if seller.key not in barred and fits(seller, seller.bond):
                    drawn.append(seller)
                else:
                    misses += 1
            parts = 1
        return drawn

    def _list_spans(
        self, capability: bytes, statuses: Iterable[Status], fits: Fits
    ) -> Iterator[_Span]:
        for status in statuses:
            for _, shelf in sorted(self._shelves.get((capability, status), {}).items()):
                if fits(shelf.by_price[0], shelf.by_bond[-1][0]):
                    yield _Span(shelf, fits)
