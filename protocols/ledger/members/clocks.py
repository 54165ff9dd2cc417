"""Sets back an agreed time that is far ahead of the members' clocks (the rule `corrected_time`).

A lone founder's clock that shows a wrong year for a minute moves the agreed time there. Running
slower (`protocols/pbft/clock.py`) would take decades to undo that. So members report their clocks,
and the median of a quorum's reports sets the time back. That ends the epoch, which makes the signed
readings of the wrong time invalid.
"""

from msgspec.structs import replace

from crdt.facts.times import ClockReported, TimeCorrected
from protocols.ledger.books import Books
from protocols.ledger.committee_model import ClockReport
from protocols.ledger.members.upgrades import require_member
from protocols.ledger.operations.members import ReportClock
from protocols.ledger.outages import move_long_deadlines, shift
from protocols.ledger.refused import OperationRefused
from protocols.pbft.clock import compute_median

LEAD_MS_MIN = 86_400_000
"""The smallest lead of the agreed time that is corrected. Less vanishes within eight days."""
REPORT_LIFETIME_MS = 3_600_000
"""How long a report counts."""


def report(books: Books, signer: bytes, body: ReportClock) -> None:
    """Record how far the agreed time is ahead of a member's clock. Raises OperationRefused."""
    require_member(books, signer)
    if not is_far_behind(books, body.clock_ms):
        raise OperationRefused("clock_not_behind")
    lead_ms = books.time_ms - body.clock_ms
    books.clocks[signer] = ClockReport(signer, lead_ms, books.time_ms + REPORT_LIFETIME_MS)
    books.emit(ClockReported(account=signer, lead_ms=lead_ms))


def is_far_behind(books: Books, clock_ms: int) -> bool:
    """Whether a clock calls for a correction. One that shows a time before the committee's founding
    does not: it has lost its battery."""
    return books.created_ms <= clock_ms <= books.time_ms - LEAD_MS_MIN


def enact(books: Books) -> bool:
    """Set the time back if a quorum asks for it, and return whether it was. Tasks and auctions end
    first, because their parties measure durations by the agreed time."""
    books.clocks = {
        member: clock
        for member, clock in books.clocks.items()
        if clock.until_ms > books.time_ms and books.committee.is_member(member)
    }
    if len(books.clocks) < books.committee.q or books.tasks or books.auctions:
        return False
    lead_ms = compute_median(clock.lead_ms for clock in books.clocks.values())
    books.clocks = {}
    books.emit(TimeCorrected(lead_ms=lead_ms))
    books.time_ms -= lead_ms
    move_long_deadlines(books, -lead_ms)
    _shift_calendar_times(books, -lead_ms)
    _cap_past_times(books)
    return True


def _shift_calendar_times(books: Books, by_ms: int) -> None:
    for cell in list(books.cells):
        if cell.ends_ms:
            books.cells.put(replace(cell, ends_ms=shift(cell.ends_ms, by_ms)))
    for pair, allowance in books.allowances.items():
        books.allowances[pair] = replace(allowance, due_ms=shift(allowance.due_ms, by_ms))
    for capability, market in books.markets.items():
        books.markets[capability] = replace(
            market,
            interval=books.time_ms // books.parameters.price_interval_ms,
            buckets=(),
            off_since_ms=None,
            halted_until_ms=market.halted_until_ms and shift(market.halted_until_ms, by_ms),
        )
    books.bidders = {}


def _cap_past_times(books: Books) -> None:
    """Date events to the present if they would lie in the future."""
    now_ms = books.time_ms
    books.snapshot_ms = min(books.snapshot_ms, now_ms)
    books.rates = tuple(replace(rates, time_ms=min(rates.time_ms, now_ms)) for rates in books.rates)
    for agent in books.agents.values():
        agent.refused_ms = agent.refused_ms and min(agent.refused_ms, now_ms)
    for pair, strike in books.strikes.items():
        books.strikes[pair] = replace(
            strike,
            time_ms=min(strike.time_ms, now_ms),
            renewed_ms=strike.renewed_ms and min(strike.renewed_ms, now_ms),
        )
    for pair, vouched in books.vouched.items():
        books.vouched[pair] = replace(vouched, time_ms=min(vouched.time_ms, now_ms))
    applicants = books.seating.applicants
    for account, applicant in applicants.items():
        applicants[account] = replace(applicant, since_ms=min(applicant.since_ms, now_ms))
