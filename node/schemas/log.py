"""API schemas for reading a committee's log: its entries, and the ranges this node lacks."""

from collections.abc import Sequence

from identity.schema import U63_MAX
from node.schemas.answer import Answer, FactDocument

ENTRIES_PER_PAGE_MAX = 256


class LogEntry(Answer, frozen=True):
    """One entry of a committee's log, with the events that it records (`facts`) as JSON."""

    position: int
    time_ms: int
    hash: str
    certified: bool
    facts: tuple[FactDocument, ...]


class FactEvent(Answer, frozen=True):
    """One event in the life of a task or an auction, as recorded in a committee's log.

    `id` names the task or auction. The event is the fact at `item` of the entry at `position`.
    """

    id: str
    position: int
    item: int
    time_ms: int
    fact: FactDocument


class Gap(Answer, frozen=True):
    """A range of log positions that this node lacks, because it caught up from a snapshot of the
    state instead of replaying them.

    The range is `start` to `end`; the node fetched the state at `end`.
    """

    start: int
    end: int


class LogPage(Answer, frozen=True):
    """A page of entries from a committee's log, in order.

    `next` is the position to continue from, which may not exist yet. `not_held` lists the gaps
    before and between these entries, and a final gap if no entries follow.
    """

    entries: tuple[LogEntry, ...]
    next: int
    not_held: tuple[Gap, ...] = ()


def choose_gaps(
    gaps: Sequence[tuple[int, int]], start: int, entries: Sequence[LogEntry], limit: int
) -> tuple[Gap, ...]:
    """Select the gaps (first and last position) to report with the page that begins at `start`."""
    is_page_full = len(entries) >= limit
    last = entries[-1].position if is_page_full else U63_MAX
    return tuple(
        Gap(start=gap_start, end=gap_end)
        for gap_start, gap_end in gaps
        if gap_end >= start and gap_start <= last
    )
