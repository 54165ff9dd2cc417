"""Keeps a sold answer within its ceiling: the most that its buyer has agreed to pay so far."""

from dataclasses import dataclass

from node.calls.products import CallFailed
from node.calls.sold_ceiling import SoldCeiling
from node.models.usage import TokenCounter
from protocols.calls.limits import SHORTFALL_TOKENS_MAX, count_tokens_ahead
from protocols.calls.metering import OUTPUT_TOKENS_USUAL, TokenMeter
from protocols.calls.rates import Rates


@dataclass(frozen=True, slots=True)
class AnswerPricer:
    """Prices one answer by its `usage` so far. `per_cached` is the rate of cached input."""

    ceiling: SoldCeiling
    meter: TokenMeter
    usage: TokenCounter
    rates: Rates
    per_cached: int

    async def wait_input_covered(self, *, is_trusted: bool) -> None:
        """Wait until the ceiling pays for the likely input, or for the longest possible one if the
        buyer has left too many tokens unpaid. Raises CallFailed."""
        inputs = self.meter.inputs_max
        if is_trusted:
            inputs = min(inputs, self.usage.inputs)
        if not await self.ceiling.wait_until_allowed(self.rates.compute_price(inputs, 0)):
            detail = f"this input may have {inputs} tokens, and the buyer's ceiling pays for fewer"
            raise CallFailed("failed", detail)

    def may_outrun_budget(self) -> bool:
        asked = self.meter.request
        outputs = asked.count_choices() * (asked.get_limit() or OUTPUT_TOKENS_USUAL)
        if outputs > SHORTFALL_TOKENS_MAX:  # too many to rely on the buyer's stated budget
            return True
        return self.rates.compute_price(self.usage.inputs, outputs) > self.ceiling.budget

    def check_and_request_cover(self) -> bool:
        """Whether the ceiling pays for the answer so far. Asks for a higher one in good time."""
        ahead = count_tokens_ahead(self.usage.outputs, self.meter.outputs_max)
        return self.ceiling.try_cover(self._compute_price(), ahead * self.rates.per_output)

    async def wait_covered(self) -> bool:
        """Wait until the ceiling pays for the answer so far; False if it never will."""
        return await self.ceiling.wait_until_allowed(self._compute_price())

    def _compute_price(self) -> int:
        inputs = min(self.usage.inputs, self.meter.inputs_max)
        outputs = min(self.usage.outputs, self.meter.outputs_max)
        cached = min(self.usage.cached, inputs)
        return self.rates.compute_price(inputs - cached, outputs) + cached * self.per_cached
