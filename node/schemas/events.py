"""Turns entries of a committee's log into the events that are sent to API event streams and
webhooks."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from node.schemas.answer import Answer
from node.schemas.log import FactEvent, LogEntry

LedgerTopic = Literal["entries", "tasks", "auctions"]


@dataclass(frozen=True, slots=True)
class StreamStart:
    """The point in a committee's log at which an event stream starts: record number `item` within
    the log entry at `position`."""

    position: int
    item: int = 0


@dataclass(frozen=True, slots=True)
class LogEvent:
    """One event from a committee's log, ready to be sent to an event stream or a webhook.

    Its id is the entry's position, followed for a fact by a dot and its item. `next` is the
    starting point of the following events.
    """

    name: str
    id: str
    document: Answer
    next: StreamStart


def list_events(entry: LogEntry, topics: Collection[str], start: StreamStart) -> Iterator[LogEvent]:
    """Yield a log entry's events on `topics`, from `start` on: its facts, then the entry itself."""
    first = start.item if entry.position == start.position else 0
    for item, fact in enumerate(entry.facts):
        topic, name, subject = _classify(fact)
        if item >= first and topic in topics:
            event = FactEvent(
                id=subject,
                position=entry.position,
                item=item,
                time_ms=entry.time_ms,
                fact=fact,
            )
            following = StreamStart(entry.position, item + 1)
            yield LogEvent(name, f"{entry.position}.{item}", event, following)
    if "entries" in topics:
        yield LogEvent("entry", str(entry.position), entry, StreamStart(entry.position + 1))


def _classify(fact: dict[str, Any]) -> tuple[LedgerTopic | None, str, str]:
    """The topic and event name for a fact, and the id of its task or auction."""
    if fact.get("task") is not None:
        return "tasks", "task", fact["task"]
    if fact.get("auction") is not None:
        return "auctions", "auction", fact["auction"]
    return None, "", ""
