"""API schemas for submitting tasks and showing their state."""

from typing import Annotated, get_args

import msgspec

from econode.formats.pack_format import PACK_ITEMS_MAX
from identity.schema import U63_MAX, Positive
from node.schemas.answer import Answer, RunId
from node.schemas.task_options import PLAIN, Checks, TaskOptions, TaskScore, TaskState
from protocols.ledger.operations.operation import ITEMS_MAX

TASKS_PER_REQUEST_MAX = ITEMS_MAX
TASKS_PER_PAGE_MAX = 500

PREFIX_MIN = 4
"""The fewest hex digits of an id's prefix that may name a task. The prefix must be unique."""

HexDigest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
TASK_STATES: tuple[TaskState, ...] = get_args(TaskState)
FINAL_STATES = ("settled", "failed", "cancelled")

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
    foreign: bool = False
    """Whether the request's token may not answer it; set where one delivered task is shown."""


class TaskPage(Answer, frozen=True):
    """A page of tasks, in a stable order. `next` is the cursor of the next page, None at the
    end."""

    tasks: tuple[Task, ...]
    next: str | None
