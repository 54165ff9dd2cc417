"""Requests and responses about jobs."""

import math
from typing import Annotated, Literal

import msgspec

from econode.schemas.base import Answer, RunId

NAME_CHARS_MAX = 100
REASON_CHARS_MAX = 500
NOTES_MAX = 16
Kind = Literal["map", "submit", "graph", "executor", "exec"]
State = Literal["running", "stopped", "done", "failed", "cancelled"]
ChainState = Literal["waiting", "paused"]
RunStateName = Literal["receiving", "queued", "preparing", "running", "frozen", "ended", "released"]
_Count = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
_Reason = Annotated[str, msgspec.Meta(max_length=REASON_CHARS_MAX)]


class JobOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to begin a job, or to resume the one with this `key`.

    `run` is a random id of this attempt; requests for tasks name it, and those of earlier attempts
    are refused from now on. `total` is the number of inputs. `budget` limits the credits of all
    attempts together; without one, a resumed job keeps the budget that it has.
    """

    run: RunId
    name: Annotated[str, msgspec.Meta(max_length=NAME_CHARS_MAX)]
    kind: Kind = "map"
    key: Annotated[str, msgspec.Meta(min_length=1, max_length=1_024)] | None = None
    total: _Count | None = None
    budget: _Count | None = None


class JobReport(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A program's count of its job's inputs: all, those with a result, and those that failed.

    Without counts the node goes by the tasks. `closed`: the program will submit nothing more.
    `reason` says why an input last failed, and `waits` why the remaining ones cannot run now.
    `own_calls` and `own_ms` count the work of an Executor's own machine. `notes` are lines for the
    job's owner, such as why a seller was left idle; they replace those of the last report.
    """

    run: RunId
    total: _Count | None = None
    done: _Count | None = None
    failed: _Count | None = None
    closed: bool = False
    reason: _Reason = ""
    waits: _Reason = ""
    own_calls: _Count = 0
    own_ms: _Count = 0
    notes: Annotated[tuple[_Reason, ...], msgspec.Meta(max_length=NOTES_MAX)] = ()


class JobMachine(Answer, frozen=True):
    """The calls of an Executor, or the commands, that one machine ran without a task.

    `seller` is null for the program's own machine. A seller's `calls` include those that it ran as
    a check. `paid` is in credits. `spans` have the beginning and the end of each time at which the
    machine was busy.
    """

    seller: str | None
    calls: int
    run_ms: int
    paid: float
    spans: tuple[tuple[int, int], ...]


class JobCommand(Answer, frozen=True):
    """Where the single command of `econode exec` runs. `run` is its id at the `seller`."""

    seller: str
    run: str
    folder: str
    exit_code: int | None = None


class JobShown(Answer, frozen=True):
    """The progress and the cost of a job: the tasks of one `map`, submission, graph or Executor.

    `total`, `done` and `failed` count inputs. `paid` includes fees and the direct calls of
    `machines`; `held` is what the `open_tasks` and the direct calls under way may still cost. In
    the state `stopped`, no task is open and the program has been silent for a minute. `reason` says
    why an input or a task last failed, and `waits` why a running job does not get on. `left_ms`
    assumes the present attempt's speed. `notes` are those of the program's last report.

    `run_state` is the finer state of an `exec`, as last heard from its seller. A `detached` one
    that has ended is `unfetched` until its files are at home. `queued_ms` is the time from
    `created_ms` until a single or detached `exec` began to run.

    `token_id` names the access token that began the job, and is null for the owner. A `foreign` job
    was begun by somebody other than the one who asks.

    `after` is the id of the job that this one follows. Until it has that job's files, `chain` is
    `waiting`, or `paused` if the user must act; `waits` then says how. A single detached command is
    `moving` while it is between two sellers.

    `ran_on` are the machines that have done its direct work; null is this one. A failed sweep is
    `redone_by` a later job of the same command, folder and inputs that has succeeded.
    """

    id: str
    name: str
    kind: Kind
    state: State
    total: int | None
    done: int
    failed: int
    tasks: int
    open_tasks: int
    budget: int | None
    paid: int
    held: int
    created_ms: int
    changed_ms: int
    left_ms: int | None
    reason: str
    waits: str
    machines: tuple[JobMachine, ...] = ()
    notes: tuple[str, ...] = ()
    command: JobCommand | None = None
    run_state: RunStateName | None = None
    unfetched: bool = False
    detached: bool = False
    queued_ms: int = 0
    token_id: int | None = None
    foreign: bool = False
    after: str | None = None
    chain: ChainState | None = None
    moving: bool = False
    ran_on: tuple[str | None, ...] = ()
    redone_by: str | None = None

    @property
    def cost(self) -> float:
        """The exact credits. In `paid`, the sum of the direct calls is rounded up."""
        direct = round(sum(machine.paid for machine in self.machines), 6)
        return self.paid - math.ceil(direct) + direct


class JobPage(Answer, frozen=True):
    """A page of jobs, the newest first."""

    jobs: tuple[JobShown, ...]
    next: str | None = None


class JobTask(Answer, frozen=True):
    """One task of a job, with the number of its inputs.

    `marks` are those that the request gave. `awarded_ms` is when its last `seller` won it. `paid`
    is set once it has ended.
    """

    id: str
    items: int
    state: Literal["open", "settled", "failed", "cancelled"]
    paid: int
    seller: str | None
    opened_ms: int
    awarded_ms: int | None
    ended_ms: int | None
    marks: bytes = b""


class JobTasks(Answer, frozen=True):
    """A page of a job's tasks, the oldest first.

    In a list of resumable tasks, `outdated` are those that ran another version of the capability
    than the present attempt does. Their results must not be used.
    """

    tasks: tuple[JobTask, ...]
    next: str | None = None
    outdated: tuple[JobTask, ...] = ()
