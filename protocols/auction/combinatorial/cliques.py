"""Finds cliques, the constraints (rows) of a combinatorial auction's LP relaxation.

An entry is one bid for a bundle of lots. A clique is a set of entries that all exclude each other,
so that at most one of them wins. Sets of entries are bit masks.
"""

from collections.abc import Iterable, Sequence

from protocols.auction.combinatorial.bids import WinnerProblem, list_bits

CUT_VIOLATION_PPM = 20_000
"""A clique is added as a row if its entries' shares exceed 1 by more than this."""
_PPM = 1_000_000


def lift(problem: WinnerProblem, clique: int, order: Iterable[int]) -> int:
    """Extend `clique` until no further entry fits, trying entries in the given order."""
    candidates = -1  # all bits set: every entry
    for j in list_bits(clique):
        candidates &= problem.conflicts[j]
    if candidates <= 0:
        return clique
    for j in order:
        if candidates >> j & 1:
            clique |= 1 << j
            candidates &= problem.conflicts[j]
            if not candidates:
                break
    return clique


def list_rows(problem: WinnerProblem, order: Sequence[int]) -> list[int]:
    """The initial rows: a maximal clique for each lot, except those contained in another row.

    The cliques of each bidder's own bundles are left for `find_violated` to find. Most of them
    tighten the bound little, and each row costs work.
    """
    rows = [lift(problem, mask, order) for mask in problem.holders if mask]
    rows = sorted(set(rows), key=lambda mask: (-mask.bit_count(), mask))
    maximal: list[int] = []
    for mask in rows:
        if not any(mask & other == mask for other in maximal):
            maximal.append(mask)
    return maximal


def find_violated(
    problem: WinnerProblem, solution: Sequence[tuple[int, int]], scale: int, order: Sequence[int]
) -> list[int]:
    """Cliques whose shares in a fractional `solution` sum to more than 1, the worst first.

    `solution` lists (entry, scale * share). One clique is grown greedily from each entry.
    """
    parts = sorted(solution, key=lambda part: (-part[1], part[0]))
    support = 0
    for j, _ in parts:
        support |= 1 << j
    violated: dict[int, int] = {}
    for seed, seed_share in parts:
        clique = 1 << seed
        candidates = problem.conflicts[seed] & support
        total = seed_share
        for j, share in parts:
            if candidates >> j & 1:
                clique |= 1 << j
                candidates &= problem.conflicts[j]
                total += share
        if (total - scale) * _PPM > CUT_VIOLATION_PPM * scale:
            violated[clique] = total
    ranked = sorted(violated, key=lambda clique: (-violated[clique], clique))
    return list(dict.fromkeys(lift(problem, clique, order) for clique in ranked))


def is_clique(conflicts: Sequence[int], members: Sequence[int]) -> bool:
    """True when every two of `members` exclude each other."""
    mask = 0
    for j in members:
        mask |= 1 << j
    return all(mask & ~conflicts[j] == 1 << j for j in members)
