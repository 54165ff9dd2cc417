"""The events that a driver passes to `FunctionScheduler.handle`.

This machine and the sellers work at the same time, so news about an item may come late or twice.
An event that no longer fits changes nothing.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

from econode.functions.scheduling.model import (
    DirectPack,
    ItemStage,
    LocalRun,
    SecondRun,
    WorkItem,
    Workload,
)


class Tick(NamedTuple):
    """Time has passed. It is due at `FunctionScheduler.wake_s`."""


class Submitted(NamedTuple):
    """A new item. With `has_more`, packs wait for the next event, so that they are full.

    Its `stage` is `IN_TASK` if an earlier run of the program has opened a task for it, and
    `RESERVED` if the driver has a cached result.
    """

    workload: Workload
    item: WorkItem
    has_more: bool = False
    stage: ItemStage = ItemStage.WAITING


class ItemEnded(NamedTuple):
    """An item has its result or error, or was cancelled."""

    item: WorkItem
    has_succeeded_away: bool = False


class Reserved(NamedTuple):
    """The driver is about to end an item, so this machine must not begin it."""

    item: WorkItem


class Cause(Enum):
    """Why an item has no usable result."""

    AGAIN = auto()
    """Another attempt may succeed, through nobody's fault."""
    LOST = auto()
    """Its seller has left, or has withheld its files."""
    DOUBTED = auto()
    """Another result of its pack was wrong."""
    FAILED = auto()
    """The item has failed at a seller, for example at a memory limit."""
    NEEDS_HOME = auto()
    SUSPECT = auto()
    """The item must run on this machine, and its workload is not sent until it has."""


class Returned(NamedTuple):
    """An item from a task, or one whose result was released, needs another run. It fails with
    `error` if it can have none."""

    item: WorkItem
    cause: Cause = Cause.AGAIN
    error: BaseException | None = None


class RunEnded(NamedTuple):
    """A run on this machine is over. `outcome` is None if it was stopped."""

    run: LocalRun
    outcome: Any


class KeptHome(NamedTuple):
    workload: Workload
    reason: str


class WaitingFailed(NamedTuple):
    """The workload's waiting items cannot be bought. They fail, unless this machine runs them."""

    workload: Workload
    error: BaseException


class ListedSeller(NamedTuple):
    """A seller as the node lists it. With 0 `slots` it takes only tasks, and `note` says why."""

    peer: str
    slots: int
    rate: float
    note: str = ""
    is_avoided: bool = False
    rank: int = 0
    bytes_per_s: int = 0


class SellersListed(NamedTuple):
    """`is_trading` says whether tasks can be opened."""

    quotes: Sequence[ListedSeller]
    is_trading: bool = True


class LineChanged(NamedTuple):
    """Packs can be sent from now on, or no longer."""

    is_open: bool


class SellerBanned(NamedTuple):
    """A seller was outvoted, or else has withheld files."""

    peer: str
    is_outvoted: bool = True


class TrustEnded(NamedTuple):
    peer: str


class SellerExcluded(NamedTuple):
    workload: Workload
    peer: str
    reason: str


class PackFault(Enum):
    """Why a pack, or one of its items, has no result."""

    ITEM = auto()
    """The item has crashed, or exceeded a limit."""
    OVERRUN = auto()
    UNFIT = auto()
    """The seller cannot take this workload in packs."""
    GARBLED = auto()
    LEFT = auto()
    REFUSED = auto()
    CANCELLED = auto()


class PackFailed(NamedTuple):
    fault: PackFault
    detail: str = ""


class PackEnded(NamedTuple):
    """`answers` has a result, a `PackFailed`, or None (not run) for each item; or one
    `PackFailed`."""

    pack: DirectPack
    answers: list[Any] | PackFailed
    credits: float = 0.0
    billed_s: float = 0.0
    allowance_s: float = 0.0


class TaskWanted(NamedTuple):
    """The driver has room for one more of the workload's items in a task."""

    workload: Workload


class TasksRefused(NamedTuple):
    """No task can be opened now, so even long items should go in packs."""

    workload: Workload


class TaskDelivered(NamedTuple):
    """`label` names the checks that other sellers have made, and is empty if there were none."""

    peer: str
    results: Mapping[WorkItem, Any]
    label: str
    item_s: float


class CheckVerdict(Enum):
    PASSED = auto()
    DIFFERS = auto()
    NEEDS_RUN = auto()
    DOUBTFUL = auto()
    """This machine's run clearly differs, and a study must decide."""
    RAISED_HERE = auto()
    """This machine's run has raised. A study must decide, and the seller is not in doubt."""
    INCONCLUSIVE = auto()
    """The difference has an innocent cause, such as a missing file or this machine's failure."""
    UNCHECKABLE = auto()
    """This machine could not run the item."""
    UNFETCHED = auto()


class Compared(NamedTuple):
    """The answer to `Compare`, which has looked at so many `runs`."""

    check: SecondRun
    runs: int
    verdict: CheckVerdict
    error: BaseException | None = None


Event = (
    Tick
    | Submitted
    | ItemEnded
    | Reserved
    | Returned
    | RunEnded
    | KeptHome
    | WaitingFailed
    | SellersListed
    | LineChanged
    | SellerBanned
    | SellerExcluded
    | TrustEnded
    | PackEnded
    | TaskWanted
    | TasksRefused
    | TaskDelivered
    | Compared
)
