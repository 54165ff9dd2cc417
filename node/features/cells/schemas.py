"""Answers and requests of the local API about cells (see docs/cells.md)."""

from node.schemas.answer import Answer


class Cell(Answer, frozen=True):
    """What `name`, a cell of `owner`, holds: `base64`, and `text` where that is UTF-8. `revision`
    is 0 and the rest null where there is none. `holder` wrote it; `left_ms`: how long it lasts yet,
    in agreed time; null: until it is deleted."""

    owner: str
    name: str
    revision: int
    base64: str | None
    text: str | None
    holder: str | None
    left_ms: int | None


class Cells(Answer, frozen=True):
    """Cells of an owner, by name, and who may write them beside it."""

    owner: str
    cells: tuple[Cell, ...]
    writers: tuple[str, ...]
    next: str | None = None


class CellWriter(Answer, frozen=True, forbid_unknown_fields=True):
    """A request that `writer` may write this node's cells, or no longer."""

    writer: str
    may_write: bool


class CellWritten(Answer, frozen=True):
    """The change is executed, by the entry at `position`. `revision` is the new one, or the last
    of what was deleted."""

    owner: str
    name: str
    revision: int
    position: int
