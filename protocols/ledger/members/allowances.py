"""Allowances: recurring payments from an account that has set them, or from the treasury.

The first payment is due at once. A payment that the payer cannot afford, or that fell due while the
committee was stopped, is not made up later. An account pays a fee for each payment, or two accounts
could fill the log for free.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from crdt.facts import COMMON, Bucket
from crdt.facts.amendments import PERIOD_MS_MIN, AllowancePaid, AllowanceSet, AllowanceTerms
from crdt.moves import is_transit_account
from protocols.ledger.amendment_model import Allowance
from protocols.ledger.amounts import compute_moves, compute_share
from protocols.ledger.books import Books
from protocols.ledger.refused import OperationRefused

ALLOWANCE_DEPOSIT = 256
ALLOWANCES_MAX, TREASURY_ALLOWANCES_MAX = 4_096, 256
"""The most allowances of all accounts together, and of the treasury."""


def set_own(books: Books, signer: bytes, terms: AllowanceTerms) -> None:
    """Begin, change or end an allowance that the signer pays. Raises OperationRefused."""
    check(books, signer, [terms])
    if not would_change(books, signer, terms):
        raise OperationRefused("already_in_force")
    locked = 0 if (signer, terms.to) in books.allowances else ALLOWANCE_DEPOSIT
    books.require_free(signer, locked)
    put(books, signer, terms)
    moves = compute_moves(
        (signer, "free", signer, "locked", locked),
        (signer, "locked", signer, "free", 0 if terms.amount else ALLOWANCE_DEPOSIT),
    )
    books.emit(AllowanceSet(account=signer, terms=terms, moves=moves))


def check(books: Books, payer: bytes, requested: Sequence[AllowanceTerms]) -> None:
    """Raise OperationRefused if a receiver is invalid, or there would be too many allowances."""
    for to in (terms.to for terms in requested):
        if to in (payer, COMMON) or is_transit_account(to) or not books.stake.has(to):
            raise OperationRefused("unknown_account")
    added = sum(
        terms.amount > 0 and (payer, terms.to) not in books.allowances for terms in requested
    )
    if added:
        is_treasury = payer == COMMON
        treasury_count = sum(other == COMMON for other, _ in books.allowances)
        existing = treasury_count if is_treasury else len(books.allowances) - treasury_count
        limit = TREASURY_ALLOWANCES_MAX if is_treasury else ALLOWANCES_MAX
        if existing + added > limit:
            raise OperationRefused("too_many_allowances")


def would_change(books: Books, payer: bytes, terms: AllowanceTerms) -> bool:
    former = books.allowances.get((payer, terms.to))
    return terms.amount > 0 if former is None else former.terms != terms


def put(books: Books, payer: bytes, terms: AllowanceTerms) -> None:
    """Store an allowance, or remove it if its amount is 0. A changed allowance counts its new
    period from its last payment.
    """
    former = books.allowances.pop((payer, terms.to), None)
    due_ms = books.time_ms
    if former and former.due_ms > due_ms:
        due_ms = max(due_ms, former.due_ms - former.terms.every_ms + terms.every_ms)
    if terms.amount:
        books.allowances[payer, terms.to] = Allowance(payer, terms, due_ms)


def forget_closed(books: Books, account: bytes) -> None:
    """End the allowances of a member whose key was replaced."""
    ending = [allowance for allowance in books.allowances.values() if allowance.payer == account]
    for allowance in ending:
        set_own(books, account, replace(allowance.terms, amount=0))


def compute_reserve(books: Books) -> int:
    """The credits that the treasury saves for its next payments, and does not share."""
    return sum(
        allowance.terms.amount + allowance.terms.keep
        for allowance in books.allowances.values()
        if allowance.payer == COMMON
    )


def next_due_ms(books: Books) -> int | None:
    """The time at which a batch should next be made for an allowance. An allowance that would pay
    nothing brings no fee, so it waits for the next full hour, where such allowances share one
    batch. This only schedules batches: any batch pays all allowances that are due."""
    soonest: int | None = None
    for allowance in books.allowances.values():
        if soonest is None or allowance.due_ms < soonest:
            to_full_hour_ms = -allowance.due_ms % PERIOD_MS_MIN
            wait_ms = 0 if _compute_payment(books, allowance) else to_full_hour_ms
            batch_ms = allowance.due_ms + wait_ms
            soonest = min(batch_ms, soonest) if soonest else batch_ms
    return soonest


def _find_source(books: Books, payer: bytes) -> tuple[Bucket, int]:
    """The bucket that pays, and the fee for a payment."""
    if payer == COMMON:
        return ("treasury", 0)
    return ("free", books.parameters.operation_fee)


def _compute_payment(books: Books, allowance: Allowance) -> int:
    (bucket, fee) = _find_source(books, allowance.payer)
    terms = allowance.terms
    spare = max(0, books.stake.get(allowance.payer, bucket) - terms.keep - fee)
    return min(terms.amount, compute_share(spare, terms.share_ppm))


def pay_due(books: Books) -> None:
    """Pay what is due, in the order in which the allowances were set."""
    due = [
        allowance for allowance in books.allowances.values() if allowance.due_ms <= books.time_ms
    ]
    for allowance in due:
        payer = allowance.payer
        terms = allowance.terms
        periods = (books.time_ms - allowance.due_ms) // terms.every_ms + 1
        books.allowances[payer, terms.to] = replace(
            allowance, due_ms=allowance.due_ms + periods * terms.every_ms
        )
        if amount := _compute_payment(books, allowance):
            bucket, fee = _find_source(books, payer)
            moves = compute_moves(
                (payer, bucket, COMMON, "treasury", fee), (payer, bucket, terms.to, "free", amount)
            )
            account = None if payer == COMMON else payer
            books.emit(AllowancePaid(account=account, to=terms.to, amount=amount, moves=moves))
