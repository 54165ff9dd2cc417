"""A checker's side of spot checks: compares its results for a sample of a task's inputs (items)
with the seller's, and builds the operation that reveals them.

Each result is a leaf of a Merkle tree, so that a single item can be proven. A leaf's first byte is
the item's status.

A task with many items is a pack. A checker first commits to its sample by a hash, and later reveals
it in an "opening", which proves one item. Items that it disputes may be run again by others, in a
"recheck". If the task has a tolerance, results need only be close.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts.samples import ComparedItem, Comparison, encode_item_set
from crdt.log import compute_path, compute_root
from econode.formats.pack_format import LEFT_OUT
from protocols.genesis import PPM
from protocols.ledger import sampling
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.samples import (
    OPENINGS_MAX,
    OpenRechecks,
    OpenSamples,
    RecheckOpening,
    SampleOpening,
)
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.task_model import Task, get_result
from protocols.ledger.task_rules.packs import summarize_leaves
from protocols.ledger.task_rules.spot import list_disputes, make_claimed_leaf

RunName = tuple[bytes, int, int]
"""Identifies a checker's run: the task, its round, and a step. The step is 0 for the sample, 1 for
disputed items, and higher for a comparison of the checkers' results.
"""


@dataclass(frozen=True, slots=True)
class SpotFinding:
    """A checker's verdicts from comparing its results within a task's tolerance.

    `differing` lists the results that differ from the seller's, and `shown` is the one result that
    the checker proves; both are indexes into its sample. The proven result has `shown_bytes` bytes.
    `near`, if set, is another checker whose result is close to it.
    """

    differing: tuple[int, ...] = ()
    shown: int = 0
    shown_bytes: int = 0
    near: bytes | None = None


@dataclass(frozen=True, slots=True)
class SpotSample:
    """A checker's sample: the leaves of the items that it ran, in their order.

    `claimed` are the seller's leaves for all items of a pack, once the checker has read the output;
    empty if that output is malformed. With a tolerance a checker also needs its `finding`. The
    buyer or seller that compares the checkers' results fills in only `refused`: the checkers whose
    results it does not accept.
    """

    leaves: tuple[bytes, ...]
    claimed: Sequence[bytes] | None = None
    finding: SpotFinding | None = None
    refused: tuple[bytes, ...] = ()
    run_us: int = field(default=0, compare=False)
    """How long the runs took, 0 if that is not known."""

    @property
    def root(self) -> bytes:
        return compute_root(self.leaves)


def make_run_key(task: Task) -> RunName:
    if task.checking.compares_values and task.stage == "acceptance":
        return task.id, task.round, 2 + len(task.spot.checks)
    is_dispute = bool(task.spot.disputed) or task.stage == "acceptance"
    step = 1 if is_dispute else 0
    return task.id, task.round, step


def find_form_leaf(task: Task, claimed: Sequence[bytes]) -> bytes:
    """The Merkle leaf that describes a pack's delivered output as a whole: it hashes the input, the
    output, and the root over the seller's item leaves `claimed`.
    """
    result = get_result(task)
    assert result is not None
    pack = summarize_leaves(claimed) if claimed else None
    return sampling.make_form_leaf(task.input, result[0], pack)


def make_opening(
    task: Task, salt: bytes, sample: SpotSample
) -> SampleOpening | RecheckOpening | None:
    """The reveal of a committed sample; None until the seller's output has been read."""
    if task.checking.is_recheck(task):
        return RecheckOpening(task.id, task.round, salt, sample.leaves)
    seller_leaf = make_claimed_leaf(task)
    claimed = sample.claimed if task.terms.items else (seller_leaf,)
    if claimed is None:
        return None
    if task.terms.items and (form := find_form_leaf(task, claimed)) != seller_leaf:
        return SampleOpening(
            task.id, task.round, salt, sample.root, ComparedItem(task.items, form, seller_leaf)
        )
    if task.checking.compares_values:
        finding = sample.finding
        if finding:
            return _open_finding(task, salt, sample, finding, claimed)
        return None
    return open_sample(task, salt, sample.leaves, claimed)


def choose_item_to_prove(task: Task, salt: bytes, differing: Sequence[int]) -> int:
    """Choose the item that a checker proves, as an index into its sample, which must not be empty.

    `differing` are the indexes of the results that differ beyond the tolerance. Among them, an item
    that another checker has already proven is preferred, because two checkers can agree only on an
    item that both prove. If none differs, the output and the salt select the item.
    """
    item_numbers = task.checking.list_run(task, salt)
    result = get_result(task)
    assert result is not None
    proven = {dissent.item for dissent in list_dissents(task)}
    challenged = sampling.choose_challenge(result[0], salt, len(item_numbers))
    return min(
        differing, key=lambda index: (item_numbers[index] not in proven, index), default=challenged
    )


def _open_finding(
    task: Task, salt: bytes, sample: SpotSample, finding: SpotFinding, claimed: Sequence[bytes]
) -> SampleOpening:
    opening = SampleOpening(task.id, task.round, salt, sample.root)
    item_numbers = task.checking.list_run(task, salt)
    leaves = sample.leaves
    shown = finding.shown
    if not item_numbers:
        return opening
    comparison = Comparison(
        encode_item_set(item_numbers[index] for index in finding.differing),
        encode_item_set(
            n for n, leaf in zip(item_numbers, leaves, strict=True) if leaf[0] == LEFT_OUT
        ),
        finding.shown_bytes,
        finding.near or UNSET,
    )
    return replace(
        opening,
        compared=ComparedItem(item_numbers[shown], leaves[shown], claimed[item_numbers[shown]]),
        found_path=compute_path(leaves, shown),
        claimed_path=compute_path(claimed, item_numbers[shown]),
        comparison=UNSET if comparison == Comparison() else comparison,
    )


def open_sample(
    task: Task,
    salt: bytes,
    own_leaves: Sequence[bytes],
    claimed: Sequence[bytes],
    *,
    disputes: bool = True,
) -> SampleOpening:
    """The opening of a sample with the leaves `own_leaves`.

    If `disputes` is set and an item differs from the seller's leaves `claimed`, the opening proves
    that item. Otherwise it proves the challenged item, which the seller's output and the salt
    select.
    """
    fields = (task.id, task.round, salt, compute_root(own_leaves))
    result = get_result(task)
    item_numbers = sampling.list_sample(salt, task.items)
    if not item_numbers:
        return SampleOpening(*fields)
    assert result is not None
    pairs = [(leaf, claimed[number]) for leaf, number in zip(own_leaves, item_numbers, strict=True)]
    differing = [
        position
        for position, pair in enumerate(pairs)
        if disputes and sampling.is_contradiction(*pair)
    ]
    challenged = sampling.choose_challenge(result[0], salt, len(own_leaves))

    # Prefer an item for which the checker got an output to one whose input it rejected: only an
    # output can prove that the seller lied.
    def get_leaf_kinds(position: int) -> tuple[int, int]:
        own_leaf, claimed_leaf = pairs[position]
        return own_leaf[0], claimed_leaf[0]

    index = min(differing, key=get_leaf_kinds, default=challenged)
    paths = compute_path(own_leaves, index), compute_path(claimed, item_numbers[index])
    return SampleOpening(*fields, ComparedItem(item_numbers[index], *pairs[index]), *paths)


def join_openings(openings: Sequence[SampleOpening | RecheckOpening]) -> list[AnyBody]:
    """The fewest operations that hold these openings."""
    samples = [opening for opening in openings if isinstance(opening, SampleOpening)]
    rechecks = [opening for opening in openings if isinstance(opening, RecheckOpening)]
    return [
        *map(OpenSamples, split(samples, OPENINGS_MAX)),
        *map(OpenRechecks, split(rechecks, OPENINGS_MAX)),
    ]


def settle_dispute(task: Task, own: SpotSample | None) -> AcceptWork:
    """The buyer's verdict on a task after checkers that are not members disputed some items.

    `own` holds the buyer's own results for those items, if it could run them. The seller's result
    for each item must match the buyer's, or else that of the majority who ran it.
    """
    disputes = list_disputes(task)
    own_leaves = dict(zip(disputes, own.leaves, strict=True)) if own else {}
    is_right = True
    for number, leaves in disputes.items():
        counted = [leaf for leaf in leaves.values() if leaf[0] != LEFT_OUT]
        if number in own_leaves and own_leaves[number][0] != LEFT_OUT:
            counted = [own_leaves[number]]
        seller_leaf = leaves.get(task.executor or b"", b"")
        has_majority = 2 * counted.count(seller_leaf) > len(counted)
        if not has_majority:
            is_right = False
    return AcceptWork(task.id, task.round, PPM if is_right else 0)


def answer_checks(task: Task, own: SpotSample) -> AcceptWork:
    """The operation by which the buyer or seller names the checkers that it refuses, after
    comparing their results within the task's tolerance.
    """
    return AcceptWork(task.id, task.round, PPM, own.refused or UNSET)


def split[T](items: Sequence[T], count_max: int) -> Iterator[tuple[T, ...]]:
    """The items in parts of at most `count_max`, one part for each operation."""
    for start in range(0, len(items), count_max):
        yield tuple(items[start : start + count_max])
