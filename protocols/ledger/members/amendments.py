"""Amendments: a quorum of members changes parameters, or grants recurring treasury payments.

The batch with the last needed consent ends the epoch. Open tasks keep the parameters of their
opening (`Books.get_parameters`), since their escrow was computed from those.
"""

from bisect import bisect_left
from collections import Counter

from crdt.facts import COMMON
from crdt.facts.amendments import Amendment, AmendmentConsented, NewValue, RulesAmended
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id
from protocols.ledger.amendment_model import (
    BOUNDS,
    SEAT_BOUNDS,
    AmendedRates,
    Consent,
    compute_amendment_id,
    get_bounds,
)
from protocols.ledger.books import Books
from protocols.ledger.members import allowances
from protocols.ledger.members.upgrades import require_member
from protocols.ledger.operations.amendments import ConsentAmendment
from protocols.ledger.refused import OperationRefused

CONSENT_MS = 7 * 86_400_000
CONSENTS_MAX = 8
"""The most consents that one member may have pending."""


def check_consent(books: Books, signer: bytes, body: ConsentAmendment) -> None:
    """Raise OperationRefused unless the signer may give, or withdraw, this consent."""
    require_member(books, signer)
    own = [
        pending.amendment for pending in list_pending_consents(books) if pending.member == signer
    ]
    if (body.amendment in own) == body.consents:
        raise OperationRefused("consent_unchanged")
    if body.consents and len(own) >= CONSENTS_MAX:
        raise OperationRefused("too_many_consents")
    if body.consents:
        _check_amendment(books, body.amendment)


def consent(books: Books, signer: bytes, body: ConsentAmendment) -> None:
    """Record a consent; `enact` acts on it at the batch's end. Raises OperationRefused."""
    check_consent(books, signer, body)
    id_ = compute_amendment_id(body.amendment)
    amendment = body.amendment
    until_ms = books.time_ms + CONSENT_MS if body.consents else 0
    others = [
        pending
        for pending in list_pending_consents(books)
        if (pending.id, pending.member) != (id_, signer)
    ]
    books.amending = [*others, Consent(id_, signer, amendment, until_ms)]
    books.emit(AmendmentConsented(account=signer, id=id_, amendment=amendment, until_ms=until_ms))


def list_pending_consents(books: Books) -> list[Consent]:
    """The consents that still count, the oldest first."""
    present = (pending for pending in books.amending if books.committee.is_member(pending.member))
    return [
        pending
        for pending in present
        if pending.until_ms > books.time_ms and not books.is_banned(pending.member)
    ]


def list_amendable(books: Books) -> list[str]:
    """The names of the parameters that this committee's members may change."""
    committee = books.committee
    is_main = committee.id == compute_committee_id(committee.network, MAIN_COMMITTEE)
    return sorted(BOUNDS | SEAT_BOUNDS if is_main and books.rules.seats_by_consent else BOUNDS)


def _check_amendment(books: Books, amendment: Amendment) -> None:
    names = [change.name for change in amendment.values]
    accounts = [terms.to for terms in amendment.allowances]
    if names != sorted(set(names)) or accounts != sorted(set(accounts)):
        raise OperationRefused("amendment_unordered")
    for change in amendment.values:
        if change.name not in list_amendable(books):
            raise OperationRefused("fixed_parameter")
        minimum, maximum = get_bounds(books.founding_parameters, change.name)
        if not minimum <= change.value <= maximum:
            raise OperationRefused("beyond_bounds")
    allowances.check(books, COMMON, amendment.allowances)
    if is_in_force(books, amendment):
        raise OperationRefused("already_in_force")


def is_in_force(books: Books, amendment: Amendment) -> bool:
    changes_values = any(
        getattr(books.parameters, change.name) != change.value for change in amendment.values
    )
    return not (
        changes_values
        or any(allowances.would_change(books, COMMON, terms) for terms in amendment.allowances)
    )


def enact(books: Books) -> bool:
    """At the end of a batch, apply the amendments that have a quorum; True if there were any."""
    if not books.amending:
        return False
    books.amending = list_pending_consents(books)
    has_changed = False
    consent_counts = Counter((pending.id, pending.amendment) for pending in books.amending)
    for (id_, amendment), count in consent_counts.items():
        if count < books.committee.q:
            continue
        books.amending = [pending for pending in books.amending if pending.id != id_]
        try:
            _check_amendment(books, amendment)
        except OperationRefused:
            # An earlier amendment in this batch did the same, or used up a limit.
            continue
        _set_values(books, amendment.values)
        for terms in amendment.allowances:
            allowances.put(books, COMMON, terms)
        books.emit(RulesAmended(id=id_, amendment=amendment))
        has_changed = True
    return has_changed


def _set_values(books: Books, values: tuple[NewValue, ...]) -> None:
    """Apply new parameter values, and keep the former ones that open tasks still use."""
    rates = books.rates
    starts = [version.after for version in books.rates]
    used_indexes = {bisect_left(starts, task.number) - 1 for task in books.tasks.values()}
    current_values = rates[-1].values if rates else ()
    merged = {change.name: change for change in (*current_values, *values)}
    newest = AmendedRates(
        books.opened_count, books.time_ms, tuple(merged[name] for name in sorted(merged))
    )
    still_used = [version for index, version in enumerate(rates) if index in used_indexes]
    books.set_rates((*still_used, newest))
