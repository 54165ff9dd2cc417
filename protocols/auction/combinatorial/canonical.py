"""Breaks ties between optimal allocations of a combinatorial auction: each bid for a bundle (an
entry) gets a small pseudo-random tie value from the auction's seed.

The solver maximises v' = gain << shift + tie. `shift` is so large that the sum of the tie values
never carries into the gains. Any solver therefore finds the same result: among the allocations with
the best gain, the one with the largest sum of tie values. The seed is fixed only after the bids are
committed.
"""

from collections.abc import Sequence

from protocols.auction.combinatorial.bids import WinnerProblem
from protocols.auction.commit_reveal import compute_draw

TIE_BITS = 20


def compute_tie(seed: bytes, auction: bytes, bidder: bytes, lots: int) -> int:
    """A bundle's tie value, from 1 to 2^TIE_BITS. It does not depend on the price."""
    mask_bytes = max(8, (lots.bit_length() + 7) // 8)
    draw = compute_draw(seed, auction, bidder + lots.to_bytes(mask_bytes, "big"))
    return int.from_bytes(draw[-4:], "big") % (1 << TIE_BITS) + 1


def compute_shift(problem: WinnerProblem) -> int:
    """The number of low bits needed for the sum of the tie values of any allocation."""
    winners_max = min(len(problem.limits), len(problem.offers))
    return TIE_BITS + (winners_max + 1).bit_length()


def compute_ties(problem: WinnerProblem, seed: bytes, auction: bytes) -> tuple[int, ...]:
    """The tie value of each entry."""
    return tuple(
        compute_tie(seed, auction, problem.offers[entry.offer].bidder, entry.lots)
        for entry in problem.entries
    )


def perturb(problem: WinnerProblem, ties: Sequence[int]) -> tuple[int, ...]:
    """Each entry's value v': its gain, with its tie value in the low bits."""
    shift = compute_shift(problem)
    return tuple(
        (entry.gain << shift) + tie for entry, tie in zip(problem.entries, ties, strict=True)
    )
