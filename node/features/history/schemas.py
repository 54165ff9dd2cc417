"""API schemas for history: recent tasks and auctions, and the facts about one subject."""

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
    """The tasks whose opening is in this node's ledger, newest first. `counts` gives the number of
    all known tasks by state, or of this node's with `mine`. `next` is the cursor of the next page,
    None at the end."""

    counts: dict[str, int]
    tasks: tuple[Task, ...]
    next: str | None


class AuctionHistory(Answer, frozen=True):
    """A page of general auctions, newest first, with `counts` and `next` as in TaskHistory."""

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
    """One search result. An account's id is its PeerId, and a variable's id is its name."""

    kind: FoundKind
    id: str


class Found(Answer, frozen=True):
    """Search results, at most FOUND_MAX of each kind."""

    found: tuple[FoundThing, ...]
