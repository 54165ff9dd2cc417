"""Solves the linear relaxation of a combinatorial auction exactly, by the simplex method with
integer pivoting.

The variables are entries (bids for bundles). Each row is a clique: a set of entries that exclude
each other, whose shares sum to at most 1. All numbers are integers over one common denominator, the
determinant of the basis (Edmonds 1967, Bareiss 1968), so every division is exact and nothing is
rounded. Determinants of these zero-one matrices are small. After an optimum is found, removing
entries (`drop`) or adding a row (`add_row`) takes only a few dual pivots to reach the next optimum.
"""

from collections.abc import Iterable, Sequence
from itertools import compress
from math import isqrt

from identity.errors import EconodeError

NUDGE_BITS = 40
_WEIGHT_SCALE = 1 << 16
_SCATTER = 0x9E3779B1  # odd, near 2^32 over the golden ratio: neighbours fall far apart


class WorkExhausted(EconodeError):
    """A search has used up the work that it may do."""


class WorkBudget:
    """A work budget, counted in tableau cells. Unlike time, it is the same on every machine."""

    __slots__ = ("left",)

    def __init__(self, cells_max: int) -> None:
        self.left = cells_max

    def spend(self, cells: int) -> None:
        """Deduct `cells` from the budget. Raises WorkExhausted if the budget is used up."""
        self.left -= cells
        if self.left < 0:
            raise WorkExhausted("no work left")


class Tableau:
    """Maximise sum(value * x) over x >= 0 where each row's entries sum to 1 at most.

    Columns are entries (their numbers), slacks (-1 - number of their row), and last the right-hand
    side, twice. The first copy is perturbed differently for each row and chooses the pivots, which
    prevents degenerate pivots and cycling. The second is exact, and gives the bounds. `rows` and
    `costs` are `scale` times the real numbers; `costs[-1]` is the optimum. In each row, `row[-2]`
    is the perturbed right-hand side and `row[-1]` the exact one.
    """

    __slots__ = ("basis", "cliques", "columns", "costs", "rows", "scale", "work")

    def __init__(self, work: WorkBudget) -> None:
        self.work = work
        self.scale = 1
        self.columns: list[int] = []
        self.basis: list[int] = []
        self.rows: list[list[int]] = []
        self.costs: list[int] = [0, 0]
        self.cliques: list[int] = []
        """The bit mask of the entries in each row, indexed by the number of the row's slack."""

    def copy(self) -> Tableau:
        clone = Tableau(self.work)
        clone.scale = self.scale
        clone.cliques = list(self.cliques)
        clone.columns = list(self.columns)
        clone.basis = list(self.basis)
        clone.rows = [list(row) for row in self.rows]
        clone.costs = list(self.costs)
        self.work.spend(len(self.rows) * len(self.columns) // 4)
        return clone

    # --- pivots --------------------------------------------------------------------------------

    def _pivot(self, row_index: int, column_index: int) -> None:
        """Bring a column into the basis, in place of the given row's basic column."""
        pivot_row = self.rows[row_index]
        pivot = pivot_row[column_index]
        scale = self.scale
        if pivot < 0:
            pivot_row = self.rows[row_index] = [-x for x in pivot_row]
            pivot = -pivot
        touched = 1
        for i, row in enumerate(self.rows):
            if i != row_index:
                factor = row[column_index]
                if factor or pivot != scale:
                    touched += 1
                    self.rows[i] = _eliminate(row, pivot_row, pivot, factor, scale)
        self.costs = _eliminate(self.costs, pivot_row, pivot, self.costs[column_index], scale)
        self.scale = pivot
        self.basis[row_index] = self.columns[column_index]
        self.work.spend((touched + 2) * len(pivot_row))

    def solve_primal(self) -> None:
        """Run the primal simplex from a feasible basis to the optimum. Raises WorkExhausted.

        The entering column is the one with the least cost / sqrt(its number of cliques). This takes
        a third as many pivots as choosing by cost alone.
        """
        factors = [
            _WEIGHT_SCALE
            if variable < 0
            else isqrt(_WEIGHT_SCALE * _WEIGHT_SCALE // (1 + self._count_rows(variable)))
            for variable in self.columns
        ]
        while True:
            ranked = [
                cost * factor if cost < 0 else 0
                for cost, factor in zip(self.costs, factors, strict=False)
            ]
            least = min(ranked, default=0)
            if least >= 0:
                return
            column_index = ranked.index(least)
            row_index = -1
            best_numerator = 0
            best_denominator = 1
            for i, row in enumerate(self.rows):
                coefficient = row[column_index]
                if coefficient <= 0:
                    continue
                # The ratio test, cross-multiplied to stay in integers.
                difference = row[-2] * best_denominator - best_numerator * coefficient
                if (
                    row_index < 0
                    or difference < 0
                    or (difference == 0 and self.basis[i] < self.basis[row_index])
                ):
                    row_index = i
                    best_numerator = row[-2]
                    best_denominator = coefficient
            self._pivot(row_index, column_index)

    def _count_rows(self, entry: int) -> int:
        return sum(clique >> entry & 1 for clique in self.cliques)

    def solve_dual(self) -> None:
        """Run the dual simplex, from a basis without negative costs. Raises WorkExhausted."""
        while True:
            row_index = -1
            least = 0
            for i, row in enumerate(self.rows):
                if row[-2] < least:
                    row_index = i
                    least = row[-2]
            if row_index < 0:
                return
            column_index = self._find_entering(self.rows[row_index], -1)
            if column_index < 0:  # x = 0 is always feasible
                raise AssertionError("a packing has a feasible point")
            self._pivot(row_index, column_index)

    def _find_entering(self, row: list[int], sign: int) -> int:
        """The dual ratio test: among the columns whose coefficient in `row` has this sign, the one
        with the least cost / abs(coefficient). Returns -1 if there is none.
        """
        costs = self.costs
        entering = -1
        best_numerator = 0
        best_denominator = 1
        for column in range(len(row) - 2):
            coefficient = row[column] * sign
            if coefficient > 0 and (
                entering < 0 or costs[column] * best_denominator < best_numerator * coefficient
            ):
                entering = column
                best_numerator = costs[column]
                best_denominator = coefficient
        return entering

    # --- changes -------------------------------------------------------------------------------

    def drop(self, entries: int) -> None:
        """Remove the entries of this bit mask, and find the new optimum. Raises WorkExhausted."""
        dropped = [variable >= 0 and entries >> variable & 1 == 1 for variable in self.columns]
        if not any(dropped):
            return
        row_index = 0
        while row_index < len(self.rows):
            basic = self.basis[row_index]
            if basic >= 0 and entries >> basic & 1:
                self._expel(row_index, basic)
                dropped = [
                    variable >= 0 and entries >> variable & 1 == 1 for variable in self.columns
                ]
                continue
            row_index += 1
        keep = [not is_dropped for is_dropped in dropped]
        self.columns = list(compress(self.columns, keep))
        keep += [True, True]
        self.rows = [list(compress(row, keep)) for row in self.rows]
        self.costs = list(compress(self.costs, keep))
        self.solve_dual()

    def _expel(self, row_index: int, basic: int) -> None:
        """Make a basic entry zero and no longer basic, then remove its column."""
        row = self.rows[row_index]
        column = self.columns.index(basic)
        saved = row[column]
        row[column] = 0
        entering = self._find_entering(row, 1)
        if entering < 0:
            entering = self._find_entering(row, -1)
        row[column] = saved
        if entering < 0:  # the row involves no other variable, so it can be deleted
            del self.rows[row_index], self.basis[row_index]
        else:
            self._pivot(row_index, entering)
        del self.columns[column], self.costs[column]
        for other in self.rows:
            del other[column]

    def start(self, cliques: Sequence[int]) -> None:
        """Initialise an empty tableau with one row for each clique, and only slack columns."""
        row_count = len(cliques)
        self.columns = [-1 - i for i in range(row_count)]
        self.basis = list(self.columns)
        self.costs = [0] * (row_count + 2)
        self.rows = [[0] * row_count + [_perturb_bound(i), 1] for i in range(row_count)]
        for i, row in enumerate(self.rows):
            row[i] = 1
        self.cliques = list(cliques)

    def price(self, values: Sequence[int], entries: Iterable[int]) -> list[int]:
        """The reduced costs of these entries, whether or not they are columns yet. Valid only while
        the tableau has just the rows that `start` made.
        """
        prices = [0] * len(self.cliques)
        for variable, cost in zip(self.columns, self.costs, strict=False):
            if variable < 0:
                prices[-1 - variable] = cost
        rows = list(enumerate(self.cliques))
        return [
            sum(prices[i] for i, clique in rows if clique >> j & 1) - values[j] * self.scale
            for j in entries
        ]

    def add_entries(self, values: Sequence[int], entries: Sequence[int]) -> None:
        """Add a column for each of `entries`. Call `solve_primal` afterwards.

        The slack columns of all rows must still be present.
        """
        index_of = {variable: column for column, variable in enumerate(self.columns)}
        slack_columns = [
            [index_of[-1 - i] for i, clique in enumerate(self.cliques) if clique >> j & 1]
            for j in entries
        ]
        new_costs = self.price(values, entries)
        for row in self.rows:
            row[-2:-2] = [
                sum([row[column_index] for column_index in indexes]) for indexes in slack_columns
            ]
        self.costs[-2:-2] = new_costs
        self.columns += entries
        self.work.spend(len(self.rows) * sum(map(len, slack_columns)) // 2)

    def add_row(self, clique: int) -> None:
        """Add a row for one more clique. Call `solve_dual` afterwards."""
        scale = self.scale
        row = [
            (clique >> variable & 1) * scale if variable >= 0 else 0 for variable in self.columns
        ]
        row += [_perturb_bound(len(self.cliques)) * scale, scale]
        for basic, other in zip(self.basis, self.rows, strict=True):
            if basic >= 0 and clique >> basic & 1:
                row = [x - y for x, y in zip(row, other, strict=True)]
        for existing in (*self.rows, self.costs):
            existing.insert(-2, 0)
        row.insert(-2, scale)
        self.columns.append(-1 - len(self.cliques))
        self.basis.append(-1 - len(self.cliques))
        self.cliques.append(clique)
        self.rows.append(row)
        self.work.spend(4 * len(row))

    # --- results -------------------------------------------------------------------------------

    def get_bound(self) -> int:
        """An upper bound on the value of any integral solution."""
        return self.costs[-1] // self.scale

    def list_solution(self) -> list[tuple[int, int]]:
        """(entry, scale * x) of the entries that are not zero."""
        return [
            (basic, row[-1])
            for basic, row in zip(self.basis, self.rows, strict=True)
            if basic >= 0 and row[-1]
        ]

    def list_costly(self, value_min: int) -> int:
        """The entries (bit mask) that are in no allocation worth `value_min` or more."""
        slack = self.costs[-1] - value_min * self.scale
        mask = 0
        for variable, cost in zip(self.columns, self.costs, strict=False):
            if cost > slack and variable >= 0:
                mask |= 1 << variable
        return mask

    def list_prices(self) -> list[tuple[int, int]]:
        """(clique, scale * dual price) of each row with a price."""
        return [
            (self.cliques[-1 - variable], cost)
            for variable, cost in zip(self.columns, self.costs, strict=False)
            if variable < 0 and cost > 0
        ]

    def list_margins(self) -> dict[int, int]:
        """The reduced cost of each entry, times `scale`; it is 0 for entries in the basis."""
        return {
            variable: cost
            for variable, cost in zip(self.columns, self.costs, strict=False)
            if variable >= 0
        }


def _perturb_bound(row: int) -> int:
    """A row's perturbed right-hand side: 2^NUDGE_BITS plus a small offset of its own."""
    return (1 << NUDGE_BITS) + 1 + (row + 1) * _SCATTER % (1 << NUDGE_BITS // 2)


def _eliminate(
    row: list[int], pivot_row: list[int], pivot: int, factor: int, scale: int
) -> list[int]:
    if scale == 1:
        if pivot == 1:
            return [x - factor * y if y else x for x, y in zip(row, pivot_row, strict=True)]
        return [x * pivot - factor * y for x, y in zip(row, pivot_row, strict=True)]
    return [(x * pivot - factor * y) // scale for x, y in zip(row, pivot_row, strict=True)]
