"""A shared counter that programs on many machines can add to without losing updates. It is stored
in a cell, a small named value that the nodes agree on."""

import operator
import re
from dataclasses import dataclass

from econode.client.cell import CellHandle


@dataclass(frozen=True, slots=True)
class Count:
    """The state of a shared counter after one addition.

    Attributes:
        value: The counter's new value.
        fence: A fencing token that is higher for each later addition, even if the counter went down
            or was deleted.
    """

    value: int
    fence: int


async def add(cell: CellHandle, amount: int) -> Count:
    """Add `amount` atomically to the shared counter that is stored in `cell`. A missing counter
    starts at 0."""
    amount = operator.index(amount)
    while True:
        stored = await cell.read()
        text = stored["text"] if stored["revision"] else "0"
        if not re.fullmatch(r"\s*-?[0-9]+\s*", text or ""):
            raise cell.explain_other_use(stored, "counter")
        value = int(text) + amount
        if fence := await cell.swap(stored["revision"], str(value)):
            return Count(value, fence)
