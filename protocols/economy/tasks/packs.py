"""The rules for packs, from version 5 on: tasks whose input holds `terms.items` inputs.

Budget, bids, price and check fee are those of the whole pack. A party seals and opens the root of
its items' results together with the output's digest, and says how many items it left out.
"""

from msgspec import UNSET, UnsetType

from crdt.facts.tasks import PackRoot, TaskTerms
from protocols.economy.model import Refused, Task
from protocols.genesis import PPM

PACKED = ("exact", "accepted")
"""The ways in which the result of a pack can be checked."""


def check_pack_terms(terms: TaskTerms) -> None:
    """Raises Refused for terms that a pack cannot have."""
    if terms.items and not is_packable(terms):
        raise Refused("terms_not_for_packs")


def is_packable(terms: TaskTerms) -> bool:
    """Whether a task with these terms may be a pack."""
    is_plain = terms.verification in PACKED and terms.audit_ppm == PPM
    return is_plain and not terms.or_judged and not terms.sealed


def check_opening(task: Task, pack: PackRoot | UnsetType, *, is_rejection: bool) -> None:
    """Raises Refused unless the opening has a root exactly if it opens the result of a pack, in
    which at least one item was run."""
    is_due = bool(task.terms.items) and not is_rejection
    if is_due != (pack is not UNSET) or (pack and pack.left_out >= task.items):
        raise Refused("commitment_mismatch")


def is_whole(task: Task, party: bytes) -> bool:
    """Whether the party left out no item. Machines with different limits leave out different items,
    so only whole results contradict each other."""
    pack = task.works[party].pack
    return pack is None or not pack.left_out


def reduce_price(task: Task, pack: PackRoot | None) -> None:
    """Take the items that the accepted result left out off the task's price."""
    if pack is not None:
        task.price = task.price * (task.items - pack.left_out) // task.items
