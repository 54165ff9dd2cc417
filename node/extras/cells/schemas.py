"""API requests and responses for cells, which are small named values that a committee replicates.

See docs/extras/cells.md.
"""

from node.schemas.answer import Answer


class Cell(Answer, frozen=True):
    """The content of a cell, which is a small named value that a committee replicates.

    The cell is identified by `owner` and `name`. Its value is given as `base64`, and as `text` if
    it is UTF-8. If the cell does not exist, `revision` is 0 and the rest is null. `holder` is the
    account that wrote it. `left_ms` is the agreed time until it expires, or null if it never does.
    """

    owner: str
    name: str
    revision: int
    base64: str | None
    text: str | None
    holder: str | None
    left_ms: int | None


class Cells(Answer, frozen=True):
    """One account's cells (small replicated values), sorted by name, and the other accounts that
    may write them."""

    owner: str
    cells: tuple[Cell, ...]
    writers: tuple[str, ...]
    next: str | None = None


class CellWriter(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to grant or revoke the account `writer`'s write access to this node's cells (small
    replicated values)."""

    writer: str
    may_write: bool


class CellWritten(Answer, frozen=True):
    """Confirms that a cell (a small replicated value) was written or deleted.

    The change is recorded in the log entry at `position`. `revision` is the new revision, or the
    last one of a deleted cell.
    """

    owner: str
    name: str
    revision: int
    position: int
