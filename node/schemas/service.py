"""Answers and requests of the local API about the node, its committees, tasks and credits.

Answers are frozen structs that become JSON as they are: PeerIds as text, digests as lower case hex,
credits as integers, times in milliseconds. The classes of `node/services/` make them.
"""

from typing import Annotated, Literal, get_args

import msgspec

from econode.blobs import SEVERAL_MAX
from identity.schema import U63_MAX, Positive
from node.schemas.answer import Answer as Answer
from node.schemas.answer import FactDocument
from node.schemas.committees import Committee as Committee
from node.schemas.committees import CommitteeRole as CommitteeRole
from node.schemas.committees import Committees as Committees
from node.schemas.committees import ConsentRequest as ConsentRequest
from node.schemas.committees import FormRequest as FormRequest
from node.schemas.facts import PEER_FIELDS as PEER_FIELDS
from node.schemas.facts import describe_fact as describe_fact
from node.schemas.log import FactEvent as FactEvent
from node.schemas.log import Gap as Gap
from node.schemas.log import LogEntry as LogEntry
from node.schemas.log import LogPage as LogPage
from node.schemas.log import choose_gaps as choose_gaps
from node.schemas.task_options import PLAIN, TaskOptions, TaskScore
from node.schemas.task_options import TaskAnswer as TaskAnswer
from node.schemas.task_options import TaskState as TaskState
from node.schemas.views import Reputation as Reputation
from node.schemas.views import Score as Score
from protocols.economy.operations.operation import ITEMS_MAX as TASKS_PER_REQUEST_MAX
from protocols.economy.operations.payments import PAYMENTS_MAX

ENTRIES_PER_PAGE_MAX = 256
TASKS_PER_PAGE_MAX = 500
ACCOUNTS_PER_PAGE_MAX = 1_000
PREFIX_MIN = 4
"""A task may be named by this many or more first hex digits of its id, if they name one only."""

HexDigest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
TASK_STATES: tuple[TaskState, ...] = get_args(TaskState)
FINAL_STATES = ("settled", "failed", "cancelled")


class HaltedMarket(Answer, frozen=True):
    """A market that stands still until the agreed time `until_ms`: tasks for the capability (its
    name, if this node knows it, else its id) wait meanwhile."""

    capability: str
    until_ms: int


class Status(Answer, frozen=True):
    """The node and its committee at one moment."""

    peer_id: str
    network: str
    network_id: str
    committee: str
    """The committee's id; people say `committee_name`."""
    committee_name: str
    epoch: int
    """Counts the changes of the committee's members."""
    version: str
    n: int
    f: int
    q: int
    view: int
    primary: str
    position: int
    """Position of the last executed entry of the committee's log, -1 before the first."""
    head: str
    state_root: str
    logs_root: str
    """Digest of the peers' logs held here: equal where the same entries are."""
    stable_checkpoint: int
    certified_position: int
    """Up to here outcomes carry a quorum certificate, -1 before the first."""
    connected_peers: int
    agreed_time_ms: int
    pending_operations: int
    faults: int
    """Messages refused since the start that no honest peer sends."""
    rss_bytes: int
    uptime_s: float
    roles: tuple[str, ...]
    """Any of member, agent, observer, and observing: a member that found that it has forgotten
    some of what it signed, and signs nothing until a quorum has passed it."""
    frozen_borders: tuple[str, ...] = ()
    """Neighbouring committees that were proven to contradict themselves: an alarm."""
    alarms: tuple[str, ...] = ()
    """What the owner must know at once, in words."""
    semantics: int = 1
    """The version by which what follows `position` is executed."""
    halts: tuple[HaltedMarket, ...] = ()
    dialable: bool | None = None
    """Whether most of the members that were asked could connect to this node; None as long as
    none has said."""
    relays: tuple[str, ...] = ()
    """Members through which others reach this node if it cannot be dialled."""
    warnings: tuple[str, ...] = ()
    """What the owner should look at while the node works, such as the fines of the last day."""


class Peer(Answer, frozen=True):
    """A link to another peer."""

    peer_id: str
    address: str
    connected: bool
    rtt_ms: float | None
    frames_in: int
    frames_out: int
    bytes_in: int
    bytes_out: int
    dropped: int
    last_error: str


class Peers(Answer, frozen=True):
    """Links; `next` is the cursor of the next page, None at the end, as in every list."""

    peers: tuple[Peer, ...]
    next: str | None = None


class MemberVote(Answer, frozen=True):
    """A member's vote about another one: `successor` takes its place; None: it is removed."""

    voter: str
    successor: str | None


class CommitteeMember(Answer, frozen=True):
    """A member; `address` is where it says that it listens."""

    peer_id: str
    address: str
    bonded: int
    connected: bool
    """A link to it is up; the node itself counts as connected."""
    clock_ahead_ms: int | None = None
    """How far its clock was ahead of this node's when it last said so, less than 0 for behind;
    None for the node itself and before that."""
    votes: tuple[MemberVote, ...] = ()
    """Votes about it that stand; a quorum of equal ones counts."""


class Members(Answer, frozen=True):
    """The committee now. `start` is the position after which its epoch began."""

    epoch: int
    start: int
    n: int
    f: int
    q: int
    members: tuple[CommitteeMember, ...]
    next: str | None = None


class Join(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to become a member, which bonds `bond` free credits; without it, as much as is
    missing to the least bond that the network requires. With `replaces` it takes the place and the
    credits of that member, once a quorum has voted for that, and bonds nothing."""

    bond: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)] | None = None
    replaces: str | None = None


class Vote(Answer, frozen=True, forbid_unknown_fields=True):
    """A vote that `successor` takes the place of `member`; null: it is removed; the member itself:
    it stays, and a former vote is taken back."""

    member: str
    successor: str | None


CAPABILITY_CHARS_MAX = 129
"""NAME@VERSION, of 64 characters each."""


class TaskRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """One task to open; `capability` is a NAME, which means what most agents offer by it,
    NAME@VERSION or an id; `input` is the digest of a blob that was put before."""

    capability: Annotated[str, msgspec.Meta(min_length=1, max_length=CAPABILITY_CHARS_MAX)]
    input: HexDigest


class TaskBatch(Answer, frozen=True, forbid_unknown_fields=True):
    """Tasks with one budget (credits, each) and one duration from opening to deadline. Without a
    budget the node chooses one for each task from what agents ask for its input; without a
    duration, a week (an hour before version 5 of the rules).

    A request opens all of its tasks or none. If it is `paced`, it opens as many of the first ones
    as free credits pay; the problem must-wait says that tasks under way must end first."""

    tasks: Annotated[
        tuple[TaskRequest, ...], msgspec.Meta(min_length=1, max_length=TASKS_PER_REQUEST_MAX)
    ]
    budget: Positive | None = None
    duration_ms: Positive | None = None
    options: TaskOptions = PLAIN
    paced: bool = False


class TasksSubmitted(Answer, frozen=True):
    """Ids in the order of the request; they end in entries after `position`. `notes` tell which
    capability was chosen where several have the same name."""

    tasks: tuple[str, ...]
    position: int
    notes: tuple[str, ...] = ()


class BlobStored(Answer, frozen=True):
    """A blob that is kept here, by its SHA-256."""

    digest: str
    size_bytes: int


class Blobs(Answer, frozen=True, forbid_unknown_fields=True):
    """Inputs in base64, 1 MiB at most together."""

    blobs: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=SEVERAL_MAX)]


class BlobsStored(Answer, frozen=True):
    """In the order in which they were given."""

    blobs: tuple[BlobStored, ...]


class Task(Answer, frozen=True):
    """A task as the committee's log tells it. None is what has not happened yet; a page of tasks
    may also leave out input, deadline, verifiers and reason."""

    id: str
    state: TaskState
    capability: str
    """The name, if this node knows it, else the id."""
    requester: str
    budget: int
    round: int
    opened_ms: int
    input: str | None = None
    input_bytes: int | None = None
    deadline_ms: int | None = None
    executor: str | None = None
    price: int | None = None
    grade: str | None = None
    output: str | None = None
    output_bytes: int | None = None
    verifiers: tuple[str, ...] = ()
    ended_ms: int | None = None
    reason: str = ""
    """What went wrong last; empty for a task that is settled or had no trouble."""
    verification: str = "exact"
    progress_ppm: int = 0
    """How far the executor says it is; a million once there is an output."""
    scores: tuple[TaskScore, ...] = ()
    score: int | None = None
    """The judges' median."""
    waiting: str = ""
    """Why nobody works on it yet; empty for a task that does not wait."""
    waiting_until_ms: int | None = None
    """When that is over, where it is known."""
    paid: int | None = None
    """What a task that has ended cost its requester, verifiers among it; told by the history."""
    checked: bool | None = None
    """Whether anybody but its executor has checked the result; None while there is none."""


class TaskPage(Answer, frozen=True):
    """In an order that does not change; `next` is the cursor of the next page, None at the end."""

    tasks: tuple[Task, ...]
    next: str | None


class Unbonding(Answer, frozen=True):
    """A part of a bond that is being taken back: free at the agreed time `due_ms` or soon after."""

    amount: int
    due_ms: int


class Account(Answer, frozen=True):
    """Credits of one account by bucket; `bonded` contains what `unbondings` takes back."""

    peer_id: str
    free: int
    bonded: int
    locked: int
    escrow: int
    unbondings: tuple[Unbonding, ...] = ()


class Stake(Answer, frozen=True):
    """The stake view after the entry at `position`. `transit` went to other committees and has not
    come back; `conserved`: nothing was lost or made."""

    position: int
    accounts: tuple[Account, ...]
    transit: int
    treasury: int
    burned: int
    minted: int
    conserved: bool
    next: str | None = None


class Transfer(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay `amount` free credits of this node's account to `to`, a PeerId."""

    to: str
    amount: Positive


class Payments(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay all of them, or nobody."""

    payments: Annotated[tuple[Transfer, ...], msgspec.Meta(min_length=1, max_length=PAYMENTS_MAX)]


class Bond(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to bond `amount` free credits of this node's account, or to take them back."""

    amount: Positive


class Executed(Answer, frozen=True):
    """An operation that was executed, in the entry at `position`."""

    operation: str
    position: int
    fact: FactDocument


class Accepted(Answer, frozen=True):
    """An operation that was taken in; whether it is ordered shows in the log."""

    operation: str


class OfferedBy(Answer, frozen=True):
    """A capability and the agents that offer it now."""

    id: str
    name: str
    version: str
    agents: tuple[str, ...]
    specification: str = ""
    """What it promises, in its sellers' words; empty until one of them has published that."""


class Capabilities(Answer, frozen=True):
    """What is offered now."""

    capabilities: tuple[OfferedBy, ...]
    next: str | None = None


class Health(Answer, frozen=True):
    """Says which node answers. Only this answer needs no token."""

    status: Literal["ok"]
    peer_id: str


class Ready(Answer, frozen=True):
    """Whether the node takes part now: it has caught up and is linked to a quorum of each of its
    committees. `missing` says what is not so. `halts` are markets of the founding committee that
    stand still: no fault of the node, and it is ready all the same."""

    ready: bool
    missing: tuple[str, ...]
    halts: tuple[HaltedMarket, ...] = ()
