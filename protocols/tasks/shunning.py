"""Lets a buyer avoid the sellers that were outvoted in its earlier tasks.

A seller is outvoted when checkers agree with each other against its result. Where results need only
be close (checks within a tolerance), nobody is fined for that, so the buyer keeps such a seller
from its next tasks for a week.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from crdt.facts import TaskTerms
from crdt.facts.resources import AVOIDED_MAX
from protocols.ledger.books import Books
from protocols.ledger.eligibility import select_eligible
from protocols.ledger.task_rules.spot_terms import has_comparers

SHUN_MS = 7 * 86_400_000


def add_avoided(
    books: Books, capability: bytes, buyer: bytes, terms: TaskTerms, outvoted: Mapping[bytes, int]
) -> TaskTerms:
    """Add recently outvoted sellers to the `avoid` list of a spot-checked task with a tolerance,
    the latest first, as long as the others can still run and check it. `outvoted` says when each
    lost a vote.
    """
    if terms.checks != "spot_within_tolerance":
        return terms
    for seller in _list_shunned(books, capability, buyer, terms, outvoted):
        avoided = tuple(sorted({*(terms.avoid or ()), seller}))
        narrower = replace(terms, avoid=avoided)
        if len(avoided) <= AVOIDED_MAX and has_comparers(books, capability, buyer, narrower):
            terms = narrower
    return terms


def _list_shunned(
    books: Books, capability: bytes, buyer: bytes, terms: TaskTerms, outvoted: Mapping[bytes, int]
) -> list[bytes]:
    recent = [key for key, at_ms in outvoted.items() if books.time_ms < at_ms + SHUN_MS]
    selling = select_eligible(books, recent, capability, buyer, terms.verification)
    return sorted(selling, key=lambda key: -outvoted[key])
