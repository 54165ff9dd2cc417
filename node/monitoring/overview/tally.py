"""Sums up the credits that facts (ledger events) moved into and out of one account, for each
quarter of an hour."""

from collections import Counter, defaultdict
from collections.abc import Iterable

from crdt import facts
from crdt.facts.amendments import AllowancePaid
from crdt.moves import Fact, Move
from node.monitoring.overview.schemas import Period

PERIOD_MS = 900_000
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
RETENTION_MS = 7 * DAY_MS
_TRANSFERS = (
    facts.Minted,
    facts.Paid,
    facts.PaidAll,
    AllowancePaid,
    facts.AccountSucceeded,
    facts.CommitteeFormed,
    facts.Founded,
    facts.Exported,
    facts.Imported,
)


class CreditTally:
    """The credits that came and went on one account. `sums` has them by the start of each period
    and by category, such as "earned" or "spent". `failed` has the time at which each of the
    account's own tasks failed; such a task is recognised by the escrow that it releases.
    """

    def __init__(self, account: bytes) -> None:
        self._account = account
        self.sums: defaultdict[int, Counter[str]] = defaultdict(Counter)
        self.failed: dict[bytes, int] = {}

    def add(self, fact: Fact, time_ms: int) -> None:
        me = self._account
        for move in fact.moves:
            if (move.source == me) != (move.target == me):
                sums = self.sums[time_ms - time_ms % PERIOD_MS]
                category = self._categorize(fact, move)
                sums[category] += move.amount
                if category in ("earned", "spent") and _is_fee(fact, move):
                    sums[f"fees_{category}"] += move.amount
        is_failure = isinstance(fact, facts.TaskEnded) and fact.outcome == "failed"
        if is_failure and any(
            (move.source, move.source_bucket) == (me, "escrow") for move in fact.moves
        ):
            self.failed[fact.subject or b""] = time_ms

    def _categorize(self, fact: Fact, move: Move) -> str:
        is_transfer = isinstance(fact, _TRANSFERS)
        if move.target == self._account:
            return "received" if is_transfer else "earned"
        is_cost = move.source_bucket == "escrow" or isinstance(fact, facts.Charged | facts.Rejected)
        if move.target_bucket == "burned" and not is_cost:
            return "fined"
        if is_transfer and move.target_bucket != "treasury":
            return "sent"
        return "spent"

    def drop_expired(self, now_ms: int) -> None:
        for start_ms in [start for start in self.sums if start < now_ms - RETENTION_MS - PERIOD_MS]:
            del self.sums[start_ms]
        self.failed = {
            task: failed_ms
            for task, failed_ms in self.failed.items()
            if failed_ms > now_ms - DAY_MS
        }


def _is_fee(fact: Fact, move: Move) -> bool:
    if move.target_bucket == "burned":
        return isinstance(fact, facts.Charged | facts.Rejected)
    return "treasury" in (move.source_bucket, move.target_bucket)


def join_periods(tallies: Iterable[CreditTally]) -> tuple[Period, ...]:
    """Add up the tallies of several committees into one list of periods, the oldest first."""
    sums: defaultdict[int, Counter[str]] = defaultdict(Counter)
    for tally in tallies:
        for start_ms, amounts in tally.sums.items():
            sums[start_ms].update(amounts)
    return tuple(Period(start_ms, **sums[start_ms]) for start_ms in sorted(sums))


def compute_runway_ms(free: int, periods: Iterable[Period], now_ms: int) -> int | None:
    """How long `free` credits last if each day costs what the last 24 hours did."""
    cost = sum(
        period.spent + period.fined - period.earned
        for period in periods
        if period.start_ms > now_ms - DAY_MS
    )
    return free * DAY_MS // cost if cost > 0 else None
