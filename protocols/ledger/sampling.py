"""The arithmetic and state of spot checks, in which checkers rerun a sample of a task's inputs.

A pack is a task of N inputs (items), each of price p. A seller that fakes the results of k items
saves at most kp. One honest checker finds the lie with a chance above k / (k + 32), and then the
liar loses the pay Np and the fine 64p. So one fine for each task makes every lie a loss, whatever
the pack's size.

A leaf is the Merkle leaf of one item's result.
"""

import hashlib
from bisect import bisect_left
from typing import Literal

import msgspec

from crdt.facts.tasks import PackRoot
from econode.formats.pack_format import LEFT_OUT, OUTPUT, PACK_ITEMS_MAX
from protocols.auction.commit_reveal import compute_pack_digest
from protocols.genesis import PPM, Parameters

SAMPLE_ONE_IN = 32
"""A checker runs each item again with a chance of one in this many."""
FINE_MULTIPLE = 2
"""The fine for a wrong result is this many times what the lie could have earned."""
EXTRA_PAID_RUNS = 4
"""A checker is paid for at most twice the mean sample size, plus this many runs."""
FEES_PER_MEMBER = 2
"""The escrow holds this many of the highest fees for each member, because a round that catches a
lying seller pays its checkers too.
"""
WORKERS_DRAWN = 2
WORKERS_MAX = 4
"""The most checkers where non-members may check. `WORKERS_DRAWN` of them are drawn first."""

CheckState = Literal["agrees", "differs", "close", "refused", "unheard", "void", "false"]
"""The state of a check within a tolerance.

- close: its proven result has another digest than the seller's; the buyer must compare the two.
- refused, unheard: the buyer rejected the check or stayed silent; the seller must compare.
- void: only the buyer rejected the check.
- false: the seller rejected the check.
"""


class Check(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One checker's revealed verdict on a task with a tolerance; see `tolerance.py`.

    The checker made `runs` runs, has results for the set of items `ran`, and disputes the items in
    `differing`. `found` is the leaf of its own result for `item`, which it proved by a Merkle path.
    Checks with the same `group` agree on that item.
    """

    party: bytes
    state: CheckState
    runs: int
    ran: bytes
    differing: bytes
    item: int
    found: bytes
    found_bytes: int
    group: bytes


class Spot(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """What the checkers of a task's present round have revealed.

    `sampled`: each checker whose check counts, and the size of its sample. `leaves`: party, item
    and result, the seller's too. `disputed`: the items that further checkers run, ascending.
    `rechecked`: each of those checkers, and how many of the items it ran. With a tolerance the
    checkers' verdicts are in `checks`, and further checkers run the set of items `rechecks`.
    """

    sampled: tuple[tuple[bytes, int], ...] = ()
    leaves: tuple[tuple[bytes, int, bytes], ...] = ()
    disputed: tuple[int, ...] = ()
    rechecked: tuple[tuple[bytes, int], ...] = ()
    checks: tuple[Check, ...] = ()
    rechecks: bytes = b""


def list_sample(salt: bytes, items: int) -> list[int]:
    """The numbers of the items that a checker with this secret runs, ascending."""
    random_bytes = hashlib.shake_256(b"econode/sample" + salt).digest(items)
    return [number for number, byte in enumerate(random_bytes) if byte < 256 // SAMPLE_ONE_IN]


def choose_challenge(output: bytes, salt: bytes, sample_size: int) -> int:
    """The index, in a checker's sample, of the item that it must prove to have run. The index
    depends on the digest of the seller's `output`, which the checker does not know when it commits.
    """
    return (
        int.from_bytes(hashlib.sha256(b"econode/challenge" + output + salt).digest()) % sample_size
    )


def make_form_leaf(input: bytes, output: bytes, pack: PackRoot | None) -> bytes:
    """The leaf that binds a pack's `output` to the Merkle root of its items. `pack` is None if the
    output is not a valid result of the pack. Members vote on this leaf as on an item, so a root
    that does not match the output is a lie.
    """
    form = compute_pack_digest(output, pack) if pack else bytes(32)
    return OUTPUT.to_bytes() + input + form


def is_contradiction(first: bytes, second: bytes) -> bool:
    """Whether two leaves of one item differ. A leaf that marks the item as not run contradicts
    nothing."""
    return first != second and LEFT_OUT not in (first[0], second[0])


def count_paid_runs_max(items: int) -> int:
    """The most runs that one checker is paid for. There is a cap because a checker could try
    secrets until its sample is large.
    """
    return min(items, 2 * items // SAMPLE_ONE_IN + EXTRA_PAID_RUNS)


def compute_sample_fee(check_fee: int, items: int, runs: int) -> int:
    """The share of the whole task's `check_fee` for `runs` runs, rounded up."""
    return -(-check_fee * min(runs, count_paid_runs_max(items)) // items)


def compute_spot_fine(price: int, items: int) -> int:
    """The seller's fine: twice an item's price, divided by the chance of its check."""
    return -(-FINE_MULTIPLE * SAMPLE_ONE_IN * price // items)


def compute_bond_at_risk(
    parameters: Parameters, price: int, items: int, free: int | None = None
) -> int:
    """The part of the seller's fine that its deposit does not cover, and that its bond must. If
    `free` is given, the deposit is at most that many credits."""
    deposit = price * parameters.deposit_ppm // PPM
    if free is not None:
        deposit = min(deposit, free)
    return max(0, compute_spot_fine(price, items) - deposit)


def count_items_min(parameters: Parameters, item_budget: int, bond: int) -> int:
    """The smallest number of items for which `bond` and the deposit cover a pack's fine; more than
    PACK_ITEMS_MAX if there is none. Every larger pack is covered too, because the fine stays the
    same while the deposit grows."""

    def is_covered(items: int) -> bool:
        return compute_bond_at_risk(parameters, item_budget * items, items) <= bond

    return 1 + bisect_left(range(1, PACK_ITEMS_MAX + 1), True, key=is_covered)
