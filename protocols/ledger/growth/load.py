"""Measures a committee's load, for the report that members of a grown committee (a further one,
formed under load) publish.

A node cannot stop following a committee, so the reports let it judge one before it begins. A worker
is a seller that is not a member.
"""

from collections.abc import Container, Iterable
from dataclasses import dataclass

import msgspec

from crdt.directory import DataAddress
from identity import schema
from identity.schema import U63, CommitteeId
from protocols.ledger.eligibility import list_eligible
from protocols.ledger.growth.consent import GrowthConsent
from protocols.ledger.state import EconomyState

REPORT_LOCATION = DataAddress("econode", "load")
"""The namespace and the key of a member's report in its application data."""
REPORT_BYTES_MAX = 256
_WAITING_STAGES = frozenset(
    ("bid_commit", "bid_reveal", "work_commit", "work_reveal", "extra_commit", "extra_reveal")
)


class CommitteeLoad(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A committee's number of workers, and whether its queue has stayed long."""

    committee: CommitteeId
    workers: U63
    is_long: bool


def encode_load_report(report: CommitteeLoad) -> bytes:
    return schema.encode(report)


def decode_load_report(data: bytes) -> CommitteeLoad:
    """Raises InvalidBytes."""
    return schema.decode(data, CommitteeLoad, size_max=REPORT_BYTES_MAX)


def merge_reports(committee: bytes, reports: Iterable[CommitteeLoad]) -> CommitteeLoad | None:
    """The median of the members' reports about a committee; None without any."""
    matching = [report for report in reports if report.committee == committee]
    if not matching:
        return None
    workers = sorted(report.workers for report in matching)[len(matching) // 2]
    half_report_long = 2 * sum(report.is_long for report in matching) >= len(matching)
    return CommitteeLoad(committee, workers, half_report_long)


def count_waiting(state: EconomyState) -> int:
    """The queue's length: tasks that wait for a seller or for their checks. Those whose capability
    nobody offers are left out, since another committee would not help them.
    """
    books = state.books
    queued = (
        len(queue)
        for capability, queue in books.queue.items()
        if list_eligible(books, capability, b"", None)
    )
    return sum(queued) + sum(task.stage in _WAITING_STAGES for task in books.tasks.values())


def count_workers(state: EconomyState, excluded: Container[bytes] = ()) -> int:
    """The number of sellers that are neither members nor among `excluded`."""
    is_member = state.committee.is_member
    return sum(not is_member(key) and key not in excluded for key, _ in state.offers())


@dataclass(slots=True)
class Gauge:
    """Watches one committee's queue for its load report, and smooths out short dips and peaks."""

    consent: GrowthConsent
    _pressure_ms: int = 0
    """Grows while the queue is long, and shrinks at the same rate otherwise."""
    _is_long: bool = False

    def read(self, state: EconomyState, elapsed_ms: int) -> CommitteeLoad:
        """Sample the queue, `elapsed_ms` after the last sample, and return the new report."""
        pressure_ms_max = self.consent.queue_ms
        is_long = count_waiting(state) >= self.consent.queue_tasks
        pressure_ms = self._pressure_ms + (elapsed_ms if is_long else -elapsed_ms)
        self._pressure_ms = max(0, min(pressure_ms, pressure_ms_max))
        stays_long = self._is_long and pressure_ms > 0
        becomes_long = 2 * pressure_ms >= pressure_ms_max
        self._is_long = becomes_long or stays_long
        return CommitteeLoad(state.committee.id, count_workers(state), self._is_long)
