"""The actions that `FunctionScheduler.handle` returns. Each docstring names the event that answers
it."""

from typing import Any, NamedTuple

from econode.functions.scheduling.model import DirectPack, LocalRun, SecondRun, WorkItem, Workload


class StartRun(NamedTuple):
    """Run an item on this machine: `ItemEnded` unless it is an imitation, then `RunEnded`."""

    run: LocalRun


class StopRun(NamedTuple):
    """Nothing needs this run any more. It still ends with `RunEnded`."""

    run: LocalRun


class SendPack(NamedTuple):
    """`PackEnded`. The pack may wait `patience_s` for a worker, and be billed for `allowance_s`.
    It is not worth sending if the credits pay for less than `least_s`."""

    pack: DirectPack
    allowance_s: float
    patience_s: float
    least_s: float


class CancelPack(NamedTuple):
    """Nothing needs this pack any more. It still ends with `PackEnded`."""

    pack: DirectPack


class PutInTask(NamedTuple):
    """`TaskDelivered` or `Returned`."""

    item: WorkItem


class Compare(NamedTuple):
    """Compare a seller's result with this machine's runs so far, which may be none: `Compared`."""

    check: SecondRun
    runs: tuple[LocalRun, ...]


class ReleaseResult(NamedTuple):
    """Use a seller's result, and stop this machine's run of the item: `ItemEnded` or `Returned`."""

    item: WorkItem
    result: Any
    label: str


class DisputeResult(NamedTuple):
    """Other sellers (`rivals`) contradict the result of `item`, and none has a majority:
    `ItemEnded` or `Returned` for each of the pack's `results`."""

    results: dict[WorkItem, Any]
    item: WorkItem
    rivals: dict[str, Any]


class FailItem(NamedTuple):
    """`ItemEnded`."""

    item: WorkItem
    error: BaseException


class Distrust(NamedTuple):
    """Stop reusing this seller's earlier results."""

    peer: str


class Recall(NamedTuple):
    """A check has found a difference, so the unchecked results that were released do not count.

    They are those of `workload` and of the seller `peer`; None stands for all. The driver submits
    their items anew. If the program has used one, it gets an error with this `reason`.
    """

    workload: Workload | None
    peer: str | None
    reason: BaseException | str


class Warn(NamedTuple):
    """Warn the user, once for each topic."""

    text: str
    topic: str = ""


Action = (
    StartRun
    | StopRun
    | SendPack
    | CancelPack
    | PutInTask
    | Compare
    | ReleaseResult
    | DisputeResult
    | FailItem
    | Distrust
    | Recall
    | Warn
)
