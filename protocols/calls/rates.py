"""The prices of calls, in millionths of a credit."""

from typing import Annotated

import msgspec

from protocols.calls.metering import ByteMeter

MICRO = 1_000_000
RATE_MAX = 1 << 50
_Rate = Annotated[int, msgspec.Meta(ge=0, le=RATE_MAX)]


class Rates(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The price of a call, and of each unit of its input and output, in millionths of a credit.
    The units are tokens for a model, and bytes for any other capability."""

    per_call: _Rate
    per_input: _Rate
    per_output: _Rate

    def compute_price(self, inputs: int, outputs: int) -> int:
        return self.per_call + self.per_input * inputs + self.per_output * outputs

    def scale_to_cores(self, cores: int) -> Rates:
        """The rates of a call that is paid by time and reserves `cores`; 0 counts as one core."""
        return Rates(self.per_call, self.per_input, min(self.per_output * max(1, cores), RATE_MAX))

    def is_within(self, other: Rates) -> bool:
        return (
            self.per_call <= other.per_call
            and self.per_input <= other.per_input
            and self.per_output <= other.per_output
        )


def compute_max_price(rates: Rates, meter: ByteMeter) -> int:
    """The highest price of a call."""
    return rates.compute_price(meter.inputs_max, meter.outputs_max)


def round_up(micro: int) -> int:
    """Convert millionths of a credit to whole credits, rounding up."""
    return -(-micro // MICRO)
