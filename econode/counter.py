"""A number in a cell that programs on many machines add to, none of them in vain."""

import operator
import re
from dataclasses import dataclass

from econode.cell import Cell


@dataclass(frozen=True, slots=True)
class Count:
    """The `value` that an addition made. `fence` is higher for each later value, also where the
    counter goes down or was deleted."""

    value: int
    fence: int


async def add(cell: Cell, amount: int) -> Count:
    """A counter that is not there is 0."""
    amount = operator.index(amount)
    while True:
        found = await cell.read()
        text = found["text"] if found["revision"] else "0"
        if not re.fullmatch(r"\s*-?[0-9]+\s*", text or ""):
            raise cell.explain_other_use(found, "counter")
        value = int(text) + amount
        if fence := await cell.swap(found["revision"], str(value)):
            return Count(value, fence)
