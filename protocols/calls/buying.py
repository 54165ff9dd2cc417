"""The buyer's bookkeeping for one tab: a payment channel for direct calls to one seller.

It decides which calls the prepaid balance (the cover) allows and when to top that up, and signs the
running total. Prices and totals are in millionths of a credit.
"""

from identity.errors import InvalidSchema
from identity.keys import PrivateKey
from protocols.calls.messages import Bill, Charge
from protocols.calls.metering import OUTPUT_TOKENS_USUAL, ByteMeter, TokenMeter
from protocols.calls.rates import MICRO, Rates, round_up
from protocols.calls.tabs import UNSPENT_MAX, Cover, TabTerms

SPARE_MIN = 20
"""A new seller is prepaid this many credits more than the first call can cost."""


class Tab:
    """The buyer's side of a tab: its calls under way and its signed total. `cover`, in credits,
    always suffices for both.
    """

    def __init__(self, terms: TabTerms, key: PrivateKey, cover: int = 0) -> None:
        self.terms = terms
        self._key = key
        self.cover = cover
        self.calls = self.amount = 0
        self._signed: bytes | None = b""
        self.credit = 0
        """The millionths for which the seller would work on account, beyond the cover."""
        self.has_answered = False
        """Whether the seller has sent any output yet. Until then, only one call is prepaid."""
        self._reserved: dict[int, int] = {}
        self._reserved_sum = self._last_call_number = 0

    @property
    def signed(self) -> bytes:
        """The signed statement of `calls` and `amount`; empty before `begin` or `adopt`. It is made
        on demand, so that several payments can share a signature."""
        if self._signed is None:
            self._signed = self.terms.sign(self._key, self.calls, self.amount)
        return self._signed

    @property
    def unspent(self) -> int:
        """The cover that is not spent yet, in whole credits."""
        return self.cover - round_up(self.amount)

    @property
    def unspent_micro(self) -> int:
        """The millionths of the cover that are not spent yet."""
        return self.cover * MICRO - self.amount

    @property
    def free(self) -> int:
        """The cover and credit that are neither spent nor reserved for calls under way."""
        return self.unspent_micro + self.credit - self._reserved_sum

    @property
    def reserved(self) -> int:
        return self._reserved_sum

    def adopt(self, statement: bytes) -> None:
        """Continue from a total that this buyer signed earlier, unless it is lower than the current
        one. Raises InvalidBytes.
        """
        total = self.terms.read(statement)
        if (total.amount, total.calls) >= (self.amount, self.calls):
            self.calls = total.calls
            self.amount = total.amount
            self._signed = statement

    def begin(self, claimed: int = 0, escrowed: int = 0) -> bytes:
        """Sign the total that starts a new session. If the buyer has lost its record, this is the
        lowest total that is consistent with the cover and with what the seller has `claimed`.

        The cover that is `escrowed` is never signed over, whatever the seller's release.
        """
        cover = Cover(self.terms.tab, self.cover, claimed, None, escrowed)
        self.amount = max(self.amount, cover.total_min)
        self._signed = None
        return self.signed

    def covers(self, price_max: int) -> bool:
        """Whether the cover suffices for one more call that may cost `price_max`."""
        return price_max <= self.free

    def plan_prepayment(self, price_max: int) -> tuple[int, int]:
        """The credits missing for a call that may cost `price_max`, and the credits to prepay
        now. The spare cover grows with the total, so that many calls need few ledger operations.
        """
        lacking = 1  # even a free call needs a tab, and so one credit
        if self.cover or price_max:
            lacking = max(0, round_up(self.amount + price_max) - self.cover)
        in_flight = round_up(self._reserved_sum) if self.has_answered else 0
        spare = min(max(SPARE_MIN, self.amount // MICRO), UNSPENT_MAX) if price_max else 0
        target = min(round_up(price_max) + 2 * in_flight + spare, UNSPENT_MAX)
        top_up = target - self.unspent
        is_low = self.unspent < round_up(price_max) + in_flight + spare // 4
        is_worth_an_operation = 4 * top_up >= target  # at least a quarter of the target
        if lacking or (is_low and is_worth_an_operation):
            return lacking, max(lacking, top_up)
        return 0, 0

    def open(self, price_max: int) -> int:
        """Reserve `price_max` for a call that `covers` has allowed, and return its number."""
        self._last_call_number += 1
        self._reserved[self._last_call_number] = price_max
        self._reserved_sum += price_max
        return self._last_call_number

    def resize(self, call: int, price_max: int) -> None:
        """Change a call's reservation to `price_max`."""
        self.release_call(call)
        self._reserved[call] = price_max
        self._reserved_sum += price_max

    def release_call(self, call: int) -> None:
        """Release a call's reservation."""
        self._reserved_sum -= self._reserved.pop(call, 0)

    def pay(self, price: int, calls: int = 1) -> None:
        """Add a price to the signed total. `calls` is 0 for a run that has not ended."""
        self.calls += calls
        self.amount += price
        self._signed = None


def check_bill(bill: Bill, rates: Rates, meter: ByteMeter, paid: int = 0) -> int:
    """The amount that is due for a call of which `paid` is paid already. Raises InvalidBytes for a
    bill that no honest seller sends."""
    units = (bill.inputs, bill.outputs)
    if meter.limit(*units) != units:
        raise InvalidSchema(f"it billed {units}, and the bytes allow {meter.limit(*units)}")
    charged = bill.charged or 0
    _check_not_billed_twice(charged, paid)
    return max(0, rates.compute_price(*units) - (bill.discount or 0) - charged)


def check_charge(charge: Charge, rates: Rates, meter: ByteMeter, paid: int) -> None:
    """Raise InvalidBytes for a charge that no honest seller sends."""
    inputs, run_ms = meter.limit(meter.inputs_max, charge.run_ms)
    if not meter.is_timed or run_ms != charge.run_ms:
        raise InvalidSchema(f"it billed {charge.run_ms} ms, and the clock allows {run_ms}")
    _check_not_billed_twice(charge.charged, paid)
    if charge.price > max(0, rates.compute_price(inputs, run_ms) - charge.charged):
        raise InvalidSchema(f"it billed more than the price of {run_ms} ms")


def check_answer_charge(charge: Charge, rates: Rates, meter: ByteMeter, paid: int) -> None:
    """Raise InvalidBytes if a charge bills more of a model's output than has arrived."""
    _check_not_billed_twice(charge.charged, paid)
    outputs = meter.limit(0, meter.outputs_max)[1] if _is_streamed(meter) else 0
    if paid + charge.price > rates.per_output * outputs:
        raise InvalidSchema(f"it billed more than the price of {outputs} tokens")


def bound_ceiling(rates: Rates, meter: ByteMeter) -> int:
    """The highest ceiling that an honest seller may need for an answer now."""
    outputs = meter.outputs_max
    if _is_streamed(meter):
        outputs = min(outputs, meter.outputs_seen + OUTPUT_TOKENS_USUAL)
    return rates.compute_price(meter.inputs_max, outputs)


def _is_streamed(meter: ByteMeter) -> bool:
    return isinstance(meter, TokenMeter) and meter.is_streamed


def _check_not_billed_twice(charged: int, paid: int) -> None:
    if charged < paid:
        raise InvalidSchema(f"it deducted {charged} for earlier bills, and {paid} were paid")
