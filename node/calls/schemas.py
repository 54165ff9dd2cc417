"""The local API's responses about tabs: the payment channels that pay for direct calls."""

from typing import Literal

from node.schemas.answer import Answer
from node.schemas.status import Prepaid


class CallRates(Answer, frozen=True):
    """The price of a call in credits, and of a million units of its input and of its output. The
    units are tokens for a model, and bytes for any other capability. Commands and functions are
    paid by time: their output is milliseconds, and they have a price `per_core_hour`."""

    per_call: float
    per_million_inputs: int
    per_million_outputs: int
    per_core_hour: float | None = None

    def describe(self) -> str:
        if self.per_core_hour is not None:
            return f"{self.per_core_hour:,.10g} a core-hour"
        if self.per_call:
            return f"{self.per_call:g} a call"
        return f"{self.per_million_inputs} in, {self.per_million_outputs} out per million"


class OpenTab(Answer, frozen=True):
    """One tab of this node. `peer` is the other side.

    The buyer has put in `cover` credits, and has signed that `calls` calls used `total` of them.
    The seller has got `paid` credits. Unspent cover returns after `ends_ms`. A tab from before
    version 6 has no end, and the buyer's `cell` records it.
    """

    role: Literal["buyer", "seller"]
    peer: str
    cover: int
    calls: int
    total: float
    under_way: int
    cell: str
    paid: int = 0
    ends_ms: int | None = None


class KnownSeller(Answer, frozen=True):
    """This node's experience with one seller of a capability or model.

    `rates` is its latest quote, None if it made none; `price` has it in words. `note` says why it
    passed or failed last.
    """

    name: str
    peer: str
    rates: CallRates | None
    first_byte_ms: float | None
    failures: int
    note: str
    price: str = ""


class Tabs(Answer, frozen=True):
    """This node's tabs, and the sellers that it knows. `spent` and `earned` are the credits for
    calls since the node started."""

    tabs: tuple[OpenTab, ...]
    sellers: tuple[KnownSeller, ...]
    spent: float
    earned: float
    prepaid: Prepaid | None = None
