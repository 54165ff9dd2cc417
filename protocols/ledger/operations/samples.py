"""Operations of spot checks: checkers reveal their samples, and their runs of disputed items."""

from typing import Annotated

import msgspec

from crdt.facts.samples import ComparedItem, Comparison, Leaf
from crdt.facts.tasks import Round
from econode.formats.pack_format import PACK_ITEMS_MAX
from identity.schema import Digest, Salt
from protocols.genesis import MEMBERS_MAX
from protocols.ledger.operations.body import Body

OPENINGS_MAX = 16
"""The most samples or rechecks in one operation; this many of the largest size still fit."""

MerklePath = Annotated[tuple[Digest, ...], msgspec.Meta(max_length=PACK_ITEMS_MAX.bit_length())]


class SampleOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A checker's sample, which follows from `salt`, and the Merkle `root` over its results.

    `compared` is an item whose results contradict each other, or else an item of the sample that a
    hash picks, which proves that the checker did the work. `found_path` proves the checker's result
    under `root`, and `claimed_path` the seller's under the root of the pack. `comparison` is the
    verdict for a task with a tolerance.
    """

    task: Digest
    round: Round
    salt: Salt
    root: Digest
    compared: ComparedItem | msgspec.UnsetType = msgspec.UNSET
    found_path: MerklePath = ()
    claimed_path: MerklePath = ()
    comparison: Comparison | msgspec.UnsetType = msgspec.UNSET


class OpenSamples(Body, frozen=True, tag="open_samples"):
    """Checkers reveal the samples that they sealed by `CommitWork`."""

    samples: Annotated[
        tuple[SampleOpening, ...], msgspec.Meta(min_length=1, max_length=OPENINGS_MAX)
    ]


class RecheckOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A checker's results for the disputed items of a task, in their order."""

    task: Digest
    round: Round
    salt: Salt
    leaves: Annotated[tuple[Leaf, ...], msgspec.Meta(min_length=1, max_length=MEMBERS_MAX)]


class OpenRechecks(Body, frozen=True, tag="open_rechecks"):
    """Checkers reveal the results for disputed items that they sealed by `CommitWork`."""

    rechecks: Annotated[
        tuple[RecheckOpening, ...], msgspec.Meta(min_length=1, max_length=OPENINGS_MAX)
    ]
