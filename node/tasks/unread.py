"""Keeps the paid results of this node's tasks until somebody reads them.

Their holders delete them after some weeks or for room, and the ledger forgets their tasks even
sooner. Most are read at once, and are never copied here.
"""

import hashlib
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

import trio

from crdt.facts import TaskOpened
from crdt.tasks import TaskRow
from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.network.replication.blob_store import BlobAbsent, StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.place import NodeContext, Place
from node.problem import Problem
from node.tasks.jobs.service import RETENTION_MS, Jobs
from node.tasks.unread_store import FILE, TaskKey, UnreadStore
from protocols.step import BatchToStore, Certified, Transferred

UNREAD_BYTES_MAX = 8 << 30
RESULT_SECONDS_MAX = 60.0
_RESERVE_BYTES = 2 << 30
_TICK_SECONDS = 5.0
_GRACE_SECONDS = 30.0
"""The time in which a waiting program reads an ended task's result."""
_RETRY_SECONDS = 600.0
_READ_KEPT_MS = 7 * 86_400_000
"""A result stays for so long after it was read, since its reader may have failed to save it."""


async def fetch_output(node: NodeContext, row: TaskRow) -> bytes:
    """A task's output as it is stored, from this node or from its holders. Raises Problem."""
    assert row.output is not None
    keys = [row.holders[i : i + 32] for i in range(0, len(row.holders), 32)]
    holders = [key for key in keys if key != node.key.public]
    reason = "none delivered it in time"
    with trio.move_on_after(RESULT_SECONDS_MAX):
        try:
            return await node.blobs.fetch_with_untrusted_size(row.output, row.output_bytes, holders)
        except (BlobUnavailable, BlobAbsent, StoreFull) as error:
            reason = str(error)
    holder_names = ", ".join(map(compute_peer_id, holders)) or "nobody: this node held it"
    raise Problem(
        "result-unavailable",
        f"the task's result cannot be fetched: {reason}. Asked: {holder_names}",
        remedy="see `econode peers`: are they connected?",
        status=503,
    )


class UnreadResults:
    """This node's unread tasks in all committees."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._store = UnreadStore(node.home.path / FILE)
        self._jobs: dict[TaskKey, bytes] = {}
        """The id of each unread task's job; empty if it has none."""
        self._due_at: dict[TaskKey, float | None] = {}
        """When to collect each result that is not here yet; None until its task has ended."""
        self._collected_by_job = Counter[bytes]()
        self._changes: dict[TaskKey, bytes | None] = {}
        self._failures: dict[TaskKey, Problem] = {}
        self._store_failure: Problem | None = None
        node.services[Jobs].keepers.append(lambda job: self._collected_by_job[job.record.id] > 0)

    async def load(self) -> None:
        try:
            for key, job, is_here in await self._store.list_unread():
                self._jobs[key] = job
                if is_here:
                    self._collected_by_job[job] += 1
                else:
                    self._due_at[key] = None
        except Problem as problem:
            self._store_failure = problem

    def list_warnings(self) -> Iterator[str]:
        if problem := self._store_failure:
            yield f"{problem.detail} ({problem.where}); {problem.remedy}"
        for (_, task), problem in islice(self._failures.items(), 1):
            yield (
                f"this node could not keep {format_count(len(self._failures), 'unread result')},"
                f" which may soon be deleted: {problem.detail}; {problem.remedy}."
                f" The first: econode task result {task.hex()[:16]}"
            )

    # --- what is unread ---------------------------------------------------------------------------

    def note_opened(self, committee: bytes, task: bytes) -> None:
        job, _ = self._node.services[Jobs].settling.tasks.get(task.hex(), (None, None))
        # The node itself uses the results of a graph's steps, so most are never asked for.
        if job is None or job.record.order.kind != "graph":
            key = committee, task
            self.note_read(committee, task)  # after a split of the ledger, ids are used again
            self._jobs[key] = self._changes[key] = job.record.id if job else b""
            self._due_at[key] = None

    def is_listed(self, committee: bytes, task: bytes) -> bool:
        return (committee, task) in self._jobs

    def note_read(self, committee: bytes, task: bytes) -> None:
        key = committee, task
        if (job := self._jobs.pop(key, None)) is not None:
            if key not in self._due_at:
                self._collected_by_job[job] -= 1
            self._due_at.pop(key, None)
            self._failures.pop(key, None)
            self._changes[key] = None

    # --- reading ----------------------------------------------------------------------------------

    async def find_rows(self, committee: bytes, prefix: str) -> list[TaskRow]:
        """The collected tasks whose ids begin with `prefix`. Raises Problem."""
        return await self._store.find_rows(committee, prefix)

    async def read(self, committee: bytes, row: TaskRow) -> bytes:
        """A task's output as it is stored. Raises Problem."""
        assert row.output is not None
        key = committee, row.task
        if key not in self._due_at and not self._node.blobs.store.store.has(row.output):
            with suppress(Problem):  # a warning reports it, and the holders may have the result
                data = await self._store.read(key)
                if data is not None and hashlib.sha256(data).digest() == row.output:
                    return data
        return await fetch_output(self._node, row)

    # --- collecting -------------------------------------------------------------------------------

    async def run(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._collect_due)
                while True:
                    await await_beat(_TICK_SECONDS)
                    await self._flush()
        finally:
            with trio.CancelScope(shield=True):
                await self._flush()
                await self._store.close()

    async def _flush(self) -> None:
        changes, self._changes = self._changes, {}
        try:
            if changes:
                with trio.CancelScope(shield=True):
                    await self._store.write(changes, read_clock_ms())
                self._store_failure = None
        except Problem as problem:
            self._changes = changes | self._changes
            self._store_failure = problem

    async def _collect_due(self) -> None:
        tidy_at = 0.0
        while True:
            await await_beat(_TICK_SECONDS)
            for key in self._list_due():
                try:
                    await self._collect(key)
                except Problem as problem:
                    if key in self._due_at:
                        self._due_at[key] = trio.current_time() + _RETRY_SECONDS
                        self._failures[key] = problem
            if trio.current_time() >= tidy_at:
                tidy_at = trio.current_time() + _RETRY_SECONDS
                with suppress(Problem):  # the next write reports it
                    await self._store.drop_read(read_clock_ms() - _READ_KEPT_MS)

    def _list_due(self) -> list[TaskKey]:
        now = trio.current_time()
        for key, at in self._due_at.items():
            place = self._node.places.get(key[0])
            if at is None and place and key[1] not in place.chain.state.books.tasks:
                self._due_at[key] = now + _GRACE_SECONDS
        due = (key for key, at in self._due_at.items() if at is not None and at <= now)
        return [key for key in due if key not in self._changes]  # that would overwrite the result

    async def _collect(self, key: TaskKey) -> None:
        """Raises Problem."""
        row = await self._node.ledger.get_task(*key)
        if key not in self._due_at:  # it has been read meanwhile
            return
        if row is not None and row.ended_ms is None:  # a restored ledger is still catching up
            self._due_at[key] = None
            return
        if row is None or row.state != "settled" or row.output is None:
            self.note_read(*key)
            return
        if key in self._failures and (row.ended_ms or 0) < read_clock_ms() - RETENTION_MS:
            self.note_read(*key)  # its holders have deleted it by now, so no warning helps
            return
        await self._require_room(row.output_bytes)
        data = await fetch_output(self._node, row)
        if key not in self._due_at:
            return
        await self._store.put(key, self._jobs[key], row, data)
        if key in self._due_at:
            del self._due_at[key]
            self._failures.pop(key, None)
            self._collected_by_job[self._jobs[key]] += 1

    async def _require_room(self, size: int) -> None:
        free_bytes = shutil.disk_usage(self._node.home.path).free - _RESERVE_BYTES
        if size > min(free_bytes, UNREAD_BYTES_MAX - await self._store.count_bytes()):
            limits = f"{UNREAD_BYTES_MAX >> 30} GiB, and leaves {_RESERVE_BYTES >> 30} GiB"
            detail = f"it keeps at most {limits} of its disk free"
            raise Problem("system", detail, remedy="save them now")


class OpenedTasks:
    """Listens to one committee, and reports this node's new tasks to `UnreadResults`."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._unread = place.services[UnreadResults]

    async def run(self) -> None:
        self._note_open_tasks()

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(TaskOpened):
            if fact.requester == self._place.node.key.public:
                self._unread.note_opened(self._place.id, fact.task)

    def on_transferred(self, transferred: Transferred) -> None:
        self._note_open_tasks()

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: a task counts from its execution."""

    def _note_open_tasks(self) -> None:
        place = self._place
        for task in place.chain.state.tasks():
            is_own = task.requester == place.node.key.public
            if is_own and not self._unread.is_listed(place.id, task.task):
                self._unread.note_opened(place.id, task.task)
