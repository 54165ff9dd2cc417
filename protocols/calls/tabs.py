"""Tabs: payment channels between a buyer and a seller, for direct calls.

A tab's cover is the sum that the buyer has put into escrow (or, before version 6 of the rules, has
paid to the seller in advance). Its total is the sum that calls have used, which the buyer signs.
"""

from dataclasses import dataclass
from typing import ClassVar, NamedTuple

import msgspec

from identity import envelope, schema
from identity.errors import InvalidSchema, InvalidSignature
from identity.keys import PrivateKey
from identity.schema import U63, Key
from protocols.calls.rates import MICRO
from protocols.ledger.books import Books
from protocols.ledger.cells.rules import SERIES_UNIT, count_prepaid
from protocols.ledger.operations.tabs import STATEMENT_BYTES_MAX

PURPOSE = b"econode/calls/v1"
"""The `purpose` field of a `prepay` operation that pays for calls."""
UNSPENT_MAX = 1_000
"""The most unspent cover of an ordinary tab, in credits. A wide tab holds up to this much for each
of its seller's slots; it needs escrow, and a seller whose quotes allow it.
"""
SLOTS_MAX = 256
"""The most slots of one seller that count towards a wide tab's cover."""


class Total(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A buyer's statement that its `calls` at `seller` have used `amount` millionths of a credit.
    `tab` is the number of the tab.
    """

    KIND: ClassVar[str] = "call_total"

    seller: Key
    tab: U63
    calls: U63
    amount: U63


class Cover(NamedTuple):
    """A tab's number, and the credits that were put into it. Both are 0 without a tab."""

    tab: int
    credits: int
    claimed: int = 0
    """The highest total that the seller has claimed."""
    ends_ms: int | None = None
    """When the tab expires; None for a tab that was paid in advance, without escrow."""
    escrowed: int = 0
    """The part of `credits` that is still in escrow."""

    @property
    def total_min(self) -> int:
        """The lowest total that an honest buyer can have: of the credits that the seller has
        received, at most UNSPENT_MAX are unspent."""
        return max(self.claimed, (self.credits - self.escrowed - UNSPENT_MAX - 1) * MICRO)


def read_cover(books: Books, buyer: bytes, seller: bytes) -> Cover:
    if tab := books.tabs.get(buyer, seller):
        return Cover(tab.number, tab.cover, tab.total, tab.ends_ms, tab.cover - tab.paid)
    series, prepaid = divmod(count_prepaid(books.cells, buyer, seller, PURPOSE), SERIES_UNIT)
    return Cover(tab=series, credits=prepaid)


@dataclass(frozen=True, slots=True)
class TabTerms:
    """Identifies one tab, and signs and verifies its totals, which are valid for no other tab."""

    network: bytes
    committee: bytes
    buyer: bytes
    seller: bytes
    tab: int

    def sign(self, key: PrivateKey, calls: int, amount: int) -> bytes:
        """Sign a total. The statement's epoch is 0, so that it stays valid when members change."""
        context = envelope.Context(self.network, self.committee, 0, Total.KIND)
        total = Total(self.seller, self.tab, calls, amount)
        return envelope.sign(key, context, schema.encode(total)).data

    def read(self, statement: bytes) -> Total:
        """Verify a signed total of this tab, and return it. Raises InvalidBytes."""
        signer, total = verify_total(statement, self.network, self.committee)
        if (signer, total.seller, total.tab) != (self.buyer, self.seller, self.tab):
            raise InvalidSchema("a total of another buyer, seller or tab")
        return total


def verify_total(data: bytes, network: bytes, committee: bytes) -> tuple[bytes, Total]:
    """The signer and the content of a statement. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=STATEMENT_BYTES_MAX)
    if (statement.kind, statement.committee, statement.epoch) != (Total.KIND, committee, 0):
        raise InvalidSignature(f"expected a {Total.KIND} of this committee, with epoch 0")
    statement.check(network)
    return statement.signer, schema.decode(statement.payload, Total, size_max=STATEMENT_BYTES_MAX)
