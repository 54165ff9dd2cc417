"""Tells a buyer, before any payment, if too few sellers can run or check its task, and why.

A task's terms may state needs (memory, cores, GPUs, labels) and accounts to avoid, and a seller may
serve only the buyers that it lists. Too few sellers may remain for the task's way of checking:
`exact` results are run again, `judged` ones are scored by a panel, and `accepted` ones are graded
by the buyer.
"""

from collections.abc import Sequence

from crdt.facts import TaskTerms
from crdt.facts.resources import Needs, Resources
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY, NO_GPUS
from econode.text.memory_sizes import format_memory_size
from econode.text.quantities import format_count
from node.place import Place
from node.problem import Problem
from node.schemas.needs import format_resources
from node.services.avoided import suggest_unavoiding
from node.services.orders import require_rules
from protocols.ledger.books import Books
from protocols.ledger.briefs.content import SELLERS_MAX
from protocols.ledger.checking import read_checking
from protocols.ledger.eligibility import (
    count_checkers_min,
    has_verifiers,
    list_eligible,
    select_able,
    select_eligible,
)
from protocols.ledger.named_rules import SINCE
from protocols.ledger.task_rules.room import count_eligible, has_panel, requires_member_checks

_UNPAID = "nothing was paid"
_LABELS_SHOWN = 12


def check_fit(place: Place, capability: bytes, terms: TaskTerms) -> None:
    """Raise Problem if too few sellers can run or check a task with these terms.

    The Problem's type is not-served, needs-not-met or too-few-fit, or it says that the committee's
    version of the rules is too old for the terms.
    """
    if terms.needs or terms.avoid:
        require_rules(place, SINCE.needs, "a task may state needs or avoid accounts")
    books = place.chain.state.books
    me = place.node.key.public
    if terms.needs and terms.needs.gpus and _is_native(books, capability):
        remedy = f"ask for none; work on GPUs is sold by `econode serve`; {_UNPAID}"
        raise Problem("needs-not-met", NO_GPUS, where="needs", remedy=remedy, status=409)
    if (problem := find_misfit(books, capability, me, terms)) is None:
        return
    # A light node (one without the ledger) knows only the largest sellers of a large market, so a
    # suitable seller may exist that it cannot see.
    is_list_truncated = (
        place.light and len(list_eligible(books, capability, b"", None)) >= SELLERS_MAX
    )
    if is_list_truncated:
        return
    avoided = place.node.avoided.intersection(list_eligible(books, capability, me, None))
    if avoided and "avoid" in (problem.where or ""):
        problem.remedy = f"{suggest_unavoiding(avoided)}; {_UNPAID}"
    raise problem


def _is_native(books: Books, capability: bytes) -> bool:
    """Whether the capability runs buyers' functions: `native`, or its unchecked variant."""
    sellers = list_eligible(books, capability, b"", None)
    offered = (offer for key in sellers[:1] for offer in books.agents[key].capabilities)
    native_variants = ((CAPABILITY, "tolerance"), (ACCEPTED_CAPABILITY, "accepted"))
    return any(
        offer.id == capability and (offer.name, offer.way) in native_variants for offer in offered
    )


def find_misfit(books: Books, capability: bytes, buyer: bytes, terms: TaskTerms) -> Problem | None:
    """The Problem if too few sellers remain for the task; else None.

    Sellers drop out by their `buyers` lists, by the task's needs, and by its avoided accounts.
    """
    query = (books, capability, buyer, terms)
    way = terms.verification
    offered_verification = way
    is_narrowed = bool(terms.needs or terms.avoid)
    if not is_narrowed and way != "exact" and count_eligible(*query, 1):
        return None
    if read_checking(terms).admits_any_pair:
        way = "accepted"
    if way == "exact" and has_verifiers(books, capability, buyer, terms):
        return None
    offering = [
        key for key in list_eligible(books, capability, b"", offered_verification) if key != buyer
    ]
    serving = select_eligible(books, offering, capability, buyer, offered_verification)
    able = select_able(books, serving, capability, terms)
    if offering and not serving:
        return _not_served_problem(
            f"none of the {len(offering)} agents that offer this work serves"
        )
    if serving and not able and is_narrowed:
        return _explain_unmet(books, serving, terms)
    if not able:
        return None
    members = sum(map(books.committee.is_member, able))
    is_strict = way == "exact" and not (terms.checks or terms.or_judged)
    if (way == "exact" and requires_member_checks(*query)) or (
        way == "judged" and not has_panel(*query)
    ):
        required = count_checkers_min(books, capability, buyer, terms)
        if way == "judged":
            required = max(required, terms.panel + 1)
        return _too_few_problem(f"{required} members of the committee", members)
    if is_strict and sum(map(books.committee.is_member, offering)) >= books.agreeing_min:
        shortage = (
            f"{books.agreeing_min} members must verify a result, and only {members} would serve"
        )
        return _not_served_problem(shortage)
    if terms.checks and is_narrowed and len(able) == 1 and len(serving) > 1:
        return _too_few_problem("2 agents", 1)
    return None


def _not_served_problem(who: str) -> Problem:
    remedy = f"ask their owners to add your PeerId (`econode id`) to `buyers`; {_UNPAID}"
    return Problem("not-served", f"{who} this account", remedy=remedy, status=409)


def _too_few_problem(required: str, available: int) -> Problem:
    detail = (
        f"to check a result, {required} must meet the task's needs and not be avoided; there "
        f"{'is' if available == 1 else 'are'} {available}"
    )
    remedy = f"ask for less, or avoid fewer accounts; {_UNPAID}"
    return Problem("too-few-fit", detail, where="needs, avoid", remedy=remedy, status=409)


def _explain_unmet(books: Books, serving: Sequence[bytes], terms: TaskTerms) -> Problem:
    not_avoided = [key for key in serving if key not in (terms.avoid or ())]
    if not not_avoided or not terms.needs:
        detail = "every agent that could run this task is avoided"
        remedy = f"avoid fewer accounts; {_UNPAID}"
        return Problem("needs-not-met", detail, where="avoid", remedy=remedy, status=409)
    machines = [books.agents[key].resources or Resources() for key in not_avoided]
    remedy = f"ask for less; `econode directory find` shows what agents have; {_UNPAID}"
    detail = _describe_unmet_need(terms.needs, machines)
    return Problem("needs-not-met", detail, where="needs", remedy=remedy, status=409)


def _describe_unmet_need(needs: Needs, machines: Sequence[Resources]) -> str:
    nobody = "nobody who offers you this work has"
    if (most := max(machine.memory_bytes for machine in machines)) < needs.memory_bytes:
        wanted = format_memory_size(needs.memory_bytes)
        available = format_memory_size(most, needs.memory_bytes)
        return f"{nobody} {wanted} of memory for one run; the most is {available}"
    if (most := max(machine.cores for machine in machines)) < needs.cores:
        return f"{nobody} {format_count(needs.cores, 'core')}; the most is {most}"
    if (most := max(machine.gpus for machine in machines)) < needs.gpus:
        return f"{nobody} {format_count(needs.gpus, 'GPU')}; the most is {most}"
    labels = sorted({label for machine in machines for label in machine.labels})
    for label in needs.labels:
        if label not in labels:
            shown = ", ".join(labels[:_LABELS_SHOWN]) or "none"
            return f"{nobody} the label {label}; their labels are: {shown}"
    return f"{nobody} all of this on one machine: {format_resources(needs)}"
