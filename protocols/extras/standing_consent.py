"""Decides which proposed changes of parameters a member's node consents to automatically, within
limits that its owner has set.

Such a proposal is an amendment, and passes once enough members consent. It sets parameters of the
rules, or allowances: recurring payments from the committee's common treasury to an account.
"""

from collections.abc import Container, Mapping, Sequence
from contextlib import suppress

from crdt.facts import COMMON
from crdt.facts.amendments import Amendment
from protocols.ledger.books import Books
from protocols.ledger.members.amendments import CONSENTS_MAX, check_consent, list_pending_consents
from protocols.ledger.operations.amendments import ConsentAmendment
from protocols.ledger.refused import OperationRefused

DAY_MS = 86_400_000


def choose_consent(
    books: Books,
    me: bytes,
    now_ms: int,
    ranges: Mapping[str, Sequence[int]],
    daily_max: int,
    decided: Container[Amendment],
) -> ConsentAmendment | None:
    """The consent to submit now, if any.

    The node consents to the oldest proposal whose values are within the owner's `ranges`, and after
    which the treasury pays at most `daily_max` a day. It gives no consent within a day of the last
    change, because each change ends an epoch of consensus, and one member must not be able to cause
    many. It uses only half of a member's CONSENTS_MAX open consents, and leaves the others for the
    owner to give by hand.
    """
    consents = list_pending_consents(books)
    own_consents = [consent.amendment for consent in consents if consent.member == me]
    if 2 * len(own_consents) >= CONSENTS_MAX:
        return None
    last_change = books.rates[-1] if books.rates else None
    if last_change is not None and now_ms < last_change.time_ms + DAY_MS:
        return None
    undecided = (consent.amendment for consent in consents if consent.amendment not in decided)
    for amendment in dict.fromkeys(undecided):
        limits = ((ranges.get(setting.name), setting.value) for setting in amendment.values)
        is_within_ranges = all(
            bounds and bounds[0] <= value <= bounds[1] for bounds, value in limits
        )
        if is_within_ranges and (
            not amendment.allowances
            or _is_within_daily_limit(books, [*own_consents, amendment], daily_max)
        ):
            with suppress(OperationRefused):
                body = ConsentAmendment(amendment, True)
                check_consent(books, me, body)
                return body
    return None


def _is_within_daily_limit(books: Books, amendments: Sequence[Amendment], daily_max: int) -> bool:
    """Whether the treasury's daily payments stay within `daily_max`. Any of the `amendments` may
    pass, so each account counts with its highest allowance. An allowance that is paid less than
    daily counts as daily, since its first payment comes at once.
    """
    paid = [allowance.terms for allowance in books.allowances.values() if allowance.payer == COMMON]
    highest_daily: dict[bytes, int] = {}
    proposed = [terms for amendment in amendments for terms in amendment.allowances]
    for terms in (*paid, *proposed):
        payments_per_day = -(-DAY_MS // terms.every_ms)
        daily = terms.keep + terms.amount * payments_per_day
        highest_daily[terms.to] = max(highest_daily.get(terms.to, 0), daily)
    return 0 < sum(highest_daily.values()) <= daily_max
