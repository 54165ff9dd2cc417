"""Who makes the spot checks of a new task: members, or bonded workers where members are too few."""

from msgspec.structs import replace

from crdt.facts.tasks import SpotChecks, TaskTerms, Verification
from protocols.economy.books import Books
from protocols.economy.model import Refused
from protocols.economy.operations.operation import TaskSpec
from protocols.economy.tasks.room import count_eligible, is_for_members


def choose_checks(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms
) -> SpotChecks | None:
    """The spot checks that a task would get now; None if fewer than two agents offer its work."""
    if books.has_verifiers(capability, requester, terms):
        return "spot"
    if is_for_members(books, capability, requester, terms):
        return None
    able = count_eligible(books, capability, requester, terms, 2)
    return "spot_by_workers" if able > 1 else None


def assign_checks(books: Books, requester: bytes, spec: TaskSpec) -> TaskSpec:
    """`spec` with the spot checks that it gets, whichever it names. Raises Refused."""
    if spec.terms.has_tolerance:
        is_spot = (spec.terms.checks or "").startswith("spot")
        within: SpotChecks = "spot_within_tolerance" if is_spot else "all_within_tolerance"
        return replace(spec, terms=replace(spec.terms, checks=within))
    if spec.terms.checks not in ("spot", "spot_by_workers") or spec.terms.verification != "exact":
        return spec
    checks = choose_checks(books, spec.capability, requester, spec.terms)
    if checks is None:
        raise Refused("too_few_verifiers")
    return replace(spec, terms=replace(spec.terms, checks=checks))


def has_comparers(books: Books, capability: bytes, requester: bytes, terms: TaskTerms) -> bool:
    """Whether one agent could run a task with a tolerance, and another check it."""
    return count_eligible(books, capability, requester, terms, 2) > 1


def check_comparers(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms
) -> Verification:
    """The mode of a task with a tolerance: its verifiers run it again. Raises Refused."""
    if not has_comparers(books, capability, requester, terms):
        raise Refused("too_few_to_compare")
    return "exact"
