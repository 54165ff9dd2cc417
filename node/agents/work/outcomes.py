"""The ways in which a run of a capability ends."""

import enum
from dataclasses import dataclass, field
from typing import TypeVar

from econode.agents import worker
from econode.agents.calling import RunFailed
from econode.text.json_text import can_be_seen
from identity.errors import EconodeError
from node.agents.work.items import ItemsRun, RunResult

DETAIL_CHARS_MAX = worker.DETAIL_BYTES_MAX


class ExecutorClosed(EconodeError):
    """The executor stopped before the call was done: the node is ending."""


class FailureReason(enum.StrEnum):
    """Why a call has no output."""

    CRASHED = "crashed"  # it raised, exited, was killed by a signal or left processes behind
    TIMEOUT = "timeout"  # wall clock or CPU
    MEMORY = "memory"
    OUTPUT = "output"  # more than output_bytes_max
    UNREACHABLE = "unreachable"  # no such module, program or service
    REFUSED = "refused"  # unknown capability, too large an input, too many waiting, HTTP status
    FILE = "file"  # a file of the task cannot be fetched or stored


@dataclass(frozen=True, slots=True)
class Completed:
    """A run's output. `run_us` is how long the run took, without its wait for a worker."""

    output: bytes
    run_us: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class FailedRun:
    """A run without an output.

    `is_passing`: the failure is transient, so the same run may work a moment later. `rejection`:
    the input is at fault, and every honest machine gives this code. `limit`: the key of [limits]
    that the run hit. `is_handed_back`: the run was stopped because the owner needs the machine.
    """

    reason: FailureReason
    detail: str
    is_passing: bool = field(default=False, compare=False)
    rejection: str | None = None
    limit: str | None = field(default=None, compare=False)
    is_handed_back: bool = field(default=False, compare=False)

    def __post_init__(self) -> None:
        # The detail comes from user code and is shown in terminals: remove control characters.
        text = "".join(c if can_be_seen(c) else " " for c in self.detail[:DETAIL_CHARS_MAX])
        object.__setattr__(self, "detail", text.strip())


@dataclass(frozen=True, slots=True)
class TurnRun:
    """The outcomes of the items that one turn has run: at least the first one."""

    results: list[RunResult]
    run_us: int = 0


Outcome = Completed | FailedRun
Timed = TypeVar("Timed", Completed, ItemsRun, TurnRun)


def make_outcome(result: RunResult) -> Outcome:
    if isinstance(result, bytes):
        return Completed(result)
    return convert_failure(result)


def convert_failure(failed: RunFailed) -> FailedRun:
    reason = (
        FailureReason(failed.reason)
        if failed.reason in set(FailureReason)
        else FailureReason.REFUSED
    )
    return FailedRun(reason, failed.detail, failed.is_passing, failed.rejection, failed.limit)
