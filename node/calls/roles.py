"""The parts that later features play in direct calls. `ServiceSet.list_of` finds their services."""

from abc import ABC, abstractmethod

from crdt.direct_reputation import DirectVerdict
from protocols.calls.messages import Quote


class BillListener(ABC):
    @abstractmethod
    def note_bill(self, buyer: bytes, seller: bytes, run_ms: int, price: int) -> None:
        """Count a call that this node has bought or sold. `price` is in millionths of a credit."""


class QuoteListener(ABC):
    @abstractmethod
    def note_quote(self, seller: bytes, quote: Quote) -> None: ...


class Rater(ABC):
    """Keeps the sellers' reputation for direct work."""

    @abstractmethod
    def note_outcome(self, seller: bytes, is_delivered: bool, price: int) -> None: ...

    @abstractmethod
    def read_verdict(self, seller: bytes) -> DirectVerdict: ...
