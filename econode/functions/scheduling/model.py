"""The things that the scheduler keeps track of. Only modules of `scheduling` change their fields.

The scheduler does not know what the work is. Its driver derives its own types from `Workload` and
`WorkItem`, and results are opaque values that the scheduler passes on.
"""

from collections import OrderedDict
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf
from typing import Any, NamedTuple

from econode.functions.scheduling.timing import Timing

BY_BUYER, UNCHECKED = "spot_by_buyer", "none"
"""Labels of results: this machine has run a sample of the seller's items again, or nobody has."""
TRUSTED = "trusted"
"""The label of results that are not checked because the user trusts their seller."""


class Policy(NamedTuple):
    """The user's choices for one job."""

    workers: int
    """The number of items and checks that this machine runs at once."""
    checks: str = "spot"
    seconds_max: float = inf
    """The time limit of an item at a seller."""
    must_outlive: bool = False
    """Whether long work must go on after the program has ended."""
    checks_early: bool = True
    """Whether this machine may begin a check before the seller's result has come."""
    trusted: frozenset[str] = frozenset()
    """The sellers whose results are not sampled, and who are never blamed for a difference."""
    spare_workers: int = 0
    """Further workers, for a first check that would otherwise add a round to the job."""


class Variation(NamedTuple):
    """The `parts` of a workload's results that have differed between two runs on this machine."""

    parts: frozenset[Any] = frozenset()
    is_total: bool = False
    """Whether so much of a result varies that comparing the rest does not count as a check."""
    in_attachments: bool = False
    """Whether returned files vary. Sellers' results hold only the digests of those files."""


class AllowedMachines(Enum):
    """Where a workload's items may run."""

    ANYWHERE = auto()
    ON_HOLD = auto()
    """No item is sent until this machine has repeated one that failed at a seller."""
    HOME = auto()
    NOWHERE = auto()


class SellerPresence(Enum):
    """Whether a seller gets packs."""

    ACTIVE = auto()
    BUSY = auto()
    PAUSED = auto()
    """The buyer's node refuses to buy from the seller, for example for lack of credits."""
    ABSENT = auto()
    BANNED = auto()


class Fitness(Enum):
    """Whether a seller gets the items of one workload."""

    FIT = auto()
    TASKS_ONLY = auto()
    EXCLUDED = auto()


class ItemStage(Enum):
    """How far an item has come at the sellers. This machine may be running it meanwhile."""

    NEW = auto()
    WAITING = auto()
    AT_HOME = auto()
    IN_PACK = auto()
    IN_TASK = auto()
    HELD = auto()
    """Its result waits for checks."""
    RELEASED = auto()
    """The driver fetches and reads its result."""
    RESERVED = auto()
    """The driver is ending it, so this machine must not begin it."""
    ENDED = auto()


class CheckerKind(Enum):
    HOME = auto()
    SELLER = auto()


@dataclass(slots=True, eq=False)
class Burst:
    """Statistics of a workload's current busy period, which began when it last had no items."""

    submitted: int = 0
    open: int = 0
    done_remotely: int = 0
    idle_since_s: float = inf
    """Since when this machine has had nothing to do but wait for sellers."""
    next_repeat_at_s: float = 0.0
    """No item is worth repeating on this machine before this time."""


@dataclass(slots=True, eq=False, kw_only=True)
class Workload:
    """Items that are alike, such as the calls of one function."""

    name: str = "the function"
    runs_here: bool
    is_installed: bool = True
    """Whether this machine can run the items as a check, even if it takes none."""
    home_reason: str = ""
    """Why the items may never leave this machine, if that is known from the start."""

    placement: AllowedMachines = field(default=AllowedMachines.ANYWHERE, init=False)
    reason: str = field(default="", init=False)
    error: BaseException | None = field(default=None, init=False)
    """Set once sellers' results can no longer be used."""
    has_succeeded_remotely: bool = field(default=False, init=False)
    """Whether an item has succeeded at a seller."""
    has_ended_item: bool = field(default=False, init=False)
    """Whether an item has ended anywhere."""
    first_submitted_s: float = field(default=inf, init=False)
    first_task_s: float = field(default=inf, init=False)
    no_tasks_until_s: float = field(default=0.0, init=False)
    variation: Variation = field(default=Variation(), init=False)
    """The parts of results that differ between runs. The driver finds them in a
    `LocalRun.is_study`."""
    timing: Timing = field(default_factory=Timing, init=False)
    burst: Burst = field(default_factory=Burst, init=False)
    waiting: "OrderedDict[WorkItem, None]" = field(default_factory=OrderedDict, init=False)
    out: "dict[WorkItem, None]" = field(default_factory=dict, init=False)
    """The items that sellers have and this machine could repeat, in the order of their sending."""
    being_read: set[object] = field(default_factory=set, init=False)
    """The items and checks whose results the driver is looking at."""
    accounts: "dict[str, SellerDealings]" = field(default_factory=dict, init=False)


@dataclass(slots=True, eq=False)
class WorkItem:
    """One piece of work, such as a call."""

    workload: Workload = field(init=False, repr=False)
    stage: ItemStage = field(default=ItemStage.NEW, init=False)
    stays_home: bool = field(default=False, init=False)
    attempt: int = field(default=0, init=False)
    """The number of times that it was sent, not counting checks."""
    has_failed_once: bool = field(default=False, init=False)
    losses: int = field(default=0, init=False)
    dispute_count: int = field(default=0, init=False)
    since_s: float = field(default=0.0, init=False)
    """When it was last sent, or its result came."""
    pack: "DirectPack | None" = field(default=None, init=False, repr=False)
    batch: "HeldBatch | None" = field(default=None, init=False, repr=False)
    check: "SecondRun | None" = field(default=None, init=False, repr=False)
    run: "LocalRun | None" = field(default=None, init=False, repr=False)
    """The run on this machine that will end it."""

    def measure_bytes(self) -> tuple[int, int]:
        """The size of the item within a pack, and the size of the files that it needs."""
        return 0, 0

    def count_unshared_bytes(self, other: "WorkItem") -> int:
        """The size of the files that this item needs, and `other` does not."""
        return 0


@dataclass(slots=True, eq=False)
class ScheduledSeller:
    """A seller. `rate` is its price of a second, and `pack_count` counts this job's packs there."""

    peer: str
    presence: SellerPresence = SellerPresence.ABSENT
    reason: str = "it takes only tasks"
    resumes_at_s: float = inf
    """When a busy or paused seller becomes active again."""
    slots: int = 0
    rate: float = 0.0
    rank: int = 0
    """Its place by price, expected finish and reputation; lower is better."""
    bytes_per_s: int = 0
    """The measured speed of the link to it; 0 if unknown."""
    link_free_s: float = 0.0
    """When its latest pack is expected to have arrived."""
    pack_count: int = 0
    busy_turns: int = 0
    """The number of packs in a row for which it had no free worker."""
    refused_s: float = 0.0
    """Its latest pause after a refused purchase; 0 if any seller has answered since."""
    pending_weight: int = 0
    """The amount that its pending checks would add to its record."""

    @property
    def load(self) -> tuple[int, float]:
        """A sort key that puts the least busy seller first."""
        return self.busy_turns, self.pack_count / self.slots


@dataclass(slots=True, eq=False)
class SellerDealings:
    """The dealings with one seller over one workload."""

    workload: Workload
    seller: ScheduledSeller
    fitness: Fitness = Fitness.FIT
    reason: str = ""
    item_s: float | None = None
    """The billed time of an item, lately."""
    delay_s: float = inf
    """The least time that a pack has taken beyond its billed time."""
    released: int = 0
    """The number of its results that were used after at most spot checks."""
    passed_by: set[CheckerKind] = field(default_factory=set)
    checks: "dict[SecondRun, None]" = field(default_factory=dict)
    held: "dict[HeldBatch, None]" = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class DirectPack:
    """Items that go straight to one seller, and occupy one of its slots."""

    account: SellerDealings
    items: list[WorkItem]
    sent_s: float
    checks: "list[SecondRun]" = field(default_factory=list)
    """If the pack repeats another seller's items: the check of each."""
    is_retry: bool = False
    """Whether its item has already failed at another seller."""
    is_cancelled: bool = False
    sending_s: float = 0.0
    """The expected time until its items and their files have reached the seller."""


@dataclass(slots=True, eq=False)
class HeldBatch:
    """The results of one pack or task, which are held until their `checks` have passed.

    `label` names the checks that a task's results have had already.
    """

    account: SellerDealings
    item_s: float
    is_direct: bool
    label: str = ""
    results: dict[WorkItem, Any] = field(default_factory=dict)
    checks: "dict[SecondRun, None]" = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class SecondRun:
    """A second run of an item, to be compared with a seller's `result` once that has come."""

    item: WorkItem
    account: SellerDealings
    checker: CheckerKind
    weight: int
    is_first: bool = False
    """Whether all the account's results wait for this check."""
    is_spare: bool = False
    """Whether it only stands in for the check that all results wait for, whose item is late."""
    is_open: bool = True
    is_doubtful: bool = False
    needs_study: bool = False
    """Whether results differ, and this machine has yet to see which parts vary by themselves."""
    is_comparing: bool = False
    batch: HeldBatch | None = None
    result: Any = None
    run: "LocalRun | None" = None
    runs: "list[LocalRun]" = field(default_factory=list)
    """Its finished runs on this machine."""
    pack: DirectPack | None = None
    asked_sellers: set[ScheduledSeller] = field(default_factory=set)
    checker_results: dict[str, Any] = field(default_factory=dict)
    """The results of other sellers."""


@dataclass(slots=True, eq=False)
class LocalRun:
    """A run on this machine. Its outcome is the item's result, unless it `is_imitation`: then it
    only repeats a seller's run as a check."""

    item: WorkItem
    began_s: float
    is_alone: bool = True
    """Whether no seller has the item."""
    check: SecondRun | None = None
    is_imitation: bool = False
    is_study: bool = False
    """Whether it is an imitation that runs twice, to find the workload's `Variation`."""
    outcome: Any = None
    seconds: float = 0.0
