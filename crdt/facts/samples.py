"""Log records of spot checks, in which verifiers run a random sample of a task's items again."""

from typing import Annotated

import msgspec

from crdt.facts.tasks import SpotChecks
from crdt.subjects import RoundFact
from econode.pack_format import PACK_ITEMS_MAX
from identity.schema import Amount, Key, Salt, TimeMs

LEAF_BYTES = 65

Leaf = Annotated[bytes, msgspec.Meta(min_length=LEAF_BYTES, max_length=LEAF_BYTES)]
"""The result of one item: its status, the SHA-256 of its input, and the SHA-256 of its payload."""
ItemNumber = Annotated[int, msgspec.Meta(ge=0, le=PACK_ITEMS_MAX)]
"""Counts from 0. The number after a pack's last item stands for the form of the pack's output."""


class ComparedItem(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Two results for one item of a task: a verifier's (`found`) and the executor's (`claimed`)."""

    item: ItemNumber
    found: Leaf
    claimed: Leaf


class SampleOpened(RoundFact, frozen=True, tag="sample_opened"):
    """Records that a verifier revealed which items of a task it ran again, and proved its own and
    the executor's result for one of them.

    The sample follows from `salt`, and has `sampled` items. An empty sample has no `compared`.
    """

    party: Key
    salt: Salt
    sampled: Amount
    compared: ComparedItem | msgspec.UnsetType = msgspec.UNSET


class ItemsDisputed(RoundFact, frozen=True, tag="items_disputed"):
    """Records that verifiers and the executor have different results for these items of a task, so
    that further verifiers must run them.

    With `deadline_ms` the requester decides them instead, until that time.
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
    discarded.
    """

    checks: SpotChecks
    verifiers: tuple[Key, ...]
    runs: Amount
    wrong: tuple[ItemNumber, ...]
