"""The prices of work that is bought straight from a seller: commands, functions and models."""

from typing import Literal

from node.schemas.answer import Answer

WorkKind = Literal["command", "function", "model", "call"]
PriceUnit = Literal["core-hour", "million output tokens", "call"]


class DirectPrice(Answer, frozen=True):
    """The credits for one `unit` of commands, of functions, or of the model `name`.

    `asks` are the prices that sellers have posted, ascending; a busy seller bids more for a
    command. `recent` are the winning bids in this node's own purchases, the newest first.
    """

    kind: WorkKind
    name: str
    unit: PriceUnit
    asks: tuple[float, ...]
    recent: tuple[float, ...]
