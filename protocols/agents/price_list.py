"""Encodes a seller's price list, which it publishes in its own log.

The list is application data and not part of the seller's card (its public profile), because
programs that don't know a field of a card drop the whole card. Prices bind nobody: buyers use them
to choose budgets and check fees.
"""

from typing import Annotated

import msgspec

from crdt.directory import DataAddress
from crdt.items import CAPABILITIES_MAX
from identity import schema
from identity.schema import Amount, Digest
from protocols.agents.strategies import KIB, MIB, Cost, Costs
from protocols.calls.rates import MICRO, RATE_MAX, Rates
from protocols.genesis import PPM

PRICES = DataAddress("econode", "prices")
"""The namespace and the key of the list."""
ASKS = DataAddress("econode", "asks")
"""A list of the same form, with the latest prices of the capabilities that the owner's code prices.
They are not in PRICES, because buyers refuse a call's quote above that list."""
LIST_BYTES_MAX = 16 * 1024


class _Price(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    capability: Digest
    base: Amount
    per_kib: Amount
    per_mib: Amount
    per_second: Amount
    margin_ppm: Amount


class _PriceList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    prices: Annotated[tuple[_Price, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)]


def encode_prices(costs: Costs) -> bytes:
    prices = (
        _Price(id_, cost.base, cost.per_kib, cost.per_mib, cost.per_second, cost.margin_ppm)
        for id_, cost in sorted(costs.items())[:CAPABILITIES_MAX]
    )
    return schema.encode(_PriceList(tuple(prices)))


def decode_prices(data: bytes) -> Costs:
    """Decode a price list into costs by capability id. Raises InvalidBytes."""
    return {
        price.capability: Cost(
            price.base, price.per_kib, price.margin_ppm, price.per_second, per_mib=price.per_mib
        )
        for price in schema.decode(data, _PriceList, size_max=LIST_BYTES_MAX).prices
    }


def make_rates(cost: Cost) -> Rates:
    """Convert a task's price into rates for calls. The rate per byte is rounded up, or it could be
    0."""
    per_mib = cost.per_kib * (MIB // KIB) + cost.per_mib
    per_byte = (per_mib * MICRO + MIB - 1) // MIB
    per_call, per_input = (
        min(rate + rate * cost.margin_ppm // PPM, RATE_MAX)
        for rate in (cost.base * MICRO, per_byte)
    )
    return Rates(per_call, per_input, 0)
