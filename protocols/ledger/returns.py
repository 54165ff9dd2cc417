"""Plans the return flow: each day a seller pays back a share of its surplus with each buyer.

The surplus with a partner is what the partner has paid for work, less what it was paid for work,
less the returns so far. No key gets back more than it has paid.
Returns are `prepay` operations, whose sums the ledger keeps: a node whose files go back to an old
copy still knows what it has returned.
"""

from collections.abc import Mapping

from crdt.facts import COMMON, Fact, Paid
from crdt.facts.tabs import TabClaimed
from protocols.calls import accounts, tabs
from protocols.genesis import PPM
from protocols.ledger.books import Books
from protocols.ledger.cells.rules import PREPAID_DEPOSIT, SERIES_UNIT, count_prepaid
from protocols.ledger.operations.cells import Prepay

PURPOSE = b"econode/returns1"
"""The `purpose` field of a `prepay` operation that returns credits."""
DAY_MS = 86_400_000
DAYS_MAX = 7
"""The most days that one round of returns makes up, after the node was off."""
PARTNERS_MAX = 4_096
FEES_MIN = 100
"""A return is at least this many times the fee of an operation."""
FREE_PARTS = 3
"""One round of returns takes at most 1/FREE_PARTS of the account's free credits."""


def add_work_payments(earned: dict[bytes, int], fact: Fact, me: bytes) -> None:
    """Add a fact's payments for tasks and calls to `earned`, the net earnings by partner."""
    is_work = isinstance(fact, TabClaimed) or fact.topic == "task"
    # A `Paid` may settle work on account. It only registers the partner here, because
    # `compute_surpluses` reads the prepaid sum from the ledger.
    if not is_work and not isinstance(fact, Paid):
        return
    for move in fact.moves:
        is_with_partner = (move.source == me) != (move.target == me)
        if not is_with_partner:
            continue
        partner = move.source if move.target == me else move.target
        if partner == COMMON or (partner not in earned and len(earned) >= PARTNERS_MAX):
            continue
        amount = move.amount if move.source_bucket == "escrow" else 0
        earned[partner] = earned.get(partner, 0) + (amount if move.target == me else -amount)


def count_returned(books: Books, payer: bytes, to: bytes) -> int:
    """All credits that `payer` has returned to an account."""
    return count_prepaid(books.cells, payer, to, PURPOSE) % SERIES_UNIT


def compute_surpluses(books: Books, me: bytes, earned: Mapping[bytes, int]) -> dict[bytes, int]:
    """The account's surplus with each partner; negative where it has paid more than it got."""
    return {
        partner: credits + _count_prepaid(books, partner, me) - _count_prepaid(books, me, partner)
        for partner, credits in earned.items()
    }


def _count_prepaid(books: Books, payer: bytes, to: bytes) -> int:
    purposes = (PURPOSE, accounts.PURPOSE, tabs.PURPOSE)
    return sum(count_prepaid(books.cells, payer, to, purpose) % SERIES_UNIT for purpose in purposes)


def discount_received(
    books: Books, me: bytes, earned: dict[bytes, int], seen: Mapping[bytes, int]
) -> dict[bytes, int]:
    """Lower `earned`, so that newly received returns offset a deficit but create no surplus.

    Any excess repays purchases that `earned` does not record. `seen` has each partner's total
    returns at the previous call; the current totals are returned.

    Earlier returns are left alone, so that a buyer which begins to sell returns its earnings.
    """
    received = {}
    for partner, surplus in compute_surpluses(books, me, earned).items():
        if total := count_returned(books, partner, me):
            received[partner] = total
            earned[partner] -= max(0, min(surplus, total - seen.get(partner, 0)))
    return received


def restore_pruned(books: Books, me: bytes, earned: dict[bytes, int]) -> None:
    """Complete earnings that were counted from a pruned log. Credits that the account has returned
    were once earned; without them, nothing more would be returned for a long time."""
    for partner, surplus in compute_surpluses(books, me, earned).items():
        earned[partner] += min(max(0, -surplus), count_returned(books, me, partner))


def plan_returns(
    books: Books, me: bytes, earned: Mapping[bytes, int], daily_ppm: int, days: int = 1
) -> list[Prepay]:
    """The returns for `days` days. They never exceed the account's surplus with all partners
    together, so credits that it was given are not paid out."""
    surpluses = compute_surpluses(books, me, earned)
    owed = {partner: credits for partner, credits in surpluses.items() if credits > 0}
    total_owed = sum(owed.values())
    retained = total_owed
    for _ in range(min(days, DAYS_MAX)):
        retained -= retained * daily_ppm // PPM
    fee = books.parameters.operation_fee
    spare = books.stake.get(me, "free") - len(owed) * (fee + PREPAID_DEPOSIT)
    total = min(total_owed - retained, sum(surpluses.values()), spare // FREE_PARTS)
    shares = ((partner, total * credits // total_owed) for partner, credits in sorted(owed.items()))
    return [Prepay(to, PURPOSE, part) for to, part in shares if part >= FEES_MIN * max(1, fee)]
