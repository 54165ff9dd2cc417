"""Defines the HTTP responses for browsing history: pages of past tasks and auctions, the recorded
events of one of them, and search results."""

from typing import Any, Literal

from node.schemas.answer import Answer
from node.schemas.auction_summary import AuctionSummary
from node.schemas.tasks import Task

HISTORY_PER_PAGE_MAX = 200
FOUND_MAX = 20
"""The most results of each kind that a search returns."""
FIND_CHARS_MAX = 64
FoundKind = Literal["task", "auction", "variable", "account"]


class TaskHistory(Answer, frozen=True):
    """A page of past and current tasks, newest first, with the number of tasks in each state.

    It lists the tasks whose opening is in this node's ledger. `counts` gives the number of all
    known tasks by state, or of this node's with `mine`. `next` is the cursor of the next page, None
    at the end.
    """

    counts: dict[str, int]
    tasks: tuple[Task, ...]
    next: str | None


class AuctionHistory(Answer, frozen=True):
    """A page of the auctions that users opened, newest first, with the number in each state.

    `counts` and `next` are as in TaskHistory.
    """

    counts: dict[str, int]
    auctions: tuple[AuctionSummary, ...]
    next: str | None


class StoryFact(Answer, frozen=True):
    """One event in the history of a task, an auction or another subject, with its location in the
    committee's log.

    The event is number `item` of the entry at `position`. `certified`: a quorum signed that entry
    or a later one.
    """

    position: int
    item: int
    time_ms: int
    certified: bool
    fact: dict[str, Any]


class Story(Answer, frozen=True):
    """The events that the committee's log records about one subject, such as a task or an auction,
    oldest first.

    The subject may also be a variable, or the market of a capability.
    """

    id: str
    facts: tuple[StoryFact, ...]
    next: str | None


class FoundThing(Answer, frozen=True):
    """One search result: the kind and id of a task, an auction, an account or a shared setting (a
    "variable").

    An account's id is its PeerId, and a variable's id is its name.
    """

    kind: FoundKind
    id: str


class Found(Answer, frozen=True):
    """The results of a search by id or name for tasks, auctions, accounts and shared settings.

    There are at most FOUND_MAX of each kind.
    """

    found: tuple[FoundThing, ...]
