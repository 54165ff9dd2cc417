"""Finishes the search for a combinatorial auction's winners by trying every allocation that could
still beat the best one, once the LP relaxation has left only a few candidates.

An entry is one bid for a bundle. A clique, or row, is a set of entries of which at most one can
win, and the relaxation gives each a dual price. An entry's margin (>= 0) is the sum of its cliques'
prices less its value. An allocation is then worth the sum of all prices, less the margins of its
winners, less the prices of the cliques without a winner. So every choice has a known loss, and a
branch is abandoned once its losses rule out beating the best allocation.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from operator import or_
from typing import Protocol

_NO_ROW = (0, 0)


class TooMany(Exception):
    """The enumeration has exceeded its limit of branches."""


class Best(Protocol):
    """Keeps the best allocation so far. `wanted` is the least value that would beat it."""

    wanted: int

    def offer(self, winners: Sequence[int]) -> None: ...


class Enumeration:
    """One enumeration. `total` and all prices and margins are `scale` times the real numbers."""

    def __init__(
        self,
        conflicts: Sequence[int],
        prices: Sequence[tuple[int, int]],
        margins: dict[int, int],
        total: int,
        scale: int,
    ) -> None:
        self.conflicts = conflicts
        self.margins = margins
        self.prices = sorted(prices, key=lambda row: (-row[1], row[0]))
        self.total = total
        self.scale = scale
        ranked = sorted((margin, j) for j, margin in margins.items())
        self._sorted_margins = [margin for margin, _ in ranked]
        self._prefix_masks = list(accumulate((1 << j for _, j in ranked), or_, initial=0))
        self.left = 0
        """The number of branches that may still be visited."""
        self.cells = 0
        """An estimate of the work done so far, in the unit of `simplex.WorkBudget`."""

    def walk(self, best: Best, taken: Sequence[int]) -> None:
        """Pass to `best` each extension of the winners `taken` that could beat it. Raises
        TooMany.
        """
        allowed = 0
        for j in self.margins:
            allowed |= 1 << j
        self._walk(allowed, self.prices, 0, tuple(taken), best)

    def _walk(
        self,
        allowed: int,
        rows: list[tuple[int, int]],
        loss: int,
        taken: tuple[int, ...],
        best: Best,
    ) -> None:
        """Branch on one row at a time: on each entry that could win it, and on none winning it."""
        margins = self.margins
        while True:
            self.left -= 1
            if self.left < 0:
                raise TooMany
            slack = self.total - best.wanted * self.scale - loss
            if slack < 0:
                self.cells += 10
                return
            self.cells += 4 * len(rows) + 20
            allowed &= self._prefix_masks[bisect_right(self._sorted_margins, slack)]
            open_rows = []
            fewest_branches = 1 << 30
            chosen = 0
            chosen_row = _NO_ROW
            for row in rows:
                clique, price = row
                candidates = clique & allowed
                if candidates:
                    open_rows.append(row)
                    count = candidates.bit_count()
                    if price <= slack:
                        count += 1  # the branch in which no entry wins this row
                    if count < fewest_branches:
                        fewest_branches = count
                        chosen = candidates
                        chosen_row = row
                else:
                    slack -= price
                    loss += price
            if slack < 0:
                return
            if not open_rows:
                best.offer(taken)
                return
            options = []
            rest = chosen
            while rest:
                lowest_bit = rest & -rest
                rest ^= lowest_bit
                j = lowest_bit.bit_length() - 1
                options.append((margins[j], j))
            options.sort()
            for margin, j in options:
                bit = 1 << j
                others = [row for row in open_rows if not row[0] & bit]
                self._walk(
                    allowed & ~(self.conflicts[j] | bit), others, loss + margin, (*taken, j), best
                )
            _, chosen_price = chosen_row
            loss += chosen_price
            allowed &= ~chosen
            rows = [row for row in open_rows if row is not chosen_row]
