"""State records for parameter changes that members vote on, and for recurring payments
(allowances).
"""

import hashlib
from functools import lru_cache

import msgspec
from msgspec.structs import replace

from crdt.facts.amendments import AllowanceTerms, Amendment, NewValue
from identity import schema
from identity.errors import InvalidSchema
from protocols.genesis import PPM, Parameters

BOUNDS = {
    "accept_phase_ms": (600_000, 7 * 86_400_000),
    "auctions_open_max": (16, 10_000),
    "bid_phase_ms": (4_000, 30_000),
    "bonus_ppm": (0, 200_000),
    "cancel_pay_ppm_min": (100_000, PPM),
    "delivery_phase_ms": (15_000, 120_000),
    "member_bond_min": (1_000, 10**12),
    "operation_fee": (1, 20),
    "poor_pay_ppm": (100_000, PPM),
    "reveal_phase_ms": (4_000, 30_000),
    "tasks_open_max": (1_000, 100_000),
    "variables_open_max": (4, 1_000),
    "verifier_fee_ppm": (10_000, 500_000),
}
"""The parameters that members may change, with their least and highest values. Members cannot
change fines or deposits, or shorten deadlines below these bounds, because a quorum could use that
to take other accounts' credits."""
SEAT_BOUNDS = {"seats_by_consent": (0, 1)}
"""Further parameters that only the founding committee may change, from version 7 on."""
_ALL_BOUNDS = BOUNDS | SEAT_BOUNDS


class AmendedRates(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """All parameter values that members had changed by `time_ms`. They apply to the tasks with
    numbers greater than `after`.
    """

    after: int
    time_ms: int
    values: tuple[NewValue, ...]


class Consent(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    id: bytes
    member: bytes
    amendment: Amendment
    until_ms: int


class Allowance(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A recurring payment, next due at `due_ms`. If the treasury pays it, `payer` is COMMON."""

    payer: bytes
    terms: AllowanceTerms
    due_ms: int


def compute_amendment_id(amendment: Amendment) -> bytes:
    return hashlib.sha256(b"econode/amendment" + schema.encode(amendment)).digest()


def get_bounds(founding: Parameters, name: str) -> tuple[int, int]:
    """The least and highest value of a parameter, widened to include the genesis's value."""
    lowest, highest = _ALL_BOUNDS[name]
    initial = getattr(founding, name)
    return min(lowest, initial), max(highest, initial)


@lru_cache(64)
def amend(founding: Parameters, values: tuple[NewValue, ...]) -> Parameters:
    """The founding parameters with `values` applied. Raises InvalidSchema for a name that members
    cannot change.
    """
    changes = {change.name: change.value for change in values}
    if any(name not in _ALL_BOUNDS for name in changes):
        raise InvalidSchema("a changed parameter is not known")
    return replace(founding, **changes)
