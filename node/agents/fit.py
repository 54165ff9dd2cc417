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
from node.place import Place
from node.problem import Problem
from node.schemas.needs import tell_amounts, tell_count, tell_size
from node.services.orders import require_rules
from protocols.briefs.content import SELLERS_MAX
from protocols.economy.books import Books
from protocols.economy.checking import read_checking
from protocols.economy.tasks.room import count_eligible, has_panel, is_for_members
from protocols.named_rules import SINCE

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
    is_cut = place.light and len(books.list_eligible(capability, b"", None)) >= SELLERS_MAX
    if not is_cut:
        raise problem


def _is_native(books: Books, capability: bytes) -> bool:
    """Whether the capability runs buyers' functions: `native`, or its unchecked variant."""
    sellers = books.list_eligible(capability, b"", None)
    offered = (each for key in sellers[:1] for each in books.agents[key].capabilities)
    ways = ((CAPABILITY, "tolerance"), (ACCEPTED_CAPABILITY, "accepted"))
    return any(x.id == capability and (x.name, x.way) in ways for x in offered)


def find_misfit(books: Books, capability: bytes, buyer: bytes, terms: TaskTerms) -> Problem | None:
    """The Problem if too few sellers remain for the task; else None.

    Sellers drop out by their `buyers` lists, by the task's needs, and by its avoided accounts.
    """
    asked = (books, capability, buyer, terms)
    way = terms.verification
    offered = way
    is_narrowed = bool(terms.needs or terms.avoid)
    if not is_narrowed and way != "exact" and count_eligible(*asked, 1):
        return None
    if read_checking(terms).admits_any_pair:
        way = "accepted"
    if way == "exact" and books.has_verifiers(capability, buyer, terms):
        return None
    offering = [key for key in books.list_eligible(capability, b"", offered) if key != buyer]
    serving = books.select_eligible(offering, capability, buyer, offered)
    able = books.select_able(serving, capability, terms)
    if offering and not serving:
        return _refuse_unserved(f"none of the {len(offering)} agents that offer this work serves")
    if serving and not able and is_narrowed:
        return _explain_unmet(books, serving, terms)
    if not able:
        return None
    members = sum(map(books.committee.is_member, able))
    is_strict = way == "exact" and not (terms.checks or terms.or_judged)
    if (way == "exact" and is_for_members(*asked)) or (way == "judged" and not has_panel(*asked)):
        least = books.count_checkers_min(capability, buyer, terms)
        least = max(least, terms.panel + 1) if way == "judged" else least
        return _refuse_few(f"{least} members of the committee", members)
    if is_strict and sum(map(books.committee.is_member, offering)) >= books.agreeing_min:
        few = f"{books.agreeing_min} members must verify a result, and only {members} would serve"
        return _refuse_unserved(few)
    if terms.checks and is_narrowed and len(able) == 1 < len(serving):
        return _refuse_few("2 agents", 1)
    return None


def _refuse_unserved(who: str) -> Problem:
    remedy = f"ask their owners to add your PeerId (`econode id`) to `buyers`; {_UNPAID}"
    return Problem("not-served", f"{who} this account", remedy=remedy, status=409)


def _refuse_few(wanted: str, found: int) -> Problem:
    detail = (
        f"to check a result, {wanted} must meet the task's needs and not be avoided; there "
        f"{'is' if found == 1 else 'are'} {found}"
    )
    remedy = f"ask for less, or avoid fewer accounts; {_UNPAID}"
    return Problem("too-few-fit", detail, where="needs, avoid", remedy=remedy, status=409)


def _explain_unmet(books: Books, serving: Sequence[bytes], terms: TaskTerms) -> Problem:
    left = [key for key in serving if key not in (terms.avoid or ())]
    if not left or not terms.needs:
        detail = "every agent that could run this task is avoided"
        remedy = f"avoid fewer accounts; {_UNPAID}"
        return Problem("needs-not-met", detail, where="avoid", remedy=remedy, status=409)
    machines = [books.agents[key].resources or Resources() for key in left]
    remedy = f"ask for less; `econode directory find` shows what agents have; {_UNPAID}"
    detail = _name_lack(terms.needs, machines)
    return Problem("needs-not-met", detail, where="needs", remedy=remedy, status=409)


def _name_lack(needs: Needs, machines: Sequence[Resources]) -> str:
    nobody = "nobody who offers you this work has"
    if (most := max(each.memory_bytes for each in machines)) < needs.memory_bytes:
        wanted = tell_size(needs.memory_bytes)
        found = tell_size(most, needs.memory_bytes)
        return f"{nobody} {wanted} of memory for one run; the most is {found}"
    if (most := max(each.cores for each in machines)) < needs.cores:
        return f"{nobody} {tell_count(needs.cores, 'core')}; the most is {most}"
    if (most := max(each.gpus for each in machines)) < needs.gpus:
        return f"{nobody} {tell_count(needs.gpus, 'GPU')}; the most is {most}"
    known = sorted({label for each in machines for label in each.labels})
    for label in needs.labels:
        if label not in known:
            shown = ", ".join(known[:_LABELS_SHOWN]) or "none"
            return f"{nobody} the label {label}; their labels are: {shown}"
    return f"{nobody} all of this on one machine: {tell_amounts(needs)}"
