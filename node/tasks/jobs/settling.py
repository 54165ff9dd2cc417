"""Records the tasks that this node opens for jobs, and reads from the ledger how they ended and
what they cost.

A job is all tasks of one program. Its tasks are recorded as soon as the operation that opens them
is signed. That operation is "undecided" until the node knows whether the committee executed it; if
not, its tasks are dropped from the job. To settle a job is to bring its record up to date with the
ledger.
"""

from collections.abc import Sequence
from contextlib import suppress

import trio
from msgspec.structs import replace

from crdt.tasks import TaskRow
from econode.schemas.jobs import JobTask
from identity.keys import compute_peer_id
from node.feature import HistoryCut
from node.grants.costs import compute_task_cost_max
from node.ledger.history import read_ended
from node.machine.clock import read_clock_ms
from node.pbft.account import SubmittedOperation
from node.place import NodeContext, Place
from node.problem import Problem
from node.services import once
from node.services.trading import may_lack_own_operations
from node.tasks.jobs.meanings import CapabilityName, ResolvedName
from node.tasks.jobs.store import JobStore, TaskEntry, TrackedJob
from protocols.ledger.operations.operation import OpenTasks
from protocols.ledger.requests import parse_request
from protocols.ledger.task_model import compute_task_id

_REWIND_PAGE_SIZE = 1_000


class Settling:
    """Keeps the jobs' records in step with the ledger. `busy_jobs` holds the jobs with open tasks,
    and `tasks` those tasks by id."""

    def __init__(self, node: NodeContext, store: JobStore) -> None:
        self._node = node
        self._store = store
        self._lock = trio.Lock()
        self.busy_jobs: set[TrackedJob] = set()
        self.tasks: dict[str, tuple[TrackedJob, TaskEntry]] = {}
        self._signed_operations: dict[bytes, SubmittedOperation] = {}

    def follow(self, job: TrackedJob, entry: TaskEntry) -> None:
        job.open[entry.number] = entry
        self.tasks[entry.shown.id] = (job, entry)
        self.busy_jobs.add(job)

    async def record(
        self,
        job: TrackedJob,
        place: Place,
        marks: Sequence[bytes],
        operation: SubmittedOperation,
        is_copy: bool = False,
        names: Sequence[CapabilityName] = (),
    ) -> None:
        """Add to a job the tasks of a signed operation, before the committee has executed it.

        For each task, `names` holds the name by which its capability was requested, and `marks` the
        digest by which a resumed job recognises its input. If there are marks, or the job has a
        budget, the record is written to disk before the operation is sent.
        """
        record = job.record
        request = operation.request
        node = self._node
        body = request.operation.body
        nonce = request.operation.nonce
        assert isinstance(body, OpenTasks)
        # After a restart the log is searched from this position on. The operation of a repeated
        # request may be in the log already.
        since = operation.position - 1 if operation.position else place.chain.get_position()
        record.undecided[request.digest] = once.Begun(place.id, since, request.data)
        self._signed_operations[request.digest] = operation
        record.paid += place.chain.state.parameters.operation_fee + body.pool
        for index, spec in enumerate(body.tasks):
            id_ = compute_task_id(node.network, place.id, node.key.public, nonce, index).hex()
            times = place.estimate_agreed_ms(), None, None
            task = JobTask(
                id_, spec.terms.items or 1, "open", 0, None, *times, *marks[index : index + 1]
            )
            record.numbered += 1
            record.tasks += 1
            cost_max = compute_task_cost_max(place, spec)
            entry = TaskEntry(record.numbered, task, place.id, request.digest, cost_max, is_copy)
            entry.capability = spec.capability
            if index < len(names):
                named = names[index]
                entry.named = named.key
                first = ResolvedName(named, spec.capability)
                if (meaning := record.meanings.setdefault(named.key, first)).group:
                    entry.capability = meaning.id
            self.follow(job, entry)
            self._store.put_task(record, entry.number, entry)
        if any(marks) or record.order.budget is not None:
            with suppress(Problem):  # send it anyway; the next request reports the failure
                await self._store.flush()

    async def record_once(
        self,
        job: TrackedJob,
        place: Place,
        marks: Sequence[bytes],
        operation: SubmittedOperation,
        names: Sequence[CapabilityName] = (),
    ) -> None:
        """Like `record`, for a request that is repeated after the node restarted. Does nothing if
        the operation was already recorded before the restart.
        """
        with suppress(Problem):  # its tasks are open, so the request must succeed
            if not await self._store.has_request(job.record.id, operation.request.digest):
                await self.record(job, place, marks, operation, names=names)

    async def settle(self, job: TrackedJob) -> None:
        """Update the job from the ledger, without waiting for any committee."""
        async with self._lock:
            for digest, pending in list(job.record.undecided.items()):
                await self._resolve_operation(job, digest, pending)
            for place in list(self._node.places.values()):
                running = place.chain.state.books.tasks
                ended = {
                    id_: entry
                    for entry in job.open.values()
                    if entry.committee == place.id and entry.request not in job.record.undecided
                    if (id_ := bytes.fromhex(entry.shown.id)) not in running
                }
                if ended and not (
                    place.seat.catch_up.is_behind() or may_lack_own_operations(place)
                ):
                    await place.flush()
                    path = self._node.home.ledger_path
                    outcomes = await trio.to_thread.run_sync(read_ended, path, place.id, [*ended])
                    for id_, entry in ended.items():
                        row, paid, awarded_ms = outcomes.get(id_, (None, entry.most, None))
                        self._record_end(job, entry, row, paid, awarded_ms)
            if not job.open:
                self.busy_jobs.discard(job)

    async def note_replaced(self, job: TrackedJob, row: TaskRow) -> None:
        """Stop counting the inputs of a task that has ended, since another task has them now."""
        await self.settle(job)
        record = job.record
        if row.state == "settled":
            record.done = max(0, record.done - row.items)
        elif row.state == "failed" and row.items == 1:
            record.failed = max(0, record.failed - 1)
            record.reason = record.reason if record.failed else ""
        self._store.put(record.id, record)

    async def rewind(self, job: TrackedJob, cut: HistoryCut) -> None:
        """After the ledger was rolled back to `cut`, drop the job's tasks that it no longer has,
        and reopen those whose end it no longer has.

        Other tasks will get the lost ones' ids, and a resumed job would take their results.
        """
        record = job.record
        async with self._lock:
            for digest, pending in record.undecided.items():
                if pending.committee == cut.place.id and pending.position >= cut.position:
                    record.undecided[digest] = replace(pending, position=cut.position - 1)
                    self._store.put(record.id, record)
            if not cut.is_exact:
                return
            lost_requests = set[bytes]()
            after = 0
            while True:
                page, _ = await self._store.read_tasks(record.id, after, _REWIND_PAGE_SIZE)
                if not page:
                    break
                after = page[-1].number
                for entry in page:
                    if entry.committee == cut.place.id and entry.request not in record.undecided:
                        if entry.request in lost_requests or await self._is_lost(entry.shown, cut):
                            lost_requests.add(entry.request)
                            self._rewind_task(job, entry, is_running=False)
                        elif bytes.fromhex(entry.shown.id) in cut.place.chain.state.books.tasks:
                            self._rewind_task(job, entry, is_running=True)

    async def _is_lost(self, task: JobTask, cut: HistoryCut) -> bool:
        place = cut.place
        id_ = bytes.fromhex(task.id)
        if id_ in place.chain.state.books.tasks or await self._node.ledger.get_task(place.id, id_):
            return False
        return await cut.is_log_whole() or id_ in cut.unused_task_ids

    def _rewind_task(self, job: TrackedJob, entry: TaskEntry, *, is_running: bool) -> None:
        record = job.record
        task = entry.shown
        record.paid -= task.paid
        if task.state == "settled":
            record.done -= task.items
        elif task.state == "failed" and task.items == 1 and not entry.is_copy:
            record.failed = max(0, record.failed - 1)
        entry.shown = replace(task, state="open", paid=0, ended_ms=None)
        self.follow(job, entry)
        if is_running:
            self._store.put_task(record, entry.number, entry)
        else:
            record.tasks -= 1
            self._untrack(job, entry, None)

    async def _resolve_operation(self, job: TrackedJob, digest: bytes, pending: once.Begun) -> None:
        if (place := self._node.places.get(pending.committee)) is None:
            return
        operation = self._signed_operations.get(digest)
        request = (
            operation.request if operation else parse_request(pending.statement, place.committee)[0]
        )
        is_seen_executed = bool(operation and operation.position)
        if not is_seen_executed:
            is_nonce_used = place.chain.get_next_nonce(request.signer) > request.operation.nonce
            if not is_nonce_used or place.seat.catch_up.is_behind():
                if operation is None:
                    place.account.resume(pending.statement)
                return
            try:
                operation = await once.recall(place, pending)
            except Problem:  # this node lacks the log: the state will show the tasks
                operation = SubmittedOperation(request)
        record = job.record
        body = request.operation.body
        del record.undecided[digest]
        self._signed_operations.pop(digest, None)
        self._store.put(record.id, record)
        if (operation is None or operation.rejected) and isinstance(body, OpenTasks):
            record.paid -= body.pool
            if operation is None:  # never executed, so it cost no fee
                record.paid -= place.chain.state.parameters.operation_fee
            for entry in [entry for entry in job.open.values() if entry.request == digest]:
                record.tasks -= 1
                self._untrack(job, entry, None)

    def _record_end(
        self,
        job: TrackedJob,
        entry: TaskEntry,
        row: TaskRow | None,
        paid: int,
        awarded_ms: int | None,
    ) -> None:
        """Record a task's end. Without a `row`, the node's ledger lacks that end, and the task
        counts as failed at its highest possible cost."""
        record = job.record
        state = row.state if row else "failed"
        record.paid += paid
        record.changed_ms = read_clock_ms()
        if state == "settled":
            record.done += entry.shown.items
        if state == "failed" and not entry.is_copy:
            # Only a task with one input counts as a failed input. The inputs of a failed task with
            # several are submitted again.
            if entry.shown.items == 1:
                record.failed += 1
            record.reason = row.reason if row else "this node's ledger lacks the end of a task"
        entry.shown = replace(
            entry.shown,
            state=state,
            paid=paid,
            seller=compute_peer_id(row.winner) if row and row.winner else None,
            awarded_ms=awarded_ms,
            ended_ms=row.ended_ms if row else None,
        )
        self._untrack(job, entry, entry)

    def _untrack(self, job: TrackedJob, entry: TaskEntry, to_store: TaskEntry | None) -> None:
        """Remove an open task; its stored entry becomes `to_store`, or is deleted for None."""
        del job.open[entry.number]
        # If an operation was never executed, a later one may have reused its nonce, and so its task
        # ids. The id may therefore belong to another entry by now.
        if self.tasks.get(entry.shown.id) == (job, entry):
            del self.tasks[entry.shown.id]
        self._store.put_task(job.record, entry.number, to_store)
