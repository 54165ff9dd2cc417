"""The roll: a delayed copy of the index of sellers, from which bidders are drawn (from version 5).

Any change of a bond, quote or status changes the outcome of a draw. So a primary that has seen a
task's seed could try small changes of its own until it likes the draw. To prevent that, the draw
uses sellers older than the seed: agreed time is cut into periods, and the roll holds the sellers of
the beginning of the previous period, busy or not.
"""

from collections.abc import Mapping

from protocols.ledger.sellers import IndexedSeller, SellerIndex

PERIOD_MS = 30_000
"""The length of a period: far longer than a primary can hold back an operation."""

Entry = tuple[IndexedSeller, ...]
"""A seller's offers with its bond; empty if it sells nothing."""


class Roll:
    """The sellers of the beginning of the previous period, kept as differences from the present."""

    def __init__(self) -> None:
        self.sellers = SellerIndex()
        """The roll itself; every seller in it has the status "free"."""
        self.earlier: dict[bytes, Entry] = {}
        """The sellers that changed in the previous period, as they were at its beginning."""
        self.recent: dict[bytes, Entry] = {}
        """The sellers that have changed in this period, as they were at its beginning."""
        self._present: dict[bytes, Entry] = {}

    def note(self, key: bytes, entry: Entry) -> None:
        """Record a seller's present offers, and remember its offers at the beginning of this
        period."""
        previous = self._present.pop(key, ())
        at_period_start = self.recent.setdefault(key, previous)
        if at_period_start == entry:
            del self.recent[key]
        if entry:
            self._present[key] = entry

    def pass_time(self, from_ms: int, to_ms: int) -> None:
        """Advance the roll for each period that begins between the two agreed times."""
        periods_begun = to_ms // PERIOD_MS - from_ms // PERIOD_MS
        for _ in range(min(2, periods_begun)):  # after two periods no differences are left
            for key, former in self.earlier.items():
                for seller in former:
                    self.sellers.remove(seller, "free")
                for seller in self.recent.get(key, self._present.get(key, ())):
                    self.sellers.add(seller, "free")
            self.earlier = self.recent
            self.recent = {}

    def restore(self, earlier: Mapping[bytes, Entry], recent: Mapping[bytes, Entry]) -> None:
        """Restore a loaded state's differences; call `note` for all present sellers first."""
        self.earlier = dict(earlier)
        self.recent = dict(recent)
        for entry in (self._present | self.recent | self.earlier).values():
            for seller in entry:
                self.sellers.add(seller, "free")
