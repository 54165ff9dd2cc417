"""Log records of outages, and of corrections of the agreed time."""

from crdt.moves import Fact
from identity.schema import Key, TimeMs


class DeadlinesPostponed(Fact, frozen=True, tag="deadlines_postponed"):
    """Records that nothing was ordered for `outage_ms`, and that all deadlines have moved."""

    outage_ms: TimeMs


class ClockReported(Fact, frozen=True, tag="clock_reported"):
    """Records that the agreed time is `lead_ms` ahead of the clock of the member `account`."""

    account: Key
    lead_ms: TimeMs


class TimeCorrected(Fact, frozen=True, tag="time_corrected"):
    """Records that the agreed time and all deadlines go back by `lead_ms` after this entry."""

    lead_ms: TimeMs
