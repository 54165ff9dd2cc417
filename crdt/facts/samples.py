"""Log records of spot checks, in which checkers run a random sample of a task's inputs again.

An item is one input of a task with many (a pack). Below, the `verifier` is a checker, the
`executor` the seller and the `requester` the buyer. A tolerance is how far two results' numbers may
differ.

The seller first commits to its results for all items, as the leaves of a Merkle tree. Each checker
runs a sample of the items, and later opens (reveals) its results. Items on which they differ are
disputed, and further checkers run them again (a recheck). The majority then decides each item, and
outvotes the others.
"""

from collections.abc import Iterable
from typing import Annotated

import msgspec

from crdt.facts.tasks import SpotChecks
from crdt.subjects import RoundFact
from econode.formats.pack_format import PACK_ITEMS_MAX
from identity.schema import Amount, Digest, Key, Salt, TimeMs

LEAF_BYTES = 65

Leaf = Annotated[bytes, msgspec.Meta(min_length=LEAF_BYTES, max_length=LEAF_BYTES)]
"""The result of one item: its status, the SHA-256 of its input, and the SHA-256 of its payload."""
ItemNumber = Annotated[int, msgspec.Meta(ge=0, le=PACK_ITEMS_MAX)]
"""The index of an item in its pack, from 0. The index after the last item is special: it stands for
the format of the pack's whole output, which can be disputed too.
"""
ItemSet = Annotated[bytes, msgspec.Meta(max_length=PACK_ITEMS_MAX // 8 + 1)]
"""A set of item numbers: number n is bit n % 8 of byte n // 8, counted from the lowest bit."""


def encode_item_set(numbers: Iterable[int]) -> bytes:
    """The shortest `ItemSet` of these numbers."""
    bits = bytearray()
    for number in numbers:
        byte_index, bit_index = divmod(number, 8)
        missing_bytes = max(0, byte_index + 1 - len(bits))
        bits.extend(bytes(missing_bytes))
        bits[byte_index] |= 1 << bit_index
    return bytes(bits)


def decode_item_set(bits: bytes) -> list[int]:
    """The numbers in an `ItemSet`, ascending."""
    return [
        8 * index + bit
        for index, byte in enumerate(bits)
        if byte
        for bit in range(8)
        if (byte >> bit) & 1
    ]


class Comparison(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A verifier's verdict on the items that it ran, for a task with a tolerance.

    For the `differing` items, its result is not within the tolerance of the executor's. For the
    `skipped` items it got no result. A verifier proves its result for one item of its sample (see
    `SampleOpened`), and `found_bytes` is the size of that result. `near` names another verifier
    that has already disputed that item, with a result within the tolerance of this verifier's.
    """

    differing: ItemSet = b""
    skipped: ItemSet = b""
    found_bytes: Amount = 0
    near: Key | msgspec.UnsetType = msgspec.UNSET


class ComparedItem(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Two results for one item of a task: a verifier's (`found`) and the executor's (`claimed`)."""

    item: ItemNumber
    found: Leaf
    claimed: Leaf


class SampleOpened(RoundFact, frozen=True, tag="sample_opened"):
    """Records that a verifier revealed which items of a task it ran again, and proved its own and
    the executor's result for one of them.

    The sample is computed from `salt`, and has `sampled` items. `compared` holds the two proven
    results, and is missing if the sample is empty. With a tolerance, a missing `comparison` says
    that all results agree with the executor's.
    """

    party: Key
    salt: Salt
    sampled: Amount
    compared: ComparedItem | msgspec.UnsetType = msgspec.UNSET
    comparison: Comparison | msgspec.UnsetType = msgspec.UNSET


class ItemsDisputed(RoundFact, frozen=True, tag="items_disputed"):
    """Records that verifiers and the executor have different results for these items of a task, so
    that further verifiers must run them.

    If `deadline_ms` is set, no further verifiers run them: the requester has until that time to
    decide the items itself. For a task with a tolerance, it is instead the time by which the
    requester or the executor must compare the results.
    """

    items: tuple[ItemNumber, ...]
    deadline_ms: TimeMs | msgspec.UnsetType = msgspec.UNSET


class RecheckOpened(RoundFact, frozen=True, tag="recheck_opened"):
    """Records the results that a verifier revealed for the disputed items of a task, in their
    order."""

    party: Key
    leaves: tuple[Leaf, ...]


class SpotChecked(RoundFact, frozen=True, tag="spot_checked"):
    """Records the outcome of a task's spot checks, and pays the `verifiers` for the `runs` that
    they made.

    `wrong` are the items that were decided against the executor. If there are any, its result is
    discarded. With a tolerance, `outvoted` are the agents whose results lost a vote.
    """

    checks: SpotChecks
    verifiers: tuple[Key, ...]
    runs: Amount
    wrong: tuple[ItemNumber, ...]
    outvoted: tuple[Key, ...] | msgspec.UnsetType = msgspec.UNSET


class ChecksAnswered(RoundFact, frozen=True, tag="checks_answered"):
    """Records that the requester or the executor of a task, `party`, has examined the results that
    verifiers claimed to be within the tolerance of the executor's.

    `refused` lists the verifiers whose results were not within it, or could not be fetched.
    `silent` is set if `party` did not answer in time.
    """

    party: Key
    refused: tuple[Key, ...]
    silent: bool


class NotReproduced(RoundFact, frozen=True, tag="not_reproduced"):
    """Records that a task with a tolerance fails because the executor's results for these `items`
    have no majority.

    `holders` are the nodes that store the executor's `output`. `others_confirmed` says that
    verifiers ran all the task's other items, and agree with the executor on them. The remaining
    fields give one example of a difference: for `item`, the node `verifier` got the result `found`,
    which has `found_bytes` bytes.
    """

    executor: Key
    output: Digest
    output_bytes: Amount
    holders: tuple[Key, ...]
    items: ItemSet
    others_confirmed: bool
    verifier: Key
    item: ItemNumber
    found: Leaf
    found_bytes: Amount
