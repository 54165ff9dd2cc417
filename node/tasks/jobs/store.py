"""The records of jobs and their tasks, and the SQLite file that stores them.

A job is all tasks of one `map`, submission, graph or Executor. Jobs and open tasks are also kept in
memory.

A job can be resumed in a later attempt. A capability is a type of task. A second copy is a
duplicate of a slow task. A direct call goes straight to a seller, without a task. `grant` is the
API token that began a job, or None for the owner.
"""

import math
import sqlite3
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import trio
from msgspec.msgpack import decode, encode

from econode.exec.formats.states import RunState
from econode.schemas.jobs import (
    ChainState,
    JobCommand,
    JobOrder,
    JobReport,
    JobShown,
    JobTask,
    State,
)
from node.machine.database import open_private
from node.machine.disk_words import explain
from node.problem import Problem
from node.services.once import Begun
from node.tasks.jobs.machines import OWN_MACHINE, MachineUsage
from node.tasks.jobs.meanings import ResolvedName
from protocols.calls.rates import MICRO, round_up

FILE = "jobs.sqlite3"
INACTIVITY_TIMEOUT_MS = 60_000
_REPORT_TIMEOUT_MS = 15_000
"""After this long without a report, an Executor may be dead: it reports every two seconds."""
_WAITING_STATES = (RunState.RECEIVING, RunState.QUEUED, RunState.PREPARING)
_PAGE_BYTES = 4 << 20
_TABLES = (
    "CREATE TABLE jobs (id BLOB PRIMARY KEY, data BLOB NOT NULL) STRICT",
    (
        "CREATE TABLE tasks (job BLOB NOT NULL, number INTEGER NOT NULL, is_open INTEGER NOT NULL,"
        " data BLOB NOT NULL, PRIMARY KEY (job, number)) STRICT"
    ),
    "CREATE INDEX open_tasks ON tasks (job) WHERE is_open",
)


class TaskEntry(msgspec.Struct, eq=False):
    """One task of a job. `most` is its highest possible cost, and `request` the digest of the
    operation that opens it.

    A second copy (`is_copy`) does not count as progress unless it wins. `named` is the entry of
    `JobRecord.meanings` for the name by which the task's capability was requested. It is empty for
    the tasks of graphs, and for those that earlier releases recorded.
    """

    number: int
    shown: JobTask
    """The task as the API describes it."""
    committee: bytes
    request: bytes
    most: int
    is_copy: bool
    named: str = ""
    capability: bytes = b""


class JobRecord(msgspec.Struct):
    """The stored state of a job. `undecided` holds its signed operations whose outcome is not yet
    known, by digest."""

    id: bytes
    number: int
    grant: int | None
    order: JobOrder
    report: JobReport
    created_ms: int
    changed_ms: int
    began: tuple[int, int] = (0, 0)
    """The time at which the present attempt began, and the inputs that were done by then."""
    is_cancelled: bool = False
    numbered: int = 0
    """The highest number that any of its tasks has had."""
    tasks: int = 0
    done: int = 0
    failed: int = 0
    paid: int = 0
    reason: str = ""
    undecided: dict[bytes, Begun] = {}
    meanings: dict[str, ResolvedName] = {}
    """The capability that each requested name resolves to in this job, by `CapabilityName.key`."""
    unnamed: bytes = b""
    """The capability id of the job's last reusable task, if an earlier release recorded that task
    without the capability's name.
    """
    machines: dict[str, MachineUsage] = {}
    """The calls without a task, by the seller's PeerId; the empty key is the program's machine."""
    notes: tuple[str, ...] = ()
    """The last report's notes. Release 0.3.0 could not read a `report` that contains them."""
    command: JobCommand | None = None
    core_ms: int = 0
    """The core time of a command that has succeeded."""
    usage: bytes = b""
    """An ended command's `Usage`. It stays encoded, since all records are in memory."""
    is_detached: bool | None = None
    """Release 0.4.0 did not record it for its commands."""
    is_fetched: bool = False
    end_number: int = 0
    """Orders the ends of all jobs, for `Jobs.list_ends`; 0 until that has seen this job ended."""
    queued_until_ms: int = 0
    """When a seller last said that the job's first command still waits."""
    has_terminal: bool = False
    after: str | None = None
    sweep: bytes = b""
    """An encoded copy of a detached sweep's record, for backups. Its fetch drops it."""
    inherited_inputs: bytes = b""
    """The encoded inputs that a sweep has taken from the jobs before it."""
    is_output_read: bool = False
    """Whether a client has read its single command's output to the end."""
    sweep_key: str = ""
    """Equal for sweeps of one command over the same inputs; empty for any other job."""
    input_machines: tuple[str, ...] = ()
    """The machines at which inputs of an attended sweep have ended, named as in `machines`."""

    @property
    def total(self) -> int | None:
        return self.order.total if self.report.total is None else self.report.total


@dataclass(slots=True, eq=False)
class TrackedJob:
    """A job in memory: its stored record, and its open tasks by number.

    `turn` is the lock that a request holds while it opens tasks for the job. `heard_ms` is the time
    of the program's last report, or 0 if it has sent none since the node started. `reserved` is the
    most that the job's direct calls under way may cost, in millionths of a credit.
    """

    record: JobRecord
    open: dict[int, TaskEntry]
    turn: trio.Lock
    heard_ms: int = 0
    reserved: int = 0
    runs: int = 0
    """Its direct runs at sellers, as last counted."""
    stall_reason: str = ""
    """If all those runs are frozen or out of reach: the reason for one of them."""
    run_state: RunState | None = None
    queue_reason: str = ""
    """The state of its foremost command, and why that waits, as last heard from the seller."""
    interrupted_s: float | None = None
    """When its owner has last sent Ctrl-C to its command, by the monotonic clock."""
    part_reason: str | None = None
    """For a sweep: each machine whose inputs stand still, with the reason. Empty if none does."""
    remarks: tuple[str, ...] = ()
    """The node's own notes, such as why inputs have left a machine."""
    chain_state: ChainState | None = None
    chain_reason: str = ""
    is_moving: bool = False
    """Whether its single command is between two sellers."""
    client_requests: int = 0
    """The requests of clients that its sellers have yet to answer."""
    answered_s: float = -math.inf
    """When a seller has last answered one, by trio's clock."""

    @property
    def awaits_start(self) -> bool:
        """Whether it waits at a seller, and nothing of it has run yet."""
        record = self.record
        has_run = record.report.done or any(usage.run_ms for usage in record.machines.values())
        return self.run_state in _WAITING_STATES and not has_run

    @property
    def reserved_credits(self) -> int:
        return sum(entry.most for entry in self.open.values()) + round_up(self.reserved)

    @property
    def unspent_credits(self) -> int | None:
        """The credits of its budget that are not paid yet."""
        budget = self.record.order.budget
        return None if budget is None else max(0, budget - self.record.paid)

    @property
    def direct_price(self) -> int:
        """The total cost of the job's direct calls, in millionths of a credit. `record.paid`
        includes this sum, rounded up to whole credits.
        """
        return sum(usage.price for usage in self.record.machines.values())

    def compute_free_micro(self) -> int | None:
        """The part of the job's budget that is neither spent nor reserved for open tasks and calls,
        in millionths of a credit; None without a budget.
        """
        if (budget := self.record.order.budget) is None:
            return None
        task_credits = (
            self.record.paid
            - round_up(self.direct_price)
            + self.reserved_credits
            - round_up(self.reserved)
        )
        return (budget - task_credits) * MICRO - self.direct_price - self.reserved

    def is_attended(self, now_ms: int) -> bool:
        """Whether a program is still running that will accept the job's unchecked results. If not,
        the owner has to accept them by hand.
        """
        record = self.record
        is_reporting = (
            not record.report.closed and now_ms < record.changed_ms + INACTIVITY_TIMEOUT_MS
        )
        return record.order.kind == "graph" or (is_reporting and record.order.kind != "submit")

    def describe(self, now_ms: int) -> JobShown:
        record = self.record
        report = self.record.report
        order = self.record.order
        total = record.total
        if report.closed and report.done is not None:
            done = report.done
        else:
            done_in_ledger = record.done if total is None else min(record.done, total)
            done = max(report.done or 0, done_in_ledger)
        failed = record.failed if report.failed is None else report.failed
        state = self._compute_state(total, done, failed, now_ms)
        began_ms, done_before = record.began
        left_ms = None
        wait_reason = self._explain_wait(now_ms) if state == "running" else ""
        if state == "running" and total is not None and done > done_before and not wait_reason:
            left_ms = (
                max(0, now_ms - began_ms) * max(0, total - done - failed) // (done - done_before)
            )
        run_state = self._compute_run_state(state)
        is_detached = bool(record.is_detached)
        return JobShown(
            record.id.hex(),
            order.name,
            order.kind,
            state,
            total,
            done,
            failed,
            record.tasks,
            len(self.open),
            order.budget,
            record.paid,
            self.reserved_credits,
            record.created_ms,
            record.changed_ms,
            left_ms,
            reason="" if state == "done" else report.reason or record.reason,
            waits=wait_reason,
            machines=tuple(usage.describe(name) for name, usage in record.machines.items()),
            notes=(*record.notes, *self.remarks),
            command=record.command,
            detached=is_detached,
            run_state=run_state.value if run_state else None,
            unfetched=run_state is RunState.ENDED and is_detached and state != "cancelled",
            queued_ms=self._compute_queued_ms(state, now_ms),
            token_id=record.grant,
            after=record.after,
            moving=self.is_moving,
            chain=self.chain_state if state == "running" else None,
            ran_on=self._list_machines(state),
        )

    def _list_machines(self, state: State) -> tuple[str | None, ...]:
        """A sweep also buys from sellers that get no input in the end. Those are left out."""
        record = self.record
        if record.command:
            return (record.command.seller,)
        names = list(record.input_machines or record.machines)
        if record.input_machines and state == "running":
            names += [name for name, usage in record.machines.items() if usage.run_ms]
        return tuple(None if name == OWN_MACHINE else name for name in dict.fromkeys(names))

    def _compute_queued_ms(self, state: State, now_ms: int) -> int:
        record = self.record
        if not (record.command or record.is_detached):
            return 0
        if self.awaits_start:
            started_ms = now_ms if state == "running" else record.changed_ms
        else:  # if this node was off at the start, only the bills tell its time
            starts = [start for usage in record.machines.values() for start, _ in usage.spans]
            started_ms = max(record.queued_until_ms, min(starts, default=0))
        return max(0, started_ms - record.created_ms)

    def _compute_run_state(self, state: State) -> RunState | None:
        if state == "running":
            return self.run_state
        if not (self.record.command or self.record.is_detached or self.run_state):
            return None
        return RunState.RELEASED if self.record.is_fetched else RunState.ENDED

    def _compute_state(self, total: int | None, done: int, failed: int, now_ms: int) -> State:
        record = self.record
        if record.is_cancelled:
            return "cancelled"
        if self.open:
            return "running"
        if not record.report.closed:
            if self.runs or self.is_moving or now_ms < record.changed_ms + INACTIVITY_TIMEOUT_MS:
                return "running"
            return "done" if total and done >= total else "stopped"
        if not failed and (total is None or done >= total):
            return "done"
        if self.runs:
            return "running"
        return "failed" if failed else "stopped"

    def _explain_wait(self, now_ms: int) -> str:
        record = self.record
        if self.chain_state is not None:
            return self.chain_reason
        if self.part_reason is not None:
            return self.chain_reason or self.part_reason or self.stall_reason
        if record.order.kind != "executor":  # an Executor may go on at home
            return self.stall_reason or self.queue_reason
        if record.report.closed:
            return ""
        if self.heard_ms and now_ms > self.heard_ms + _REPORT_TIMEOUT_MS:
            return "its program does not report: it may have been killed"
        return record.report.waits


class JobStore:
    """The database of jobs. Changes are queued until `flush`, and stay queued if they cannot be
    written. Async methods raise Problem."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock = trio.Lock()
        self._db: sqlite3.Connection | None = None
        self._pending_jobs: dict[bytes, JobRecord | None] = {}
        self._pending_tasks: dict[tuple[bytes, int], TaskEntry | None] = {}

    def put(self, id_: bytes, record: JobRecord | None) -> None:
        self._pending_jobs[id_] = record

    def put_task(self, record: JobRecord, number: int, entry: TaskEntry | None) -> None:
        self._pending_jobs[record.id] = record
        self._pending_tasks[record.id, number] = entry

    async def read_all(self) -> dict[bytes, TrackedJob]:
        def read(db: sqlite3.Connection) -> dict[bytes, TrackedJob]:
            records = [
                decode(data, type=JobRecord) for (data,) in db.execute("SELECT data FROM jobs")
            ]
            records.sort(key=lambda record: record.number)
            jobs = {record.id: TrackedJob(record, {}, trio.Lock()) for record in records}
            for id_, number, data in db.execute(
                "SELECT job, number, data FROM tasks WHERE is_open"
            ):
                jobs[id_].open[number] = decode(data, type=TaskEntry)
            return jobs

        async with self._lock:
            return await self._run_in_thread(read) if self.path.exists() else {}

    async def read_tasks(self, job: bytes, after: int, limit: int) -> tuple[list[TaskEntry], bool]:
        """A page of a job's tasks after the number `after`, and whether more follow."""

        def read(db: sqlite3.Connection) -> tuple[list[TaskEntry], bool]:
            entries = list[TaskEntry]()
            size = 0
            query = "SELECT data FROM tasks WHERE job = ? AND number > ? ORDER BY number"
            for (data,) in db.execute(query, (job, after)):
                if len(entries) == limit or size > _PAGE_BYTES:
                    return entries, True
                entries.append(decode(data, type=TaskEntry))
                size += len(data)
            return entries, False

        await self.flush()
        async with self._lock:
            return await self._run_in_thread(read)

    async def has_request(self, job: bytes, digest: bytes) -> bool:
        """Whether the job has a task that the operation with this digest opened. This is slow,
        since it scans all the job's tasks.
        """
        query = "SELECT 1 FROM tasks WHERE job = ? AND instr(data, ?)"
        await self.flush()
        async with self._lock:
            return await self._run_in_thread(
                lambda db: bool(db.execute(query, (job, digest)).fetchone())
            )

    async def flush(self) -> None:
        with trio.CancelScope(shield=True):
            async with self._lock:
                jobs = self._pending_jobs
                tasks = self._pending_tasks
                self._pending_jobs = {}
                self._pending_tasks = {}
                statements = _list_statements(jobs, tasks)
                try:
                    if jobs:
                        await self._run_in_thread(lambda db: _write(db, statements))
                except Problem:
                    self._pending_jobs = jobs | self._pending_jobs
                    self._pending_tasks = tasks | self._pending_tasks
                    raise

    async def close(self) -> None:
        async with self._lock:
            if self._db is not None:
                self._db.close()
            self._db = None

    async def _run_in_thread[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        def run() -> T:
            self._db = self._db or open_private(self.path, _TABLES, 1, "newer-jobs")
            return work(self._db)

        try:
            return await trio.to_thread.run_sync(run)
        except (OSError, sqlite3.Error) as error:
            reason, remedy = explain(error, self.path)
        except (msgspec.DecodeError, KeyError) as error:
            reason = f"it is damaged: {error}"
            remedy = ""
        remedy = remedy or "move the file away, and restart; interrupted jobs then pay again"
        detail = f"cannot use the record of jobs: {reason}"
        raise Problem("jobs-not-kept", detail, where=str(self.path), remedy=remedy, status=503)


def _list_statements(
    jobs: dict[bytes, JobRecord | None], tasks: dict[tuple[bytes, int], TaskEntry | None]
) -> dict[str, list[Any]]:
    deleted_ids = [(id_,) for id_, record in jobs.items() if not record]
    return {
        "REPLACE INTO jobs VALUES (?, ?)": [(job.id, encode(job)) for job in jobs.values() if job],
        "REPLACE INTO tasks VALUES (?, ?, ?, ?)": [
            (*key, entry.shown.state == "open", encode(entry))
            for key, entry in tasks.items()
            if entry
        ],
        "DELETE FROM tasks WHERE job = ? AND number = ?": [key for key in tasks if not tasks[key]],
        "DELETE FROM tasks WHERE job = ?": deleted_ids,
        "DELETE FROM jobs WHERE id = ?": deleted_ids,
    }


def _write(db: sqlite3.Connection, statements: dict[str, list[Any]]) -> None:
    with db:
        db.execute("BEGIN")
        for statement, rows in statements.items():
            db.executemany(statement, rows)
