"""The local API's requests and responses about task logs, plans, disputes, second copies and packs
(tasks with many inputs)."""

from typing import Annotated

import msgspec

from crdt.facts.tasks import Verification
from identity.schema import Amount, Positive
from node.schemas.answer import Answer
from node.schemas.task_options import TaskOptions, TaskState
from node.schemas.tasks import HexDigest
from node.tasks.forecasts.schemas import JobForecast

PLANNED_MAX = 100_000
"""The most tasks that one plan may cover."""


class TaskLog(Answer, frozen=True):
    """A piece of a task's standard error output, with the task's progress, as reported by the node
    that runs it. Nobody verifies this report.

    `agent` is that node, or None until there is one.

    `text` is the piece of standard error, with control characters escaped. Repeat the request
    with `agent` and `offset` to get the next piece; `more`: the next piece is already available.
    `skipped`: bytes before `text` that the agent no longer has. `failure`: why its last run gave no
    result.
    """

    task: str
    state: TaskState
    agent: str | None = None
    text: str = ""
    offset: int = 0
    more: bool = False
    skipped: int = 0
    running: bool = False
    progress_ppm: int = 0
    failure: str = ""


class PackSize(Answer, frozen=True):
    """How many inputs of a job to put into its next task, and why. More than one make a pack.

    `slots`: how many tasks the sellers can hold at once; 0 if the job's tasks are not packed.
    `measuring`: many of the job's tasks have no run time yet. `run_us`: the run time to state
    for each further input; 0 if none is known.
    """

    items: int
    slots: int
    why: str
    measuring: bool = False
    run_us: int = 0


class Rejections(Answer, frozen=True):
    """The inputs of a pack (a task with many inputs) that the capability rejected: for the number
    of each such input, the reason."""

    reasons: dict[str, str]


class Dispute(Answer, frozen=True):
    """Describes why a task with a tolerance failed as not reproducible.

    The results of the `executor` for the inputs with the numbers `items` have no majority; a task
    with one input has the number 0. `others_confirmed`: verifiers ran all other inputs, and agree
    with their results. `difference` says how a verifier's result for the input `item` differs, if
    that is known. `outvoted` are the agents whose results for the task lost a vote.
    """

    executor: str
    items: tuple[int, ...]
    others_confirmed: bool
    item: int
    difference: str
    outvoted: tuple[str, ...]


HURRIED_MAX = 512


class HurryOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """The whole ids of this node's tasks whose slow runs may get a second copy."""

    tasks: Annotated[tuple[HexDigest, ...], msgspec.Meta(max_length=HURRIED_MAX)]


class Hurried(Answer, frozen=True):
    """How many of the tasks the node watches, and why some cannot be copied now."""

    watched: int
    notes: tuple[str, ...]


class TaskPlanOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to estimate what a number of tasks of one kind would cost, without submitting them.

    It covers `count` tasks of a capability, each with an input of `input_bytes`. The node chooses
    the budget and duration if they are omitted.
    """

    capability: Annotated[str, msgspec.Meta(min_length=1, max_length=129)]
    count: Annotated[int, msgspec.Meta(ge=1, le=PLANNED_MAX)]
    budget: Positive | None = None
    duration_ms: Positive | None = None
    options: TaskOptions = TaskOptions()
    input_bytes: Amount = 0


class ChecksChoice(Answer, frozen=True):
    """What one value of the option `checks` promises, costs and takes for some planned tasks."""

    checks: str
    """One of "all", "spot", and "spot_by_workers" where too few members offer the work. With a
    tolerance: "all_within_tolerance" or "spot_within_tolerance"."""
    promise: str
    fees: int
    """The expected check fees of all tasks, in credits, if no executor is a member."""
    runs_ppm: int
    """How often verifiers then run an input again, on average, in millionths."""
    batches: int
    """The batches that a task takes at least."""
    obstacle: str
    """The reason for which this choice would be refused now; empty if there is none."""


class TaskPlan(Answer, frozen=True):
    """An estimate of what some tasks would cost and how they would be auctioned, made before they
    are submitted.

    `position` is the last entry of the committee's log that the estimate takes into account.
    """

    position: int
    capability: str
    count: int
    kind: str
    direction: str
    why: tuple[str, ...]
    bidders: tuple[str, ...]
    verifiers: int
    verifiers_eligible: int
    escrow: int
    deposit: int
    fees: int
    operations_min: int
    operations_max: int
    messages_per_batch: int
    messages_min: int
    waves: int
    price: int | None
    price_from: str
    shortest_ms: int
    round_ms_max: int
    obstacles: tuple[str, ...]
    verification: Verification = "exact"
    """How results are checked."""
    budget: int = 0
    """Each task's budget, as requested or as chosen by the node; likewise `duration_ms`."""
    duration_ms: int = 0
    asks: tuple[int, ...] = ()
    """Agents' prices for an input of this size, ascending."""
    recent: tuple[int, ...] = ()
    """The prices of the capability's last awards, the newest first."""
    check_fee: int | None = None
    """The fee of each verifier or judge; None if there are none."""
    verifiers_min: int | None = None
    """The number of verifiers or judges paid per result, if all agree and the executor is a
    member."""
    verifiers_max: int | None = None
    """The number paid per result if the executor may be any of the bidders."""
    checks: str = "all"
    """The `checks` of the choice that was planned."""
    choices: tuple[ChecksChoice, ...] = ()
    """The ways to check such tasks, if results are verified as exact."""
    forecast: JobForecast = JobForecast()
    """What earlier tasks say about the time, the cost and the risk."""
    absent: tuple[str, ...] = ()
    """With `presence`: those of the first 16 bidders that are connected neither to this node nor
    to a member."""
    cores: int = 0
    """With `presence`: the cores that the other bidders' owners state, all together."""
    favourite: str | None = None
    """Where only the buyer checks results: the seller that is expected to win. `why` says why."""


class RatingOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A buyer's verdict on one `result`: the id of a call, of a task, or of one input of a pack."""

    result: Annotated[str, msgspec.Meta(pattern=r"^(call-)?[0-9a-fA-F]{4,64}(\.[0-9]{1,6})?$")]
    right: bool


class Rated(Answer, frozen=True):
    """The `seller` whose record for the `capability` has got a rating, and that record's counts.

    `published` says whether other buyers hear of the rating.
    """

    result: str
    seller: str
    capability: str
    right: int
    wrong: int
    published: bool
