"""Chooses who makes a new task's spot checks (reruns of a sample of its inputs): members, or other
bonded sellers where too few members offer the capability.
"""

from msgspec import UnsetType
from msgspec.structs import replace

from crdt.facts.tasks import SpotChecks, TaskTerms
from protocols.ledger.books import Books
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.eligibility import has_verifiers
from protocols.ledger.operations.operation import TaskSpec
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_rules.room import count_eligible, requires_member_checks


def choose_checks(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms
) -> SpotChecks | None:
    """The kind of spot checks that a task would get now: by members, or by other sellers. None if
    fewer than two sellers offer the capability, or if only the buyer's own terms keep members from
    checking."""
    if has_verifiers(books, capability, requester, terms):
        return "spot"
    if requires_member_checks(books, capability, requester, terms):
        return None
    if has_comparers(books, capability, requester, terms):
        return "spot_by_workers"
    return None


def assign_checks(books: Books, requester: bytes, spec: TaskSpec) -> TaskSpec:
    """`spec` with the kind of spot checks that is possible now, whichever kind it asked for. Raises
    OperationRefused.
    """
    checks: SpotChecks | UnsetType | None = read_checking(spec.terms).checks
    if checks in ("spot", "spot_by_workers") and WAYS[spec.terms.verification].reruns:
        checks = choose_checks(books, spec.capability, requester, spec.terms)
    if checks is None:
        raise OperationRefused("too_few_verifiers")
    if checks:
        return replace(spec, terms=replace(spec.terms, checks=checks))
    return spec


def has_comparers(books: Books, capability: bytes, requester: bytes, terms: TaskTerms) -> bool:
    """Whether one seller could run a task, and another check it."""
    return count_eligible(books, capability, requester, terms, count_max=2) > 1
