"""Formats sizes of memory."""

_UNITS = (("TB", 10**12), ("GB", 10**9), ("MB", 10**6))
_BINARY_UNITS = (("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20))


def format_memory_size(size: int, like: int | None = None) -> str:
    """Format a size, rounded down to a hundredth of its unit.

    The unit is decimal (GB) if `like` is a round decimal number, and otherwise binary (GiB). `like`
    defaults to `size`; pass another size to show both in the same kind of unit.
    """
    like = size if like is None else like
    is_round_decimal = like % 10**6 == 0
    is_round_binary = like % (1 << 27) == 0
    units = _UNITS if is_round_decimal and not is_round_binary else _BINARY_UNITS
    name, factor = next((unit for unit in units if size >= unit[1]), units[-1])
    return f"{size * 100 // factor / 100:g} {name}"
