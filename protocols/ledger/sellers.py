"""An index of the sellers of each capability, and the random draw among them, weighted by bond.

Sellers are grouped into buckets called shelves. A shelf holds those with the same status, the same
offer apart from its base price, and bonds within a factor of two. On a shelf the sellers that fit a
task are a prefix by base price and a suffix by bond, so a query costs one bisection for each shelf.
A seller that serves only some buyers is on shelves for each of them. Tasks with hardware needs
search a second index, whose shelves also have equal cores, GPUs and labels, and memory within a
factor of two; there the sellers with enough memory are a suffix, too.

Every answer depends on the present sellers alone, not on the order in which they came: a node that
loaded the state draws the same sellers as one that executed the whole log.
"""

import hashlib
from bisect import bisect_left, insort
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Literal, NamedTuple

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from crdt.facts import OfferedCapability, OfferedQuote
from crdt.facts.resources import Needs, Resources
from identity import schema

Status = Literal["paused", "full", "claimed", "free"]
"""full: the seller has no free capacity. claimed: open auctions have reserved all of it."""
ELIGIBLE: tuple[Status, ...] = ("free", "claimed", "full", "paused")
PRESENT: tuple[Status, ...] = ("free", "claimed", "full")
MISSES_MAX = 128
"""A draw gives up after hitting this many unusable sellers, and returns fewer than asked for."""
MACHINES_CACHED_MAX = 1_024
_encode_resources = lru_cache(MACHINES_CACHED_MAX)(schema.encode)


class IndexedSeller(NamedTuple):
    """One account's offer of one capability. Sellers sort by base price, then by key."""

    base: int
    key: bytes
    bond: int
    offered: OfferedCapability
    quote: OfferedQuote | None
    shelf: tuple[int, bytes]
    resources: Resources | None = None
    buyers: tuple[bytes, ...] = ()
    """The only accounts that it serves; empty if it serves all."""

    @property
    def memory_bytes(self) -> int:
        return 0 if self.resources is None else self.resources.memory_bytes

    def meets(self, needs: Needs) -> bool:
        return self.resources is not None and self.resources.meets(needs)


Fits = Callable[[IndexedSeller, int], bool]
"""Whether a seller would fit a task if it had this bond. A lower base price or a larger bond must
never turn True into False. The answer must not depend on the key or on the capability's name."""


def make_seller(
    key: bytes,
    bond: int,
    offered: OfferedCapability,
    quote: OfferedQuote | None,
    resources: Resources | None = None,
    buyers: tuple[bytes, ...] = (),
) -> IndexedSeller:
    terms = schema.encode(replace(offered, name="", version="", answers=UNSET))
    rates = b"" if quote is None else schema.encode(replace(quote, base=0))
    base = 0 if quote is None else quote.base
    bond_class = -bond.bit_length()  # negative, so that shelves of larger bonds sort first
    shelf = (bond_class, terms + rates)
    return IndexedSeller(
        base, key, bond, offered, quote, shelf, resources, tuple(dict.fromkeys(buyers))
    )


@dataclass(slots=True)
class _Shelf:
    by_price: list[IndexedSeller] = field(default_factory=list)
    by_bond: list[tuple[int, IndexedSeller]] = field(default_factory=list)
    by_memory: list[tuple[int, IndexedSeller]] = field(default_factory=list)
    """Empty, except in the index for tasks with needs."""

    def get_largest_machine(self) -> IndexedSeller:
        """The seller with the most memory."""
        _, seller = self.by_memory[-1]
        return seller


class _Span:
    """The part of a shelf that holds all its sellers that fit a task, and perhaps others."""

    __slots__ = ("_largest", "_memory_bytes", "_moved", "_shelf", "ceiling", "count")

    def __init__(self, shelf: _Shelf, fits: Fits, memory_bytes: int) -> None:
        by_price = shelf.by_price
        by_bond = shelf.by_bond
        cheapest = by_price[0]
        smallest_bond, _ = by_bond[0]
        largest_bond, _ = by_bond[-1]
        fitting_by_price = fitting_by_bond = len(by_price)
        if not fits(by_price[-1], smallest_bond):
            fitting_by_price = bisect_left(
                by_price, True, key=lambda seller: not fits(seller, largest_bond)
            )
            if fitting_by_price and not fits(cheapest, smallest_bond):
                fitting_by_bond -= bisect_left(
                    by_bond, True, key=lambda entry: fits(cheapest, entry[0])
                )
        self.count = min(fitting_by_price, fitting_by_bond)
        self.ceiling = max(1, largest_bond)
        self._shelf = shelf
        self._memory_bytes = memory_bytes
        self._largest = by_bond if fitting_by_bond < fitting_by_price else None
        """The sorted list whose last `count` entries are the span. None if the span is the first
        `count` entries of `by_price`."""
        if memory_bytes:
            too_small = bisect_left(shelf.by_memory, memory_bytes, key=lambda entry: entry[0])
            if len(by_price) - too_small < self.count:
                self.count = len(by_price) - too_small
                self._largest = shelf.by_memory
        self._moved: dict[int, int] = {}
        """For each index whose seller was removed, the original index of its replacement."""

    def get(self, index: int) -> IndexedSeller:
        index = self._moved.get(index, index)
        if self._largest:
            _, seller = self._largest[-1 - index]
            return seller
        return self._shelf.by_price[index]

    def admits(self, seller: IndexedSeller, fits: Fits, barred: Container[bytes]) -> bool:
        lacks_memory = self._memory_bytes and seller.memory_bytes < self._memory_bytes
        return not lacks_memory and seller.key not in barred and fits(seller, seller.bond)

    def take(self, index: int) -> IndexedSeller:
        """Take a seller out of the span; the last one gets its index. The shelf does not change."""
        seller = self.get(index)
        self.count -= 1
        self._moved[index] = self._moved.get(self.count, self.count)
        return seller


def _iterate_fitting(
    spans: Iterable[_Span], fits: Fits, barred: Container[bytes]
) -> Iterator[IndexedSeller]:
    for span in spans:
        for seller in map(span.get, range(span.count)):
            if span.admits(seller, fits, barred):
                yield seller


def _find_hit(spans: list[_Span], point: int) -> tuple[int, int] | None:
    """Find the seller at `point` on the line of the draw, and return the indexes of its span and of
    the seller in that span. Each seller has a segment as long as its shelf's largest bond. Its own
    bond covers more than half of that; a point in the rest is a miss and gives None."""
    for span_index, span in enumerate(spans):
        if point < span.count * span.ceiling:
            index, offset = divmod(point, span.ceiling)
            return (span_index, index) if offset < max(1, span.get(index).bond) else None
        point -= span.count * span.ceiling
    raise AssertionError("the point lies beyond the line")


_ShelfName = tuple[int, bytes]
_Index = dict[tuple[bytes, Status, bytes], dict[_ShelfName, _Shelf]]
"""Shelves by capability, status and buyer. Sellers that serve everybody are under the buyer b""."""


def _add_to_index(
    index: _Index, name: _ShelfName, seller: IndexedSeller, status: Status, sorts_by_memory: bool
) -> None:
    for buyer in seller.buyers or (b"",):
        shelves = index.setdefault((seller.offered.id, status, buyer), {})
        shelf = shelves.get(name)
        if shelf is None:
            shelf = shelves[name] = _Shelf()
        insort(shelf.by_price, seller)
        insort(shelf.by_bond, (seller.bond, seller))
        if sorts_by_memory:
            insort(shelf.by_memory, (seller.memory_bytes, seller))


def _remove_from_index(
    index: _Index, name: _ShelfName, seller: IndexedSeller, status: Status
) -> None:
    for buyer in seller.buyers or (b"",):
        shelves = index[seller.offered.id, status, buyer]
        shelf = shelves[name]
        del shelf.by_price[bisect_left(shelf.by_price, seller)]
        del shelf.by_bond[bisect_left(shelf.by_bond, (seller.bond, seller))]
        if shelf.by_memory:
            del shelf.by_memory[bisect_left(shelf.by_memory, (seller.memory_bytes, seller))]
        if not shelf.by_price:
            del shelves[name]
        if not shelves:
            del index[seller.offered.id, status, buyer]


def _name_hardware_shelf(seller: IndexedSeller) -> _ShelfName:
    assert seller.resources is not None
    magnitude = seller.memory_bytes.bit_length()
    hardware_class = replace(seller.resources, memory_bytes=magnitude, memory_total_bytes=0)
    bond_class, terms = seller.shelf
    return bond_class, terms + _encode_resources(hardware_class)


class SellerIndex:
    """The index of sellers that have at least `bond_min` and are not banned.

    A query returns the sellers that serve everybody or its `buyer`; with `needs`, only those that
    meet them.
    """

    def __init__(self) -> None:
        self._index: _Index = {}
        self._counts: dict[tuple[bytes, Status], int] = {}
        self._hardware_index: _Index = {}
        """The second index, of the sellers that state their hardware. It is updated only when a
        task with hardware needs queries it."""
        self._hardware_entries: dict[
            tuple[bytes, bytes], tuple[_ShelfName, IndexedSeller, Status]
        ] = {}
        """The sellers in `_hardware_index`, by seller and capability."""
        self._pending_changes: dict[tuple[bytes, bytes], tuple[IndexedSeller, Status] | None] = {}
        """The changes not yet applied to `_hardware_index`; None is a removal."""

    def add(self, seller: IndexedSeller, status: Status) -> None:
        _add_to_index(self._index, seller.shelf, seller, status, sorts_by_memory=False)
        count_key = (seller.offered.id, status)
        self._counts[count_key] = self._counts.get(count_key, 0) + 1
        if seller.resources is not None:
            self._pending_changes[seller.key, seller.offered.id] = (seller, status)

    def remove(self, seller: IndexedSeller, status: Status) -> None:
        _remove_from_index(self._index, seller.shelf, seller, status)
        count_key = (seller.offered.id, status)
        offer = (seller.key, seller.offered.id)
        if remaining := self._counts.pop(count_key) - 1:
            self._counts[count_key] = remaining
        if offer in self._hardware_entries:
            self._pending_changes[offer] = None
        else:
            self._pending_changes.pop(offer, None)

    def count(self, capability: bytes, statuses: Iterable[Status]) -> int:
        """The number of sellers of the capability with these statuses, whichever buyers they
        serve."""
        return sum(self._counts.get((capability, status), 0) for status in statuses)

    def find(
        self,
        capability: bytes,
        statuses: Iterable[Status],
        fits: Fits,
        barred: Container[bytes],
        buyer: bytes = b"",
        needs: Needs | UnsetType = UNSET,
    ) -> Iterator[IndexedSeller]:
        """The sellers that fit and are not barred, one at a time."""
        return _iterate_fitting(
            self._list_spans(capability, statuses, fits, buyer, needs), fits, barred
        )

    def has(
        self,
        capability: bytes,
        statuses: Iterable[Status],
        fits: Fits,
        barred: Container[bytes],
        buyer: bytes = b"",
        needs: Needs | UnsetType = UNSET,
    ) -> bool:
        return next(self.find(capability, statuses, fits, barred, buyer, needs), None) is not None

    def draw(
        self,
        capability: bytes,
        statuses: Iterable[Status],
        fits: Fits,
        barred: Container[bytes],
        seed: bytes,
        count: int,
        buyer: bytes = b"",
        needs: Needs | UnsetType = UNSET,
    ) -> list[IndexedSeller]:
        """Draw `count` of the sellers that `find` gives, or all of them if there are no more.

        Their bonds are laid along a line, and one point is drawn in each of `count` equal parts of
        it. So a bond's expected number of hits does not depend on how many keys hold it. Any
        shortfall is then drawn by bond among the remaining sellers, until `MISSES_MAX` of them were
        barred or did not fit.
        """
        spans = list(self._list_spans(capability, statuses, fits, buyer, needs))
        if sum(span.count for span in spans) <= count:
            return list(_iterate_fitting(spans, fits, barred))
        drawn: list[IndexedSeller] = []
        parts = count
        misses = 0
        while (
            len(drawn) < count
            and misses < MISSES_MAX
            and (total := sum(span.count * span.ceiling for span in spans))
        ):
            hits = set()
            for part in range(parts):
                seed = hashlib.sha256(seed).digest()
                point = (part * total + int.from_bytes(seed) % total) // parts
                hits.add(_find_hit(spans, point))
            for span_index, index in sorted(filter(None, hits), reverse=True):
                seller = spans[span_index].take(index)
                if spans[span_index].admits(seller, fits, barred):
                    drawn.append(seller)
                else:
                    misses += 1
            parts = 1
        return drawn

    def _list_spans(
        self,
        capability: bytes,
        statuses: Iterable[Status],
        fits: Fits,
        buyer: bytes,
        needs: Needs | UnsetType,
    ) -> Iterator[_Span]:
        index = self._update_hardware_index() if needs else self._index
        buyers = (b"", buyer) if buyer else (b"",)
        for status in statuses:
            for served in buyers:
                shelves = index.get((capability, status, served))
                for _, shelf in sorted(shelves.items()) if shelves else ():
                    if needs and not shelf.get_largest_machine().meets(needs):
                        continue
                    largest_bond, _ = shelf.by_bond[-1]
                    if fits(shelf.by_price[0], largest_bond):
                        yield _Span(shelf, fits, needs.memory_bytes if needs else 0)

    def _update_hardware_index(self) -> _Index:
        while self._pending_changes:
            offer, present = self._pending_changes.popitem()
            if (former := self._hardware_entries.pop(offer, None)) is not None:
                _remove_from_index(self._hardware_index, *former)
            if present is not None:
                seller, status = present
                name = _name_hardware_shelf(seller)
                self._hardware_entries[offer] = (name, seller, status)
                _add_to_index(self._hardware_index, name, seller, status, sorts_by_memory=True)
        return self._hardware_index
