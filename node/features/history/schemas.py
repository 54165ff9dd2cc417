"""Answers of the local API about the past: newest tasks and auctions, and the story of one
thing."""

from typing import Any, Literal

from node.features.auctions.schemas import AuctionSummary
from node.schemas.answer import Answer
from node.schemas.service import Task

HISTORY_PER_PAGE_MAX = 200
FOUND_MAX = 20
"""Things of one kind that a search gives."""
FIND_CHARS_MAX = 64
FoundKind = Literal["task", "auction", "variable", "account"]


class TaskHistory(Answer, frozen=True):
    """Tasks whose opening this node's ledger holds, the last opened first. `counts` are of all
    tasks that it knows, or with `mine` of all its own, by state; `next` is the cursor of the page
    after this one, None at the end."""

    counts: dict[str, int]
    tasks: tuple[Task, ...]
    next: str | None


class AuctionHistory(Answer, frozen=True):
    """The same of general auctions."""

    counts: dict[str, int]
    auctions: tuple[AuctionSummary, ...]
    next: str | None


class StoryFact(Answer, frozen=True):
    """The fact at `item` of the entry at `position`. `certified`: a quorum signed that entry or a
    later one."""

    position: int
    item: int
    time_ms: int
    certified: bool
    fact: dict[str, Any]


class Story(Answer, frozen=True):
    """The facts about a task, an auction, a variable or the market of a capability, the oldest
    first."""

    id: str
    facts: tuple[StoryFact, ...]
    next: str | None


class FoundThing(Answer, frozen=True):
    """A thing that a search found; an account's id is its PeerId, a variable's its name."""

    kind: FoundKind
    id: str


class Found(Answer, frozen=True):
    """At most FOUND_MAX of each kind."""

    found: tuple[FoundThing, ...]
