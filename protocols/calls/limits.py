"""Token limits of a call to a language model. A buyer fits them to its budget; a seller tracks the
buyers whose calls used more than their limits.
"""

from protocols.bounded import put_newest
from protocols.calls.metering import OUTPUT_TOKENS_USUAL, TEMPLATE_TOKENS, Limits, TokenMeter
from protocols.calls.rates import Rates

OUTPUT_TOKENS_MIN = 16
"""The output limit is never set below this."""
SHORTFALL_TOKENS_MAX = 32_768
"""The most unpaid tokens that a seller forgives one buyer."""
_AHEAD_TOKENS_MIN = 1_024
_AHEAD_TOKENS_MAX = 4_096
_PAID_TOKENS_PER_FORGIVEN = 10
_BUYERS_MAX = 4_096


def find_lowest_limits(meter: TokenMeter, context: int) -> Limits:
    """The lowest limits that a call may have. `context` is the model's context length, or 0."""
    if meter.path == "tokenize":  # it is free
        return Limits(0, 0)
    inputs = min(meter.estimate_inputs(context) + TEMPLATE_TOKENS, meter.bound_inputs(context))
    return Limits(inputs, min(meter.outputs_max, OUTPUT_TOKENS_MIN * meter.request.count_choices()))


def fit_limits(meter: TokenMeter, rates: Rates, context: int, budget: int) -> Limits:
    """The token limits for a call: as many tokens as the call could use, or fewer if `budget` (in
    millionths of a credit) does not pay for them. Never less than `find_lowest_limits`.
    """
    inputs_max = min(meter.bound_inputs(context), meter.inputs_max)
    outputs_max = meter.outputs_max
    if context:
        longest = max(context, OUTPUT_TOKENS_USUAL)
        outputs_max = min(outputs_max, longest * meter.request.count_choices())
    minimum = find_lowest_limits(meter, context)
    spare = budget - rates.compute_price(minimum.inputs, minimum.outputs)
    if spare < 0:
        return minimum
    # Input and output each get half of the spare credits, plus what the other does not need.
    for_outputs = min(spare // 2, rates.per_output * (outputs_max - minimum.outputs))
    inputs = _raise_limit(minimum.inputs, inputs_max, spare - for_outputs, rates.per_input)
    spare -= rates.per_input * (inputs - minimum.inputs)
    return Limits(inputs, _raise_limit(minimum.outputs, outputs_max, spare, rates.per_output))


def count_tokens_ahead(outputs: int, outputs_max: int) -> int:
    """The further tokens that an answer's price ceiling should cover, after `outputs` tokens."""
    ahead = min(max(_AHEAD_TOKENS_MIN, outputs), _AHEAD_TOKENS_MAX)
    return max(0, min(ahead, outputs_max - outputs))


def plan_initial_ceiling(
    meter: TokenMeter, rates: Rates, context: int, budget: int
) -> tuple[Limits, int]:
    """The token limits and initial price ceiling of a call whose buyer raises the ceiling as the
    answer grows. The limits allow the whole request; the ceiling covers the likely input and the
    beginning of the output."""
    limits = Limits(meter.bound_inputs(context), meter.request.bound_outputs())
    minimum = find_lowest_limits(meter, context)
    wanted = rates.compute_price(minimum.inputs, count_tokens_ahead(0, limits.outputs))
    return limits, max(min(wanted, budget), rates.compute_price(minimum.inputs, minimum.outputs))


def _raise_limit(minimum: int, maximum: int, spare: int, rate: int) -> int:
    return min(maximum, minimum + spare // rate) if rate else maximum


class Shortfalls:
    """Tracks, by buyer, the unpaid tokens that a seller's model used beyond the buyer's limits.

    Honest buyers cause a few when their budget runs low. Ten paid tokens cancel one unpaid token.
    """

    def __init__(self) -> None:
        self._owed: dict[bytes, int] = {}

    def note(self, buyer: bytes, unpaid: int, paid: int) -> None:
        owed = self._owed.pop(buyer, 0) + unpaid - paid // _PAID_TOKENS_PER_FORGIVEN
        if owed > 0:
            put_newest(self._owed, buyer, owed, _BUYERS_MAX)

    def trusts(self, buyer: bytes) -> bool:
        """Whether the seller still accepts calls from this buyer that might exceed their limits."""
        return self._owed.get(buyer, 0) <= SHORTFALL_TOKENS_MAX
