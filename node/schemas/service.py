"""API schemas for the node, its committees, tasks and credits.

Requests and responses are frozen structs that map directly to JSON: PeerIds as text, digests as
lower case hex, credits as integers, times in milliseconds. The classes in `node/services/` build
the responses.
"""

from typing import Annotated, Literal, get_args

import msgspec

from econode.client.blobs import BATCH_INPUTS_MAX
from econode.formats.pack_format import PACK_ITEMS_MAX
from econode.schemas.peers import Trusted as Trusted
from econode.schemas.sharing import SharingState as SharingState
from identity.schema import U63_MAX, Positive
from node.schemas.answer import Answer, FactDocument, RunId
from node.schemas.committees import Committee as Committee
from node.schemas.committees import CommitteeRole as CommitteeRole
from node.schemas.committees import Committees as Committees
from node.schemas.committees import ConsentRequest as ConsentRequest
from node.schemas.committees import FormRequest as FormRequest
from node.schemas.facts import describe_fact as describe_fact
from node.schemas.log import LogEntry as LogEntry
from node.schemas.log import LogPage as LogPage
from node.schemas.log import choose_gaps as choose_gaps
from node.schemas.task_options import PLAIN, Checks, TaskOptions, TaskScore, TaskState
from node.schemas.task_options import TaskAnswer as TaskAnswer
from node.schemas.views import Reputation as Reputation
from protocols.ledger.operations.operation import ITEMS_MAX as TASKS_PER_REQUEST_MAX
from protocols.ledger.operations.payments import PAYMENTS_MAX

ENTRIES_PER_PAGE_MAX = 256
TASKS_PER_PAGE_MAX = 500
ACCOUNTS_PER_PAGE_MAX = 1_000
PREFIX_MIN = 4
"""The fewest hex digits of an id's prefix that may name a task. The prefix must be unique."""

HexDigest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
TASK_STATES: tuple[TaskState, ...] = get_args(TaskState)
FINAL_STATES = ("settled", "failed", "cancelled")


class HaltedMarket(Answer, frozen=True):
    """A kind of task whose auctions are suspended; tasks of that kind wait until `until_ms`.

    `until_ms` is agreed time. The capability is given by name if known, otherwise by id.
    """

    capability: str
    until_ms: int


class OwnTrade(Answer, frozen=True):
    """The node's own credits, offers and unfinished tasks in one committee."""

    free: int
    bonded: int
    held: int
    """Credits in deposits and in escrow."""
    offers: tuple[str, ...]
    """The names of the capabilities for which the committee gives it tasks."""
    selling: int
    checking: int
    buying: int


class Trading(Answer, frozen=True):
    """Whether this node's payments and tasks are ordered now."""

    works: bool
    code: str = ""
    """If not, the cause for programs: `members-away`, `members-paused`, `committee-stalled`,
    `catching-up` or `awaits-partners`, which pass without this node's owner; or `no-credits`,
    `ledger-split`, `committee-halted`, `program-too-old` or `account-closed`."""
    reason: str = ""
    remedy: str = ""


class SellerOutlook(Answer, frozen=True):
    """One seller's availability to this node while the committee is unreachable.

    It works for `prepaid` credits and `on_account` more, which keep all its `slots` busy for
    `seconds` if it sells run time. If it does nothing now, `obstacle` says why. It is `free` if it
    charges this node nothing.
    """

    peer: str
    prepaid: int
    on_account: int
    slots: int
    seconds: int | None
    obstacle: str
    free: bool = False


class RunsAt(Answer, frozen=True):
    """This node's runs at one seller: those under way, how many of them are `frozen`, and
    the `finished` ones whose results wait there."""

    peer: str
    runs: int
    frozen: int
    finished: int
    connected: bool


class Prepaid(Answer, frozen=True):
    """The unspent `credits` in this node's tabs at so many `sellers`. Direct calls to those sellers
    are paid from them, and need no committee."""

    credits: int
    sellers: int
    until_ms: int | None
    """When the first of these tabs stops working if the committee is unreachable from now on; None
    if none has an end."""
    committee_unreachable: bool
    """Whether the committee orders nothing now, so that no credits can be added."""
    outlook: tuple[SellerOutlook, ...] | None = None
    """The sellers, while the committee is unreachable."""
    runs: tuple[RunsAt, ...] = ()
    selling: int = 0
    """The direct calls that run or are frozen here, and that a stop would end."""
    owes: int = 0
    """The credits that this node has yet to pay for work on account."""
    is_owed: int = 0


class Reliance(Answer, frozen=True):
    """The nodes on which the network depends now: it would stop without any one of these
    `peers`."""

    peers: tuple[str, ...] = ()
    reason: str = ""
    remedy: str = ""


class RouterPort(Answer, frozen=True):
    """The state of the port that the node has its router forward to it."""

    state: Literal["asking", "open", "failed", "unused"]
    """`unused`: the node announces another address, or is not behind a router."""
    detail: str
    remedy: str = ""
    address: str | None = None
    """The outside multiaddr, while the node announces it."""


class OutsideAddress(Answer, frozen=True):
    """This machine's IPv4 address on the internet, as last seen by peers or by a STUN server."""

    host: str
    nat: Literal["none", "keeps-ports", "changes-ports"]
    """What the routers on the way do with the port of an outgoing connection."""


class ModelNames(Answer, frozen=True):
    """The language models that this node sells now, and all that it can use."""

    sold: tuple[str, ...]
    usable: tuple[str, ...]


class Partner(Answer, frozen=True):
    """Another node. `online`: it is connected to this one or to its peers. `offers` are in words.
    `name` is the owner's name for it, or `~` and what it calls itself, which proves nothing."""

    peer_id: str
    name: str | None
    online: bool
    offers: tuple[str, ...]
    blocked: bool
    link: Literal["direct", "relayed"] | None = None
    """None if this node has no connection to it."""


class PartnerList(Answer, frozen=True):
    """The first of `count` other nodes, and this node's own offers in the same words."""

    partners: tuple[Partner, ...]
    count: int
    own_offers: tuple[str, ...]


class Status(Answer, frozen=True):
    """The current status of the node and its committee."""

    peer_id: str
    network: str
    network_id: str
    committee: str
    """The committee's id; its name is `committee_name`."""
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
    """A digest of the peers' logs on this node; equal on nodes that have the same entries."""
    stable_checkpoint: int
    certified_position: int
    """The highest position with a quorum certificate, -1 before the first."""
    connected_peers: int
    agreed_time_ms: int
    pending_operations: int
    faults: int
    """The number of messages refused as protocol violations since the start."""
    rss_bytes: int
    uptime_s: float
    roles: tuple[str, ...]
    """Any of member, applicant, candidate, agent, observer and observing. An observing member has
    lost the record of some of its votes, and signs nothing until a quorum has passed them."""
    frozen_borders: tuple[str, ...] = ()
    """Neighbouring committees that were proven to have signed conflicting logs."""
    alarms: tuple[str, ...] = ()
    """Messages that need the owner's immediate attention."""
    semantics: int = 1
    """The version of the rules that applies after `position`."""
    halts: tuple[HaltedMarket, ...] = ()
    dialable: bool | None = None
    """Whether most of the peers asked could connect to this node; None until one has reported."""
    relays: tuple[str, ...] = ()
    """Peers through which others reach this node if it cannot be dialled."""
    warnings: tuple[str, ...] = ()
    """Less urgent messages for the owner, such as the fines of the last day."""
    own: OwnTrade | None = None
    trading: Trading | None = None
    depends_on: Reliance | None = None
    router: RouterPort | None = None
    """The port on the router; None unless `[network] open_port` is set."""
    prepaid: Prepaid | None = None
    """The credits set aside for direct calls; None in committees other than `main`."""
    models: ModelNames | None = None
    sharing: SharingState | None = None
    partners: PartnerList | None = None
    """None in committees other than `main`."""
    outside: OutsideAddress | None = None


class Peer(Answer, frozen=True):
    """A connection to another peer."""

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
    """A page of connections. `next` is the cursor of the next page, None at the end."""

    peers: tuple[Peer, ...]
    next: str | None = None


class MemberVote(Answer, frozen=True):
    """A member's vote to replace another member with `successor`, or to remove it if that is
    None."""

    voter: str
    successor: str | None


class CommitteeMember(Answer, frozen=True):
    """A committee member; `address` is the listening address that it announces."""

    peer_id: str
    address: str
    bonded: int
    connected: bool
    """Whether the member is connected; the node itself counts as connected."""
    clock_ahead_ms: int | None = None
    """How far the member's clock was ahead of this node's at its last report; negative if behind.
    None for the node itself, and before the first report."""
    votes: tuple[MemberVote, ...] = ()
    """Current votes to remove or replace the member; a quorum of matching votes decides."""


class Applicant(Answer, frozen=True):
    """An account that has asked for a seat, or on which this node's owner has decided. Where seats
    need consent, an admitted one is a candidate."""

    peer_id: str
    state: Literal["waiting", "admitted", "refused"]
    consents: tuple[str, ...] = ()
    """The members whose consent is in the ledger."""
    waits_for: str = ""
    """What it lacks for a seat, in words, as far as this node knows."""


class Replacement(Answer, frozen=True):
    """At `due_ms`, `successor` gets the credits and the seat of `peer_id`, unless that key
    vetoes."""

    peer_id: str
    successor: str
    due_ms: int


class Members(Answer, frozen=True):
    """The committee's current members.

    `start` is the log position after which the current epoch began.
    """

    epoch: int
    start: int
    n: int
    f: int
    q: int
    members: tuple[CommitteeMember, ...]
    next: str | None = None
    gatekeeper: str | None = None
    """The member whose owner must admit a new one; None where seats are open to every account, or
    need a quorum's consent."""
    applicants: tuple[Applicant, ...] = ()
    """Unless seats need consent, only the gatekeeper knows them."""
    seats_by_consent: bool = False
    """Whether a seat needs the consent of a quorum."""
    replacements: tuple[Replacement, ...] = ()


class Join(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to make this node a member of a committee, staking `bond` of its credits.

    The default `bond` is enough to reach the network's minimum bond. With `replaces`, the node
    takes over that member's seat and credits once a quorum has voted for it, and bonds nothing.
    """

    bond: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)] | None = None
    replaces: str | None = None


class Vote(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to vote for removing a member from the committee, or for replacing it with
    `successor`.

    A null `successor` votes to remove the member; the member's own PeerId withdraws an earlier
    vote.
    """

    member: str
    successor: str | None


CAPABILITY_CHARS_MAX = 129
"""The longest capability name in a request: NAME@VERSION, with 64 characters for each part."""


class TaskRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """One task to submit: the kind of task to run (`capability`) and the hash of its uploaded
    input.

    `capability` is an id, `NAME@VERSION`, or a `NAME`, which selects the capability that most
    agents offer under it. With `items` the input is a pack of so many inputs; the request's budget
    and check fee then hold for each of them. `run_us` is the expected run time of one input, for
    sellers with a price by time. A job keeps the `marks`, by which later attempts know the inputs.
    """

    capability: Annotated[str, msgspec.Meta(min_length=1, max_length=CAPABILITY_CHARS_MAX)]
    input: HexDigest
    items: Annotated[int, msgspec.Meta(ge=2, le=PACK_ITEMS_MAX)] | msgspec.UnsetType = msgspec.UNSET
    run_us: Annotated[int, msgspec.Meta(ge=1, le=1 << 42)] | msgspec.UnsetType = msgspec.UNSET
    marks: bytes | msgspec.UnsetType = msgspec.UNSET


class TaskBatch(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to submit one or more tasks, each with the same budget in credits and the same time
    limit.

    The duration runs from opening to deadline; the default is a week (an hour before version 5 of
    the rules). Without a budget, the node chooses one per task from agents' prices for its input.

    A request opens all of its tasks or none. If it is `paced`, it opens as many of the first ones
    as the free credits cover; the problem must-wait means that running tasks must end first.
    `reserve_max` limits what those tasks and their fees reserve together. `run` adds the tasks to
    the job that was begun with it.
    """

    tasks: Annotated[
        tuple[TaskRequest, ...], msgspec.Meta(min_length=1, max_length=TASKS_PER_REQUEST_MAX)
    ]
    budget: Positive | None = None
    duration_ms: Positive | None = None
    options: TaskOptions = PLAIN
    paced: bool = False
    reserve_max: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)] | None = None
    run: RunId | msgspec.UnsetType = msgspec.UNSET


class TasksSubmitted(Answer, frozen=True):
    """The response to submitting tasks: the new tasks' ids, in the order of the request.

    The tasks end in log entries after `position`. `notes` explain which capability was chosen if
    several have the same name. `committee` names that of the tasks if the node chose among several.
    `reserved` is the most that each task can cost; `fees` for the request and its keys come on top.
    `ahead` is the most inputs that a job which judges its results should have under way.
    """

    tasks: tuple[str, ...]
    position: int
    notes: tuple[str, ...] = ()
    committee: str | None = None
    reserved: tuple[int, ...] = ()
    fees: int = 0
    ahead: int | None = None


class BlobStored(Answer, frozen=True):
    """The response to uploading data, such as a task's input: the size and the SHA-256 under which
    this node stores it."""

    digest: str
    size_bytes: int


class Blobs(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to upload several task inputs, encoded in base64 and at most 1 MiB in total."""

    blobs: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=BATCH_INPUTS_MAX)]


class BlobsStored(Answer, frozen=True):
    """The response to uploading several task inputs: the hash and size of each, in the order of the
    request."""

    blobs: tuple[BlobStored, ...]


class Hires(Answer, frozen=True):
    """The tasks and calls that this node's agent has ordered while it ran a task, and the balance.

    `cost` is in credits, and lacks the ordering fees and the tasks that are still `open`. `earned`
    is what the task has paid this node; None until it has ended.
    """

    tasks: int
    calls: int
    open: int
    cost: float
    earned: int | None


class Task(Answer, frozen=True):
    """The state of one task, as recorded in the committee's log.

    A field is None until the event that sets it has happened. A page of tasks may also omit
    `input`, `deadline_ms`, `verifiers` and `reason`.
    """

    id: str
    state: TaskState
    capability: str
    """The capability's name if this node knows it, otherwise its id."""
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
    """The latest failure; empty if the task is settled or had none."""
    reason_code: str = ""
    """A stable identifier of `reason` for programs, such as `no-bid` or `input-rejected`."""
    verification: str = "exact"
    progress_ppm: int = 0
    """The progress that the executor reports, in millionths; a million once there is an output."""
    scores: tuple[TaskScore, ...] = ()
    score: int | None = None
    """The judges' median score."""
    waiting: str = ""
    """Why the task has not started yet, or which checks its result waits for; else empty."""
    waiting_until_ms: int | None = None
    """When the wait ends, if known."""
    paid: int | None = None
    """The total cost of an ended task, including verification; set by the history routes, or
    if `paid` is asked for."""
    checked: bool | None = None
    """Whether anybody other than the executor has verified this very result, and not only a sample;
    None until there is a result."""
    items: int | None = None
    """The number of inputs if the task is a pack. `ID.NUMBER` names one of them, counted from 0."""
    left_out: bool = False
    """True for an input of a pack that got no result and cost nothing; submit it alone."""
    checks: Checks = "all"
    """The checks of its result. "all": members run every input again. "spot": they run a sample.
    "spot_by_workers": workers run a sample, and nobody is fined. "all_within_tolerance" and
    "spot_within_tolerance": agents compare all inputs or a sample within the `tolerance`, and
    nobody is fined. "none": an audit spared it. Else the `verification`."""
    tolerance: float | None = None
    """By how much numbers may differ between runs; set only where one task is shown."""
    outvoted: tuple[str, ...] = ()
    """The agents whose results for it lost a vote; set as `tolerance` is."""
    committee: str | None = None
    """The grown committee that has the task, if the request named `main`."""
    needs: str = ""
    """In words, what the task needs of a machine; empty once it has ended."""
    why: str = ""
    """Why its executor has got the task; set where the buyer shows one task."""
    hires: Hires | None = None
    """Set where a seller shows one task for which its agent has hired others."""


class TaskPage(Answer, frozen=True):
    """A page of tasks, in a stable order. `next` is the cursor of the next page, None at the
    end."""

    tasks: tuple[Task, ...]
    next: str | None


class Unbonding(Answer, frozen=True):
    """Staked credits that an account is withdrawing. They become spendable at `due_ms` or soon
    after.

    `due_ms` is agreed time.
    """

    amount: int
    due_ms: int


class Account(Answer, frozen=True):
    """One account's balance, split into credits that are spendable, staked, locked as deposits or
    in escrow.

    `bonded` includes the amounts in `unbondings`.
    """

    peer_id: str
    free: int
    bonded: int
    locked: int
    escrow: int
    unbondings: tuple[Unbonding, ...] = ()


class Stake(Answer, frozen=True):
    """The balances of a committee's accounts after the log entry at `position`.

    `transit` is the net amount sent to other committees. `conserved`: no credits were lost or
    created; null on a light node, which cannot check that.
    """

    position: int
    accounts: tuple[Account, ...]
    transit: int
    treasury: int
    burned: int
    minted: int
    conserved: bool | None
    next: str | None = None


class Transfer(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay `amount` credits from this node's account to the account with the peer id
    `to`."""

    to: str
    amount: Positive


class Payments(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to make several payments atomically: all or none."""

    payments: Annotated[tuple[Transfer, ...], msgspec.Meta(min_length=1, max_length=PAYMENTS_MAX)]


class Bond(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to stake `amount` credits of this node's account as a bond, or to withdraw them
    from the bond."""

    amount: Positive


class Executed(Answer, frozen=True):
    """The response to a request that the committee has executed, with the position of the log entry
    that records it."""

    operation: str
    position: int
    fact: FactDocument


class Accepted(Answer, frozen=True):
    """The response to a signed request that the node has accepted for consensus. The committee's
    log shows later whether it was committed."""

    operation: str


class OfferedBy(Answer, frozen=True):
    """One kind of task (a capability) and the agents that currently offer to run it."""

    id: str
    name: str
    version: str
    agents: tuple[str, ...]
    specification: str = ""
    """The sellers' description of the capability; empty until one of them has published it."""
    resources: str = ""
    """In words: the most memory, cores and GPUs that any of the agents states, and their labels."""


class Capabilities(Answer, frozen=True):
    """The kinds of task (capabilities) that agents currently offer to run."""

    capabilities: tuple[OfferedBy, ...]
    next: str | None = None


class Health(Answer, frozen=True):
    """The response to a health check, which identifies the node. It is the only response that needs
    no access token."""

    status: Literal["ok"]
    peer_id: str


class Ready(Answer, frozen=True):
    """The response to a readiness check. A node is ready when it has caught up and is connected to
    a quorum of each of its committees.

    `missing` says what is not so. `halts` are markets of the founding committee that stand still:
    no fault of the node, and it is ready all the same.
    """

    ready: bool
    missing: tuple[str, ...]
    halts: tuple[HaltedMarket, ...] = ()
