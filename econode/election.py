"""Who leads: the holder of a lease whose value tells the others where to find it."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any

from econode.cell import Cell, Patience


@dataclass(frozen=True, slots=True)
class Leader:
    """`value` is what it was elected with, `holder` its node. `fence` grows with each leader."""

    value: str
    holder: str
    fence: int


async def find(cell: Cell) -> Leader | None:
    return _read(cell, await cell.read())


async def follow(cell: Cell) -> AsyncGenerator[Leader | None, None]:
    found = await cell.read()
    while True:
        yield _read(cell, found)
        revision = found["revision"]
        while found["revision"] == revision:
            found = await cell.watch(revision, Patience(None))


def _read(cell: Cell, found: Any) -> Leader | None:
    if not found["revision"]:
        return None
    if found["text"] is None or found["left_ms"] is None:
        raise cell.explain_other_use(found, "election")
    return Leader(found["text"], found["holder"], found["revision"])
