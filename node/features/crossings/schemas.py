"""Answers and requests of the local API about credits that cross between committees."""

from typing import Annotated, Literal

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer
from node.schemas.service import TASKS_PER_REQUEST_MAX, TaskRequest
from node.schemas.task_options import PLAIN, TaskOptions

CROSSINGS_MAX = 256
"""Transfers of one answer: the last ones."""

COMMITTEE_NAME_MAX = 256
FUNDINGS_MAX = 200
"""Fundings of one answer, and that are looked through for one: the last ones."""
CrossingState = Literal["exported", "certified", "imported"]


Stage = Literal[
    "leaving", "crossing", "opening", "working", "returning", "homeward", "done", "failed"
]


class Crossing(Answer, frozen=True):
    """A transfer to another committee, as this node sees both. `operation` is its id.

    `exported`: it has left `source`; `certified`: a quorum has signed that; `imported`: it has
    arrived. Positions are those of the two logs; None: not there yet, or too long ago.
    """

    operation: str
    number: int
    source: str
    target: str
    account: str
    to: str
    amount: int
    state: CrossingState
    exported_position: int
    imported_position: int | None = None


class Border(Answer, frozen=True):
    """What a committee knows of a neighbour. `sent` and `arrived` count transfers there and back.

    `known_ms` is the neighbour's agreed time of what is known of its members; nothing from there
    is believed `unbonding_ms` later. `frozen`: it was proven to contradict itself.
    """

    committee: str
    id: str
    sent: int
    arrived: int
    epoch: int
    known_ms: int
    stale_ms: int
    frozen: bool


class Crossings(Answer, frozen=True):
    """The borders of one committee, and the pending transfers over them."""

    borders: tuple[Border, ...]
    crossings: tuple[Crossing, ...]
    next: str | None = None


class Reopening(Answer, frozen=True):
    """This node said in the log of `committee` who the members of `neighbour` are, in its `epoch`.
    The border is `open` once `needed` members have said the same; `words` have spoken so far."""

    committee: str
    neighbour: str
    epoch: int
    open: bool
    words: int
    needed: int


class Reopened(Answer, frozen=True):
    """What became of the two directions of a border, as far as they were closed."""

    borders: tuple[Reopening, ...]


class ReopenRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """The neighbouring committee (name or id) whose border is to be opened again."""

    neighbour: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]


class CrossingRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to send `amount` free credits of this node's account to `to`, a PeerId, in the
    neighbouring committee `to_committee` (name or id)."""

    to: str
    amount: Positive
    to_committee: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]


class Funding(Answer, frozen=True):
    """Tasks in `target` that are paid with credits from `source`; `id` names it until its tasks
    are opened and have ids of their own.

    `amount` left `source`, `returned` is the rest that is, or was, sent back. Positions are None
    before the step is done. `stage` is one of `funding_notes.STAGES`; `reason` tells a failure.
    """

    id: str
    source: str
    target: str
    stage: Stage
    amount: int
    created_ms: int
    tasks: tuple[str, ...] = ()
    exported_position: int | None = None
    opened_position: int | None = None
    returned: int | None = None
    returned_position: int | None = None
    reason: str = ""


class Fundings(Answer, frozen=True):
    """The last ones, the oldest first."""

    fundings: tuple[Funding, ...]
    next: str | None = None


class FundingRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """Tasks as in a TaskBatch, paid with credits from the neighbouring committee `funded_by`."""

    tasks: Annotated[
        tuple[TaskRequest, ...], msgspec.Meta(min_length=1, max_length=TASKS_PER_REQUEST_MAX)
    ]
    funded_by: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]
    budget: Positive | None = None
    duration_ms: Positive | None = None
    options: TaskOptions = PLAIN
    """Without a pool."""
