"""Amendments: a quorum of members changes parameters, or grants recurring treasury payments.

The batch with the last needed consent ends the epoch. Open tasks keep the parameters of their
opening (`Books.get_parameters`), since their escrow was computed from those.
"""

from bisect import bisect_left
from collections import Counter

from crdt.facts import COMMON
from crdt.facts.amendments import Amendment, AmendmentConsented, NewValue, RulesAmended
from protocols.economy.amendment_model import (
    BOUNDS,
    SEAT_BOUNDS,
    AmendedRates,
    Consent,
    compute_amendment_id,
    get_bounds,
)
from protocols.economy.books import Books
from protocols.economy.members import allowances
from protocols.economy.members.upgrades import require_member
from protocols.economy.model import Refused
from protocols.economy.operations.amendments import ConsentAmendment
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id

CONSENT_MS = 7 * 86_400_000
CONSENTS_MAX = 8
"""The most consents that one member may have pending."""


def check_consent(books: Books, signer: bytes, body: ConsentAmendment) -> None:
    """Raise Refused unless the signer may give, or withdraw, this consent."""
    require_member(books, signer)
    own = [each.amendment for each in list_open(books) if each.member == signer]
    if (body.amendment in own) == body.consents:
        raise Refused("consent_unchanged")
    if body.consents and len(own) >= CONSENTS_MAX:
        raise Refused("too_many_consents")
    if body.consents:
        _check(books, body.amendment)


def consent(books: Books, signer: bytes, body: ConsentAmendment) -> None:
    """Record a consent; `enact` acts on it at the batch's end. Raises Refused."""
    check_consent(books, signer, body)
    id_ = compute_amendment_id(body.amendment)
    amendment = body.amendment
    until_ms = books.time_ms + CONSENT_MS if body.consents else 0
    others = [each for each in list_open(books) if (each.id, each.member) != (id_, signer)]
    books.amending = [*others, Consent(id_, signer, amendment, until_ms)]
    books.emit(AmendmentConsented(account=signer, id=id_, amendment=amendment, until_ms=until_ms))


def list_open(books: Books) -> list[Consent]:
    """The consents that still count, the oldest first."""
    present = (each for each in books.amending if books.committee.is_member(each.member))
    return [x for x in present if x.until_ms > books.time_ms and not books.is_banned(x.member)]


def list_amendable(books: Books) -> list[str]:
    """The names of the parameters that this committee's members may change."""
    committee = books.committee
    is_main = committee.id == compute_committee_id(committee.network, MAIN_COMMITTEE)
    return sorted(BOUNDS | SEAT_BOUNDS if is_main and books.rules.seats_by_consent else BOUNDS)


def _check(books: Books, amendment: Amendment) -> None:
    names = [x.name for x in amendment.values]
    accounts = [x.to for x in amendment.allowances]
    if names != sorted(set(names)) or accounts != sorted(set(accounts)):
        raise Refused("amendment_unordered")
    for each in amendment.values:
        if each.name not in list_amendable(books):
            raise Refused("fixed_parameter")
        least, most = get_bounds(books.founding_parameters, each.name)
        if not least <= each.value <= most:
            raise Refused("beyond_bounds")
    allowances.check(books, COMMON, amendment.allowances)
    if is_in_force(books, amendment):
        raise Refused("already_in_force")


def is_in_force(books: Books, amendment: Amendment) -> bool:
    is_new = any(getattr(books.parameters, x.name) != x.value for x in amendment.values)
    return not (is_new or any(allowances.differs(books, COMMON, x) for x in amendment.allowances))


def enact(books: Books) -> bool:
    """At the end of a batch, apply the amendments that have a quorum; True if there were any."""
    if not books.amending:
        return False
    books.amending = list_open(books)
    has_changed = False
    for (id_, amendment), count in Counter((x.id, x.amendment) for x in books.amending).items():
        if count < books.committee.q:
            continue
        books.amending = [each for each in books.amending if each.id != id_]
        try:
            _check(books, amendment)
        except Refused:  # an earlier amendment in this batch did the same, or used up a limit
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
    starts = [each.after for each in books.rates]
    used = {bisect_left(starts, task.number) - 1 for task in books.tasks.values()}
    merged = {each.name: each for each in (*(rates[-1].values if rates else ()), *values)}
    newest = AmendedRates(
        books.opened_count, books.time_ms, tuple(merged[x] for x in sorted(merged))
    )
    books.set_rates((*(each for at, each in enumerate(rates) if at in used), newest))
