"""Stores a committee's cells (small named values), indexed by name and by expiry time."""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator

import msgspec


class Cell(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One cell. `holder` is the account that wrote the value, and has locked `deposit` credits for
    it."""

    owner: bytes
    name: str
    value: bytes
    revision: int
    holder: bytes
    ends_ms: int
    """The agreed time at which the cell expires; 0 if it never does."""
    deposit: int

    def is_over(self, time_ms: int) -> bool:
        """Whether the cell has expired by `time_ms`."""
        return 0 < self.ends_ms <= time_ms


class CellStore:
    """All cells of a committee. Iteration is by owner, then by name."""

    def __init__(
        self,
        cells: Iterable[Cell] = (),
        revision: int = 0,
        writers: Iterable[tuple[bytes, bytes]] = (),
    ) -> None:
        self.revision = revision
        """The highest revision so far, deleted cells included. All cells share this counter."""
        self.writers = set(writers)
        """Pairs of an owner and another account that may write the owner's cells."""
        self.deposits = 0
        self._by_name: dict[tuple[bytes, str], Cell] = {}
        self._by_expiry: list[tuple[int, bytes, str]] = []
        for cell in cells:
            self.put(cell)

    def __iter__(self) -> Iterator[Cell]:
        return (cell for _, cell in sorted(self._by_name.items()))

    def get(self, owner: bytes, name: str, time_ms: int = 0) -> Cell | None:
        """The cell, or None. With `time_ms`, also None if the cell has expired by then."""
        cell = self._by_name.get((owner, name))
        return None if cell is None or cell.is_over(time_ms) else cell

    def put(self, cell: Cell) -> None:
        """Store a cell, replacing the one with the same owner and name."""
        self.remove(cell.owner, cell.name)
        self._by_name[cell.owner, cell.name] = cell
        self.deposits += cell.deposit
        if cell.ends_ms:
            insort(self._by_expiry, (cell.ends_ms, cell.owner, cell.name))

    def remove(self, owner: bytes, name: str) -> None:
        """Remove a cell if it exists."""
        cell = self._by_name.pop((owner, name), None)
        if cell is None:
            return
        self.deposits -= cell.deposit
        if cell.ends_ms:
            del self._by_expiry[bisect_left(self._by_expiry, (cell.ends_ms, owner, name))]

    def list_over(self, time_ms: int, count_max: int) -> list[Cell]:
        """Up to `count_max` cells that have expired by `time_ms`, the earliest first."""
        end = bisect_right(self._by_expiry, time_ms, key=lambda entry: entry[0])
        return [self._by_name[owner, name] for _, owner, name in self._by_expiry[:end][:count_max]]

    def next_end_ms(self) -> int | None:
        """The time of the earliest expiry; None if no cell expires."""
        if not self._by_expiry:
            return None
        ends_ms, _, _ = self._by_expiry[0]
        return ends_ms
