"""Reads the leader of an election: the holder of a lease, with the value that it published."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any

from econode.cell import Cell, Patience


@dataclass(frozen=True, slots=True)
class Leader:
    """The current leader of an election.

    Attributes:
        value: The text that the leader passed to `elect`, such as its address.
        holder: The PeerId of the leader's node.
        fence: A fencing token that is higher for each new leader.
    """

    value: str
    holder: str
    fence: int


async def find(cell: Cell) -> Leader | None:
    """Return the leader of the election stored in `cell`, or None if there is no leader."""
    return _read(cell, await cell.read())


async def follow(cell: Cell) -> AsyncGenerator[Leader | None, None]:
    """Yield the leader of the election stored in `cell`, at once and after each change."""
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
