"""The greedy allocation of a combinatorial auction: bids are ranked by gain / sqrt(lots in the
bundle).

It is within a factor of sqrt(all lots) of the best (Lehmann, O'Callaghan, Shoham 2002).
"""

from collections.abc import Iterable, Sequence

from protocols.auction.combinatorial.bids import WinnerProblem


def order_by_density(problem: WinnerProblem, values: Sequence[int]) -> list[int]:
    """The indexes of the entries (bids), sorted by value^2 / lots, descending; ties go by index."""
    keys = [
        ((value * value << 32) // entry.lots.bit_count(), -j)
        for j, (value, entry) in enumerate(zip(values, problem.entries, strict=True))
    ]
    return sorted(range(len(keys)), key=lambda j: keys[j], reverse=True)


def fill(problem: WinnerProblem, order: Iterable[int], allowed: int) -> list[int]:
    """Go through `order`, and take each entry that is in the bit mask `allowed` and does not
    conflict with an entry taken before.
    """
    chosen = []
    for j in order:
        if allowed >> j & 1:
            chosen.append(j)
            allowed &= ~(problem.conflicts[j] | 1 << j)
    return chosen
