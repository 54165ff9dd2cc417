"""Selects the sellers that may run or check a task, by their offers, bonds and hardware.

A capability is a type of task. In names, `requester` is a task's buyer, and `verifiers` are its
checkers.
"""

from collections.abc import Iterable

from crdt.facts import TaskTerms, Verification
from protocols.ledger.books import Books
from protocols.ledger.task_model import Task
from protocols.ledger.task_terms import drop_seller_filters


def list_eligible(
    books: Books, capability: bytes, requester: bytes, verification: Verification | None = "exact"
) -> list[bytes]:
    """The sellers that may take part in a task, ascending: bonded, not banned, not its buyer,
    and offering the capability to that buyer with this verification (None: any). This scans all
    of them; from version 5 on, code that runs for each task uses `get_sellers` instead.
    """
    if capability in books.unsorted and capability in books.offering:
        books.offering[capability] = dict(sorted(books.offering[capability].items()))
    books.unsorted.discard(capability)
    keys = books.offering.get(capability, ())
    return select_eligible(books, keys, capability, requester, verification)


def list_eligible_members(
    books: Books, capability: bytes, requester: bytes, verification: Verification | None = "exact"
) -> list[bytes]:
    """The members among `list_eligible`, ascending, without scanning other sellers."""
    return select_eligible(books, books.committee.members, capability, requester, verification)


def select_eligible(
    books: Books,
    keys: Iterable[bytes],
    capability: bytes,
    requester: bytes,
    verification: Verification | None,
) -> list[bytes]:
    """The sellers among `keys` that `list_eligible` would return, in the order of `keys`."""
    offering = books.offering.get(capability, {})
    return [
        key
        for key in keys
        if key in offering
        and verification in (None, offering[key])
        and key != requester
        and not (agent := books.agents[key]).banned
        and (not agent.buyers or agent.serves(capability, requester))
        and books.get_standing_bond(key) >= books.parameters.bond_min
    ]


def list_workers(books: Books, task: Task) -> list[bytes]:
    """Sellers that may execute a task, ascending: eligible, with the bond that it needs."""
    eligible = list_eligible(books, task.capability, task.requester, task.terms.verification)
    able = select_able(books, eligible, task.capability, task.terms)
    return [key for key in able if books.get_standing_bond(key) >= task.bond_min]


def select_able(
    books: Books, keys: list[bytes], capability: bytes, terms: TaskTerms
) -> list[bytes]:
    """The sellers among `keys` that can run a task with these terms. Such a seller meets the
    hardware needs, is not on the buyer's `avoid` list, and offers the work with the same way of
    checking. If the task is a pack (has many inputs), the seller must accept packs."""
    if needs := terms.needs:
        keys = [
            key
            for key in keys
            if (resources := books.agents[key].resources) and resources.meets(needs)
        ]
    if avoided := terms.avoid:
        keys = [key for key in keys if key not in avoided]
    return [
        key
        for key in keys
        for offered in books.agents[key].capabilities
        if offered.id == capability
        and offered.way == terms.way
        and (offered.packs or not terms.items)
    ]


def has_verifiers(books: Books, capability: bytes, requester: bytes, terms: TaskTerms) -> bool:
    """Whether enough members could run a task with these terms to agree on its result."""
    members = list_eligible_members(books, capability, requester)
    able = len(select_able(books, members, capability, terms))
    if not (terms.needs or terms.avoid):
        return able >= books.agreeing_min
    return able >= count_checkers_min(books, capability, requester, terms)


def count_checkers_min(books: Books, capability: bytes, requester: bytes, terms: TaskTerms) -> int:
    """How many members must be able to run a checked task that has hardware needs or an `avoid`
    list.

    A buyer could use those terms to choose its checkers. So if they rule out any member,
    `agreeing_min` members must remain in addition to the f members that the buyer may control.
    """
    members = list_eligible_members(books, capability, requester, terms.verification)
    unrestricted = select_able(books, members, capability, drop_seller_filters(terms))
    required = books.agreeing_min
    if len(select_able(books, unrestricted, capability, terms)) < len(unrestricted):
        buyer_seats = 1 if books.committee.is_member(requester) else 0
        required += max(0, books.committee.f - buyer_seats)
    return required


def is_offered_otherwise(books: Books, capability: bytes, verification: Verification) -> bool:
    """True when somebody offers the capability, but with another verification."""
    return any(kind != verification for kind in books.offering.get(capability, {}).values())
