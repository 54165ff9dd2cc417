"""Begins, lists and cancels jobs, and admits their requests for tasks.

A job is all tasks of one `map`, submission, graph or Executor. It can be resumed; each attempt at
it has a random id, its `run`. A job's `grant` is the API token that began it, or None for the
owner.

A capability is a type of task. A job's `meanings` record the capability id that each requested name
resolved to, so that all its tasks run one version. A direct call goes straight to a seller, without
a task. A second copy is a duplicate of a slow task.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from itertools import islice, takewhile

import trio
from msgspec.structs import replace

from crdt.tasks import find_failure_code
from econode.formats import failure_codes
from econode.schemas.jobs import (
    JobOrder,
    JobPage,
    JobReport,
    JobShown,
    JobTask,
    JobTasks,
    State,
)
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.feature import HistoryCut
from node.grants import purse
from node.grants.book import GrantBook
from node.grants.makers import check_maker
from node.grants.words import explain_unreached
from node.machine.clock import read_clock_ms
from node.place import NodeContext, Place
from node.problem import Problem, not_found
from node.services import once
from node.tasks.jobs.machines import OWN_MACHINE, MachineUsage
from node.tasks.jobs.meanings import (
    CapabilityLookup,
    CapabilityName,
    ResolvedName,
    explain_capability_change,
)
from node.tasks.jobs.settling import Settling
from node.tasks.jobs.store import FILE, JobRecord, JobStore, TaskEntry, TrackedJob
from protocols.bounded import put_newest
from protocols.calls.rates import round_up
from protocols.ledger.operations.tasks import CancelTask

JOBS_MAX = 10_000
"""The most jobs that are kept for the owner and for each API token, beside those with open
tasks or unread results."""
RETENTION_MS = 30 * 24 * 3_600_000
CANCELLABLE_STAGES = ("queued", "bid_commit", "bid_reveal", "lease")
"""Stages in which the committee lets a buyer cancel its task."""
_POLL_SECONDS = 1.0
_DECIDE_SECONDS = 20.0
_PAGE_TASKS = 1_000


class Jobs:
    """This node's jobs in all committees. Awaitable methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._store = JobStore(node.home.path / FILE)
        self.settling = Settling(node, self._store)
        self.cancellers: dict[bytes, Callable[[], Awaitable[None]]] = {}
        """By job id: the function that cancels a job which the node itself runs, such as a graph.
        For these jobs `cancel` calls that function, instead of cancelling the tasks itself.
        """
        self.keepers: list[Callable[[TrackedJob], bool]] = []
        """Functions that say whether a job must stay at any age, as for its unread results."""
        self._jobs: dict[bytes, TrackedJob] = {}
        self._runs: dict[str, TrackedJob] = {}
        self._cancels_sent: dict[tuple[str, int], None] = {}
        self._load_error: Problem | None = None

    async def load(self) -> None:
        try:
            self._jobs = await self._store.read_all()
        except Problem as problem:
            self._load_error = problem
            problem.status = 409
        for job in self._jobs.values():
            self._runs[job.record.order.run] = job
            for entry in job.open.values():
                self.settling.follow(job, entry)

    async def rewind(self, cut: HistoryCut) -> None:
        for job in list(self._jobs.values()):
            await self.settling.rewind(job, cut)
        await self._store.flush()

    @property
    def is_unreadable(self) -> bool:
        """Whether the stored jobs are unknown, so that a missing one is not a forgotten one."""
        return self._load_error is not None

    def list_alarms(self) -> list[str]:
        if self._load_error:
            return [f"{self._load_error.detail}; {self._load_error.remedy}"]
        return []

    async def run(self) -> None:
        try:
            while True:
                await trio.sleep(_POLL_SECONDS)
                for job in list(self.settling.busy_jobs):
                    await self.settling.settle(job)
                    await self._cancel_tasks(job)
                with suppress(Problem):  # the next request reports the failure
                    await self._store.flush()
        finally:
            with trio.CancelScope(shield=True), suppress(Problem):
                await self._store.flush()
                await self._store.close()

    async def open(self, order: JobOrder, sweep_key: str | None = None) -> JobShown:
        """Begin or resume a job. Waits until the committee has executed or dropped every request
        for tasks from the job's earlier attempts, so that the job's list of tasks is complete.
        """
        grant = _get_asker()
        id_ = hashlib.sha256(ascii((grant, order.key or order.run)).encode()).digest()
        job = self.begin(id_, grant, order)
        if sweep_key:
            job.record.sweep_key = sweep_key
            self.save(job)
        await self._store.flush()
        with trio.move_on_after(_DECIDE_SECONDS):
            async with job.turn:
                while (shown := await self._describe(job)) and job.record.undecided:
                    await trio.sleep(_POLL_SECONDS / 10)
                job.record.began = read_clock_ms(), shown.done
                await self._resolve_names_again(job.record)
                return shown
        detail = "the committee has not yet decided on the last request of the interrupted job"
        remedy = "try again; `econode status` shows whether the committee makes progress"
        raise Problem("job-undecided", detail, remedy=remedy, status=503)

    async def _resolve_names_again(self, record: JobRecord) -> None:
        """Resolve the job's capability names again for a new attempt. If nobody offers a name any
        more, it keeps its earlier id, so that a finished job can still return its results.
        """
        for key, known in list(record.meanings.items()):
            record.meanings[key] = await self._node.services[CapabilityLookup].renew(known)
        after = 0
        has_more = bool(record.tasks and not record.meanings)
        while has_more:
            page, has_more = await self._store.read_tasks(record.id, after, _PAGE_TASKS)
            for entry in reversed(page):
                if await self._is_reusable(entry) and (
                    capability := await self._read_capability(entry)
                ):
                    record.unnamed = capability
                    break
            after = page[-1].number if page else after
        self._store.put(record.id, record)

    def check_meanings(
        self, job: TrackedJob, requested: Iterable[tuple[CapabilityName, bytes]]
    ) -> None:
        """Raise Problem if a name resolves to another capability than in the job's earlier tasks.

        `requested` pairs each requested name with the id that it resolves to now. A name that has
        changed is recorded with this request's committee, so that the job's next attempt resolves
        it in that committee.
        """
        record = job.record
        for named, current_id in requested:
            known = record.meanings.get(named.key)
            if known:
                earlier_id = known.id
            elif record.unnamed and not record.meanings:
                earlier_id = record.unnamed
            else:
                continue
            if earlier_id != current_id:
                group = known.group if known else ""
                record.meanings[named.key] = ResolvedName(named, earlier_id, group)
                self._store.put(record.id, record)
                raise explain_capability_change(named.name, earlier_id, current_id)

    def begin(self, id_: bytes, grant: int | None, order: JobOrder) -> TrackedJob:
        """Create the job if it is new, and make `order` its current attempt. Raises Problem."""
        if self._load_error:
            raise self._load_error
        now_ms = read_clock_ms()
        report = JobReport(order.run)
        job = self._jobs.get(id_)
        if self._runs.get(order.run) not in (None, job):
            raise Problem("key-reused", "another job has this `run`", where="run", status=422)
        if job is None:
            self._forget_old(grant, now_ms)
            number = next((newest.record.number + 1 for newest in reversed(self._jobs.values())), 1)
            record = JobRecord(id_, number, grant, order, report, now_ms, now_ms, (now_ms, 0))
            job = self._jobs[id_] = TrackedJob(record, {}, trio.Lock())
        elif (record := job.record).order.run != order.run:
            del self._runs[record.order.run]
            if order.budget is None:
                order = replace(order, budget=record.order.budget)
            record.order = order
            record.report = report
            record.changed_ms = now_ms
            record.is_cancelled = False
            record.failed = 0
            record.end_number = 0
            record.notes = ()
        self._runs[order.run] = job
        self._store.put(id_, record)
        return job

    def _forget_old(self, grant: int | None, now_ms: int) -> None:
        """Forget the jobs without open tasks that have not changed for RETENTION_MS, unless one of
        the `keepers` needs them.

        If the API token `grant` has JOBS_MAX such jobs, also forget the one that changed least
        recently. Jobs that their program has closed go first, since nobody will resume them.
        """
        idle = [
            job.record
            for job in self._jobs.values()
            if not (job.open or job.runs or job.turn.locked())
            and not any(keeps(job) for keeps in self.keepers)
        ]
        idle = [record for record in idle if record.id not in self.cancellers]
        old = {record.id for record in idle if record.changed_ms < now_ms - RETENTION_MS}
        if len(own := [record for record in idle if record.grant == grant]) >= JOBS_MAX:
            old.add(min(own, key=lambda record: (not record.report.closed, record.changed_ms)).id)
        for id_ in old:
            del self._runs[self._jobs.pop(id_).record.order.run]
            self._store.put(id_, None)

    def report(self, report: JobReport) -> JobShown:
        job = self.get_run(report.run)
        if job.record.is_cancelled:  # cancelled inputs must not count as failed
            report = replace(
                report, failed=job.record.report.failed, reason=job.record.report.reason
            )
        before = job.record.report
        now_ms = read_clock_ms()
        if report.own_calls > before.own_calls:
            usage = job.record.machines.setdefault(OWN_MACHINE, MachineUsage())
            usage.calls += report.own_calls - before.own_calls
            run_ms = max(0, report.own_ms - before.own_ms)
            usage.run_ms += run_ms
            usage.note_busy(max(job.record.created_ms, now_ms - run_ms), now_ms)
        job.record.notes = report.notes
        job.record.report = replace(report, notes=())
        job.record.changed_ms = job.heard_ms = now_ms
        self._store.put(job.record.id, job.record)
        return job.describe(read_clock_ms())

    def note_direct(
        self, job: TrackedJob, seller: str, calls: int, run_ms: int = 0, price: int = 0
    ) -> None:
        """Add direct calls at `seller` to a job's record: their number, their run time, and their
        `price` in millionths of a credit.
        """
        record = job.record
        now_ms = read_clock_ms()
        credits_before = round_up(job.direct_price)
        usage = record.machines.get(seller) or record.machines.setdefault(seller, MachineUsage())
        usage.calls += calls
        usage.run_ms += run_ms
        usage.price += price
        if run_ms:
            usage.note_busy(now_ms - run_ms, now_ms)
        record.paid = record.paid + round_up(job.direct_price) - credits_before
        record.changed_ms = now_ms
        if record.id in self._jobs:
            self._store.put(record.id, record)

    def note_input(self, job: TrackedJob, machine: str, run_ms: int) -> None:
        """Record where an input of an attended sweep has ended. Bills count a seller's run time."""
        if machine not in job.record.input_machines:
            job.record.input_machines += (machine,)
        if machine == OWN_MACHINE:
            self.note_direct(job, machine, 1, run_ms)
        else:
            self.save(job)

    def get_own(self, prefix: str) -> TrackedJob:
        """A job that the request's token may act on. Raises Problem."""
        _check_own(job := self._find(prefix))
        return job

    def save(self, job: TrackedJob) -> None:
        job.record.changed_ms = read_clock_ms()
        self._store.put(job.record.id, job.record)

    def note_detached(self, job: TrackedJob, is_detached: bool) -> None:
        """Complete the record of a command that release 0.4.0 has started."""
        if job.record.is_detached is None and job.record.id in self._jobs:
            job.record.is_detached = is_detached
            self._store.put(job.record.id, job.record)

    def note_output_read(self, job: TrackedJob) -> None:
        """Unlike `save`, this leaves the time of the job's last change, which shows its end."""
        if job.record.id in self._jobs:
            job.record.is_output_read = True
            self._store.put(job.record.id, job.record)

    async def flush(self) -> None:
        await self._store.flush()

    def find(self, id_: bytes) -> TrackedJob | None:
        return self._jobs.get(id_)

    def list_newest(self) -> Iterable[TrackedJob]:
        return reversed(self._jobs.values())

    def get_run(self, run: str) -> TrackedJob:
        """The job whose current attempt has the id `run`. Raises Problem."""
        if run not in self._runs:
            detail = "another program has resumed this job, or the node has forgotten it"
            remedy = "see `econode job list`; jobs that run at one time need different keys"
            raise self._load_error or Problem("job-replaced", detail, remedy=remedy, status=409)
        _check_own(self._runs[run])
        return self._runs[run]

    @asynccontextmanager
    async def admit(self, run: str | None) -> AsyncIterator[TrackedJob | None]:
        """Yield the job of the attempt `run`, and hold its lock while the block opens tasks. Yields
        None without a `run`."""
        if run is None:
            yield None
            return
        async with (job := self.get_run(run)).turn:
            if self.get_run(run).record.is_cancelled and not once.is_repeated():
                raise Problem("job-cancelled", "the job was cancelled", status=409)
            if job.record.order.budget is not None:
                await self.settling.settle(job)
            if job.record.order.budget is not None or job.record.order.key:
                await self._store.flush()
            job.record.changed_ms = read_clock_ms()
            yield job

    async def list_jobs(
        self,
        limit: int,
        cursor: str | None,
        state: State | None = None,
        only_unfetched: bool = False,
    ) -> JobPage:
        now_ms = read_clock_ms()
        jobs = (
            job
            for job in reversed(self._jobs.values())
            if state is None or job.describe(now_ms).state == state
        )
        # Tokens that only read, or that operate the node, are for watching all of it.
        if (asker := purse.ASKER.get()) and (asker.grant.may == "trade" or asker.is_agent):
            jobs = (job for job in jobs if job.record.grant == asker.grant.id)
        if only_unfetched:
            jobs = (
                job for job in jobs if job.record.is_detached and job.describe(now_ms).unfetched
            )
        page = [
            *islice((job for job in jobs if not cursor or job.record.number < int(cursor)), limit)
        ]
        next_cursor = str(page[-1].record.number) if len(page) == limit else None
        return JobPage(tuple([await self._describe(job) for job in page]), next_cursor)

    async def list_ends(self, after: int) -> list[tuple[int, JobShown]]:
        """The ended jobs whose ends have numbers above `after`, with those numbers, in order.

        An end is numbered when this method first sees it, and keeps its number across restarts.
        Numbers follow the clock, so that they do not repeat after the database was lost.
        """
        now_ms = read_clock_ms()
        number = max(now_ms, after, *(job.record.end_number for job in self._jobs.values()))
        ends = {}
        for job in self._jobs.values():
            record = job.record
            may_have_ended = not (record.end_number or job.runs or job.open)
            if may_have_ended and job.describe(now_ms).state in ("done", "failed", "cancelled"):
                number += 1
                record.end_number = number
                self._store.put(record.id, record)
            if record.end_number > after:
                ends[record.end_number] = job.describe(now_ms)
        if ends:
            await self._store.flush()
        return sorted(ends.items())

    async def show(self, prefix: str) -> JobShown:
        return await self._describe(self._find(prefix))

    async def list_tasks(
        self, prefix: str, limit: int, cursor: str | None, is_resumed: bool
    ) -> JobTasks:
        await self.settling.settle(job := self._find(prefix))
        page, has_more = await self._store.read_tasks(job.record.id, int(cursor or 0), limit)
        next_cursor = str(page[-1].number) if has_more else None
        if not is_resumed:
            return JobTasks(tuple(map(self._describe_task, page)), next_cursor)
        tasks = list[JobTask]()
        outdated = list[JobTask]()
        for entry in page:
            if not await self._is_reusable(entry):
                continue
            if await self._is_current(job.record, entry):
                tasks.append(entry.shown)
            else:
                outdated.append(entry.shown)
        return JobTasks(tuple(tasks), next_cursor, tuple(outdated))

    async def _is_current(self, record: JobRecord, entry: TaskEntry) -> bool:
        """Whether a task ran the same version of its capability as the job's current attempt.

        Earlier releases did not record by which name a task asked for its capability. Such a task
        is current only if it ran the capability `record.unnamed` (that of the last reusable task
        without a name), and the job still uses that capability.
        """
        if entry.named:
            return entry.capability == record.meanings[entry.named].id
        current_ids = {meaning.id for meaning in record.meanings.values()} or {record.unnamed}
        return await self._read_capability(entry) in current_ids & {record.unnamed}

    async def _read_capability(self, entry: TaskEntry) -> bytes | None:
        if entry.capability:
            return entry.capability
        if place := self._node.places.get(entry.committee):
            await place.flush()
        row = await self._node.ledger.get_task(entry.committee, bytes.fromhex(entry.shown.id))
        return row.capability if row else None

    def _describe_task(self, entry: TaskEntry) -> JobTask:
        shown = replace(entry.shown, marks=b"")
        place = self._node.places.get(entry.committee)
        task = place and place.chain.state.books.tasks.get(bytes.fromhex(shown.id))
        if task and task.executor:
            return replace(shown, seller=compute_peer_id(task.executor), awarded_ms=task.awarded_ms)
        return shown

    async def _is_reusable(self, entry: TaskEntry) -> bool:
        """Whether a resumed job should reuse this task instead of submitting its input again. It
        should if the task is open, has a result, or failed in a way that the same input would
        repeat. A second copy is reused only if it has a result.
        """
        task = entry.shown
        if task.state == "open" and not entry.is_copy:
            return True
        row = await self._node.ledger.get_task(entry.committee, bytes.fromhex(task.id))
        if row and row.state == "failed" and task.paid and not entry.is_copy:
            return find_failure_code(row) in (
                failure_codes.INPUT_REJECTED,
                failure_codes.NOT_REPRODUCIBLE,
            )
        return row is not None and row.state == ("delivered" if task.state == "open" else "settled")

    async def cancel(self, prefix: str) -> JobShown:
        job = self.get_own(prefix)
        if (await self._describe(job)).state in ("running", "stopped"):
            job.record.is_cancelled = True
            self._store.put(job.record.id, job.record)
            if canceller := self.cancellers.get(job.record.id):
                await canceller()
            await self._cancel_tasks(job)
            await self._store.flush()
        return await self._describe(job)

    async def _cancel_tasks(self, job: TrackedJob) -> None:
        if not job.record.is_cancelled or job.record.id in self.cancellers:
            return
        grants = self._node.services[GrantBook]
        decided = [
            entry for entry in job.open.values() if entry.request not in job.record.undecided
        ]
        for entry in decided:
            place = self._node.places.get(entry.committee)
            id_ = entry.shown.id
            task = place and place.chain.state.books.tasks.get(bytes.fromhex(id_))
            if not (place and task and job.record.is_cancelled):
                continue
            if task.stage in CANCELLABLE_STAGES and (id_, task.round) not in self._cancels_sent:
                put_newest(self._cancels_sent, (id_, task.round), None, JOBS_MAX)
                self.note_fee(place, task.id)
                with suppress(EconodeError):  # the task then runs to its end
                    await purse.cancel(place, CancelTask(task.id), grants, job.record.grant)

    def note_fee(self, place: Place, task: bytes) -> None:
        """Charge the fee of an operation on this open task to the task's job, if it has one."""
        if tracked := self.settling.tasks.get(task.hex()):
            job, _ = tracked
            job.record.paid += place.chain.state.parameters.operation_fee

    async def _describe(self, job: TrackedJob) -> JobShown:
        if job.open:
            await self.settling.settle(job)
        shown = replace(job.describe(read_clock_ms()), foreign=job.record.grant != _get_asker())
        if shown.state == "failed" and job.record.sweep_key:
            shown = replace(shown, redone_by=self._find_redoing(job.record))
        if shown.kind == "exec" and not may_see_command(job):
            command = shown.command and replace(shown.command, folder="")
            # A paused chain names files, and quotes the failure of the job before it.
            waits = "it waits for the job before it" if shown.chain else shown.waits
            return replace(shown, name="exec", reason="", waits=waits, notes=(), command=command)
        return shown

    def _find_redoing(self, failed: JobRecord) -> str | None:
        """The id of a later sweep that has succeeded in place of this one, as by `--resume`."""
        now_ms = read_clock_ms()
        for job in takewhile(lambda job: job.record is not failed, self.list_newest()):
            is_same = job.record.sweep_key == failed.sweep_key and job.record.grant == failed.grant
            if is_same and job.describe(now_ms).state == "done":
                return job.record.id.hex()
        return None

    def _find(self, prefix: str) -> TrackedJob:
        matches = [job for id_, job in self._jobs.items() if id_.hex().startswith(prefix)]
        if agent := purse.get_agent():
            matches = [job for job in matches if job.record.grant == agent.grant.id]
            if not matches:
                raise self._load_error or explain_unreached("job", prefix)
        if len(matches) > 1:
            detail = f"the ids of several jobs begin with {prefix}"
            raise Problem("ambiguous", detail, remedy="give more digits")
        if not matches:
            raise self._load_error or not_found("job", prefix, "`econode job list` shows all jobs")
        return matches[0]


def _get_asker() -> int | None:
    """The id of the request's token; None for the owner."""
    return asker.grant.id if (asker := purse.ASKER.get()) else None


def may_see_command(job: TrackedJob | None) -> bool:
    """Whether the request's token may see a job's command line, which can hold secrets.

    None stands for the job of a guest.
    """
    asker = purse.ASKER.get()
    if asker is None or (asker.grant.may == "operate" and not asker.is_agent):
        return True
    return job is not None and job.record.grant == asker.grant.id


def _check_own(job: TrackedJob) -> None:
    check_maker(job.record.grant, f"job {job.record.id.hex()[:16]}")
