"""Formats amounts of credits for messages."""

from collections.abc import Sequence


def format_range(amounts: Sequence[int]) -> str | None:
    """Format the range of the amounts, such as "10 to 12"; None if there are no amounts."""
    if not amounts:
        return None
    low = min(amounts)
    high = max(amounts)
    return str(low) if low == high else f"{low} to {high}"
