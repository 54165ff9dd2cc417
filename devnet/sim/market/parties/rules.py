"""Draws random network parameters for the market simulator, since nodes must work with any that a
genesis may contain.

A parameter is drawn from its range in `RANGES`, or left alone if it is in `KEPT`. All others are
drawn between half and twice their default.
"""

import random
from typing import Any, Final

import msgspec
from msgspec import inspect

from crdt.facts.amendments import Amendment, NewValue
from protocols.genesis import PPM, Parameters
from protocols.ledger.amendment_model import BOUNDS

USUAL = Parameters()
CHANGED_ONE_IN = 3
"""One in this many parameters gets a random value."""
RANGES: Final[dict[str, tuple[int, int]]] = {
    "operation_fee": (0, 10),
    "bond_min": (0, 2_000),
    "deposit_ppm": (0, PPM),
    "verifier_fee_ppm": (10_000, 200_000),
    "bonus_ppm": (0, 200_000),
    "failure_slash_ppm": (0, PPM),
    "timeout_slash_ppm": (0, PPM),
    "awards_active_max": (1, 64),
    "rounds_max": (1, 15),
    "snapshot_settlements": (1, 40),
    "snapshot_ms_min": (0, 60_000),
    "price_interval_ms": (200, 60_000),
    "price_target_ppm": (1, PPM),
    "halt_deviation_ppm": (1, PPM),
    "halt_window_ms": (1_000, 300_000),
    "halt_after_ms": (1, 15_000),
    "halt_awards_min": (1, 40),
    "halt_ms": (0, 60_000),
    "auction_work_max": (0, 1_000_000),
}
"""The lowest and highest value to draw, for the parameters that work far from their default. Each
order of magnitude is equally likely.
"""
KEPT: Final = frozenset(
    {
        *("inventory_phase_ms", "variable_report_ms", "work_phase_ms", "bid_phase_ms"),
        *("reveal_phase_ms", "delivery_phase_ms"),  # these must outlast view changes
        "seats_by_consent",  # `econode sim groups` tests it
        # The first three must stay in descending order.
        *("score_excellent", "score_satisfactory", "score_poor", "score_tolerance"),
        *("auction_phase_ms_min", "variable_phase_ms_min", "heartbeat_ms_min", "lease_ms_max"),
        # The parties rely on these.
        *("auction_lots_max", "auction_bidders_max", "auction_bundles_max"),
        *("bid_interval_ms", "bid_burst", "tasks_open_max", "auctions_open_max"),
    }
)
"""The parameters that the simulated parties or the referee need at their defaults."""


def draw_amendment(rng: random.Random) -> Amendment:
    """Draw new values for some of the parameters that members may change by vote. Durations stay
    near their minimum, since simulated tasks have deadlines of minutes.
    """
    values = []
    for name in sorted(rng.sample(sorted(BOUNDS), rng.randint(2, 8))):
        least, most = RANGES.get(name, BOUNDS[name])
        most = least * 5 // 4 if name.endswith("_ms") else most
        values.append(NewValue(name, rng.randint(max(least, BOUNDS[name][0]), most)))
    return Amendment(tuple(values), ())


def draw_rules(rng: random.Random, rules: Parameters) -> Parameters:
    """`rules` with some parameters changed at random."""
    changed: dict[str, Any] = {}
    info = inspect.type_info(Parameters)
    assert isinstance(info, inspect.StructType)
    for field in info.fields:
        if field.name in KEPT or rng.randrange(CHANGED_ONE_IN):
            continue
        if not isinstance(field.type, inspect.IntType):
            changed[field.name] = rng.choice((True, False, msgspec.UNSET))
            continue
        usual = getattr(USUAL, field.name)
        low, high = RANGES.get(field.name, (usual // 2, 2 * usual))
        low = max(low, field.type.ge or 0)
        high = high if field.type.le is None else min(high, field.type.le)
        changed[field.name] = _draw(rng, low, high)
    return msgspec.structs.replace(rules, **changed)


def _draw(rng: random.Random, low: int, high: int) -> int:
    """Draw a number from `low` to `high`. Each order of magnitude is equally likely, and each end
    has an extra chance of one in eight."""
    dice = rng.randrange(8)
    if dice < 2:
        return (low, high)[dice]
    top = rng.randint(low.bit_length(), high.bit_length())
    return max(low, min(high, rng.getrandbits(top) if top else 0))
