"""API requests and responses for transfers of credits between committees."""

from typing import Annotated, Literal

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer
from node.schemas.task_options import PLAIN, TaskOptions
from node.schemas.tasks import TASKS_PER_REQUEST_MAX, TaskRequest

CROSSINGS_MAX = 256
"""The most transfers in one response; the newest are kept."""

COMMITTEE_NAME_MAX = 256
FUNDINGS_MAX = 200
"""How many of the newest fundings (payments from another committee) are listed or searched."""
CrossingState = Literal["exported", "certified", "imported"]


Stage = Literal[
    "leaving", "crossing", "opening", "working", "returning", "homeward", "done", "failed"
]


class Crossing(Answer, frozen=True):
    """A transfer of credits to another committee, with its progress on both sides.

    `operation` is its id. `exported`: it has left `source`; `certified`: a quorum has signed the
    export; `imported`: it has arrived. Positions refer to the two logs, and are None if the step is
    not done yet or too old.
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
    """The state of a bridge: the channel for transfers of credits between this committee and
    another. `sent` and `arrived` count outgoing and incoming transfers.

    `known_ms` is the neighbour's agreed time as of which its members are known; the bridge goes
    stale `unbonding_ms` later. `frozen`: the neighbour was proven to have signed conflicting logs.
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
    """A committee's bridges (channels for transfers of credits to and from other committees), and
    the transfers pending on them."""

    borders: tuple[Border, ...]
    crossings: tuple[Crossing, ...]
    next: str | None = None


class Reopening(Answer, frozen=True):
    """This node's attestation of who the members of another committee are. Enough matching
    attestations reopen the bridge: the channel for transfers of credits with that committee.

    It is recorded in the log of `committee`, and names the members of `neighbour` in its `epoch`.
    The bridge is `open` once `needed` members have attested alike; `words` is how many have so far.
    """

    committee: str
    neighbour: str
    epoch: int
    open: bool
    words: int
    needed: int


class Reopened(Answer, frozen=True):
    """The outcome of a request to resume transfers of credits between two committees, for each
    direction that was closed."""

    borders: tuple[Reopening, ...]


class ReopenRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to resume transfers of credits with another committee, which stopped because the
    record of that committee's members became too old to trust.

    `neighbour` is that committee's name or id.
    """

    neighbour: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]


class CrossingRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to send credits from this node's account to an account in another committee.

    `amount` is taken from the free credits. `to` is a PeerId, and `to_committee` is the name or id
    of a neighbouring committee.
    """

    to: str
    amount: Positive
    to_committee: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]


class Funding(Answer, frozen=True):
    """The progress of a request to run tasks in the committee `target`, and to pay for them with
    credits from the committee `source`.

    `id` identifies the request until its tasks are opened and have their own ids.

    `amount` left `source`; `returned` is the unspent part that is sent back. Positions are None
    until the step is done. `stage` is one of `funding_notes.STAGES`; `reason` explains a failure.
    `capability` is the id of the first task's capability.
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
    capability: str | None = None


class Fundings(Answer, frozen=True):
    """The most recent requests to pay for tasks with credits from another committee, oldest
    first."""

    fundings: tuple[Funding, ...]
    next: str | None = None


class FundingRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to run tasks in one committee, and to pay for them with credits from another,
    `funded_by`.

    The two committees must be neighbours. The tasks are given as in a `TaskBatch`.
    """

    tasks: Annotated[
        tuple[TaskRequest, ...], msgspec.Meta(min_length=1, max_length=TASKS_PER_REQUEST_MAX)
    ]
    funded_by: Annotated[str, msgspec.Meta(max_length=COMMITTEE_NAME_MAX)]
    budget: Positive | None = None
    duration_ms: Positive | None = None
    options: TaskOptions = PLAIN
    """The tasks' options; a bonus pool is not allowed."""
