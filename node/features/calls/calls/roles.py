"""The parts that later features play in direct calls. `ServiceSet.list_of` finds their services."""

from abc import ABC, abstractmethod

from crdt.direct_reputation import Verdict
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
    def read_verdict(self, seller: bytes) -> Verdict: ...


class InviterBook(ABC):
    """Knows who has invited each account, in the order in which the accounts have appeared."""

    @abstractmethod
    def count_accounts(self) -> int: ...

    @abstractmethod
    def find_guest(self, account: bytes) -> bytes:
        """The account that stands for an account's owner, as far as invitations tell."""

    @abstractmethod
    def is_new_key(self, account: bytes, payer: bytes, known: int) -> bool:
        """Whether an account came after the first `known` ones, and goes back to `payer`."""
