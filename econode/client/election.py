"""Finds out which program leads a leader election, and the value that it published. The leader is
the holder of the election's lease (an expiring lock)."""

from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any

from econode.client.cell import CellHandle, Patience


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


async def find(cell: CellHandle) -> Leader | None:
    """Return the current leader of an election, or None if there is no leader. `cell` is the shared
    value that stores the election."""
    return _parse_leader(cell, await cell.read())


async def follow(cell: CellHandle) -> AsyncGenerator[Leader | None, None]:
    """Yield the leader of an election, at once and after each change. `cell` is the shared value
    that stores the election."""
    stored = await cell.read()
    while True:
        yield _parse_leader(cell, stored)
        revision = stored["revision"]
        while stored["revision"] == revision:
            stored = await cell.watch(revision, Patience(None))


def _parse_leader(cell: CellHandle, stored: Any) -> Leader | None:
    if not stored["revision"]:
        return None
    if stored["text"] is None or stored["left_ms"] is None:
        raise cell.explain_other_use(stored, "election")
    return Leader(stored["text"], stored["holder"], stored["revision"])
