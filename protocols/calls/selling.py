"""The seller's bookkeeping for direct calls: what it has billed, which
signed totals it accepts, and which buyers left bills unpaid.

Each buyer pays through a tab: a payment channel with a prepaid balance (the cover).
"""

from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

from identity.errors import InvalidSchema
from protocols.bounded import put_newest
from protocols.calls.messages import WINDOW_MAX
from protocols.calls.tabs import TabTerms

WINDOW_MIN = 4
DEBTORS_MAX = 4_096
REPAYMENT_FACTOR = 4
"""A loss caused by a buyer is forgotten once that buyer has paid this many times the loss."""
PAUSE_MS = 5_000
PAUSE_MS_MAX = 86_400_000


def choose_window(concurrency: int) -> int:
    """How many calls one buyer may have under way or unpaid: two for each that can run at once."""
    return min(max(WINDOW_MIN, 2 * concurrency), WINDOW_MAX)


class IssuedBill(NamedTuple):
    """A bill for a run, with the total (`calls` and `amount`) that pays it."""

    run: bytes
    price: int
    is_last: bool
    calls: int
    amount: int


class SellerTab:
    """The seller's account of one tab during one session. `calls` and `amount` are the highest
    total that the buyer has signed, and `signed` is its statement."""

    def __init__(self, terms: TabTerms) -> None:
        self.terms = terms
        self.calls = 0
        self.amount = 0
        self.signed = b""
        self._unpaid: deque[IssuedBill] = deque()

    @property
    def billed(self) -> int:
        return max(self.amount, self._unpaid[-1].amount if self._unpaid else 0)

    def accept_total(self, statement: bytes) -> list[IssuedBill]:
        """Keep a signed total unless it is lower than an earlier one, and return the bills that it
        pays. Raises InvalidBytes."""
        total = self.terms.read(statement)
        if (total.amount, total.calls) < (self.amount, self.calls):
            return []
        paid = []
        for bill in self._unpaid:
            if bill.calls > total.calls:
                break
            if bill.amount <= total.amount:
                paid.append(bill)
            elif bill.is_last:
                raise InvalidSchema("a total that is lower than its calls' bills")
        for _ in paid:
            self._unpaid.popleft()
        self.calls = total.calls
        self.amount = total.amount
        self.signed = statement
        return paid

    def bill(self, run: bytes, price: int, *, is_last: bool = True) -> None:
        calls = self._unpaid[-1].calls if self._unpaid else self.calls
        if is_last:
            calls += 1
        self._unpaid.append(IssuedBill(run, price, is_last, calls, self.billed + price))


@dataclass(slots=True)
class _Debt:
    left: int = 0
    losses: int = 0
    until_ms: int = 0


class Debtors:
    """Buyers whose sessions ended with unpaid work. The first loss is forgiven, since honest buyers
    crash too. After each further loss, the buyer is refused for a longer time, until its payments
    have made up for the losses.
    """

    def __init__(self) -> None:
        self._debts: dict[bytes, _Debt] = {}

    def note_loss(self, buyer: bytes, amount: int, now_ms: int) -> None:
        if not amount:
            return
        debt = self._debts.get(buyer) or _Debt()
        if debt.losses:
            doublings = 2 * min(debt.losses - 1, 16)
            debt.until_ms = now_ms + min(PAUSE_MS << doublings, PAUSE_MS_MAX)
        debt.left += REPAYMENT_FACTOR * amount
        debt.losses += 1
        put_newest(self._debts, buyer, debt, DEBTORS_MAX)

    def note_payment(self, buyer: bytes, amount: int) -> None:
        if (debt := self._debts.get(buyer)) is not None:
            debt.left -= amount
            if debt.left <= 0:
                del self._debts[buyer]

    def get_pause_ms(self, buyer: bytes, now_ms: int) -> int:
        """How much longer this buyer is not served."""
        debt = self._debts.get(buyer)
        return 0 if debt is None else max(0, debt.until_ms - now_ms)
