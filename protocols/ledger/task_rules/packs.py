"""The rules for packs: tasks whose input holds `terms.items` separate inputs (items). Packs exist
from version 5 of the rules on.

Budget, bids, price and check fee are those of the whole pack. A seller or checker commits to, and
reveals, the output's digest, the Merkle root of its items' results, and the number of items that it
left out (did not run). A gap is an item without an output: rejected or left out.
"""

import hashlib
from collections.abc import Sequence

from msgspec import UNSET, UnsetType

from crdt.facts.tasks import PackRoot, TaskTerms
from crdt.log import compute_root
from econode.formats.pack_format import LEFT_OUT, OUTPUT
from protocols.genesis import PPM
from protocols.ledger.checking import read_checking
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import CommittedWork, Task


def check_pack_terms(terms: TaskTerms) -> None:
    """Raises OperationRefused for terms that a pack cannot have."""
    if terms.items and not is_packable(terms):
        raise OperationRefused("terms_not_for_packs")


def is_packable(terms: TaskTerms) -> bool:
    """Whether a task with these terms may be a pack."""
    is_plain = read_checking(terms).takes_packs and terms.audit_ppm == PPM
    return is_plain and not terms.or_judged and not terms.sealed


def check_opening(task: Task, pack: PackRoot | UnsetType, *, is_rejection: bool) -> None:
    """Raise OperationRefused unless a revealed result has the right form. A pack's result needs a
    Merkle root and at least one item that ran. A rejection, or the result of any other task, must
    have no root."""
    needs_root = bool(task.terms.items) and not is_rejection
    has_root = pack is not UNSET
    if needs_root != has_root or (pack and pack.left_out >= task.items):
        raise OperationRefused("commitment_mismatch")


def summarize_leaves(leaves: Sequence[bytes]) -> PackRoot:
    """The Merkle root over a pack's item results, with the number left out and a digest of gaps."""
    gaps = [index.to_bytes(4) + leaf for index, leaf in enumerate(leaves) if leaf[0] != OUTPUT]
    left_out = sum(leaf[0] == LEFT_OUT for leaf in leaves)
    digest = hashlib.sha256(b"".join(gaps)).digest() if gaps else UNSET
    return PackRoot(compute_root(leaves), left_out, digest)


def is_lie(work: CommittedWork, agreed: CommittedWork) -> bool:
    """Whether a result that differs from the `agreed` one is an offence. A node with other limits
    may reject or leave out other items. So a differing pack is a lie only if it has the same gaps
    as the right one, or the same output bytes under a different root."""
    if work.pack is None or agreed.pack is None:
        return True
    return work.pack.gaps == agreed.pack.gaps or work.output == agreed.output


def prorate(task: Task, pack: PackRoot | None, amount: int) -> int:
    """Scale `amount`, a price or fee, by the share of the pack's items that were run."""
    if pack:
        return amount * (task.items - pack.left_out) // task.items
    return amount
