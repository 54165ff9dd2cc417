"""Converts a tolerance (how much two results' numbers may differ) to the protocol's integer."""

from msgspec import UNSET, UnsetType

from crdt.facts.tasks import TOLERANCE_ONE


def encode_tolerance(tolerance: float | None) -> int | UnsetType:
    """Convert a relative tolerance from 0 to 1 to an integer, in units of 10^-15.

    A positive tolerance never rounds down to 0.
    """
    if tolerance is None:
        return UNSET
    minimum = 1 if tolerance > 0 else 0
    return max(round(tolerance * TOLERANCE_ONE), minimum)
