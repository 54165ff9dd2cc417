"""The event-sourced ledger: ledger.sqlite3, written by one task with group commit.

Each batch that a committee ordered is appended with its log entry and its facts (ledger events),
whose rows ("records") form a hash chain per committee. Projections, the derived tables of tasks,
auctions and balances, change in the same transaction. The ledger may lag behind consensus: after a
crash the node appends again what `get_last` says is missing.

A whole transaction is one call in aiosqlite's thread, since a cancellation between BEGIN and COMMIT
would leave the write lock held. Closing is shielded, since an open connection keeps its thread, and
with it the process, alive.
"""

import logging
import sqlite3
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import aiosqlite
import trio

from crdt import log
from node.ledger.bid_notes import BidNote
from node.ledger.bid_notes import encode as encode_bid
from node.ledger.opening import check_network as check_network
from node.ledger.opening import check_version as check_version
from node.ledger.opening import (
    connect,
    migrate,
    prepare,
    prepare_reader,
    write_rows,
)
from node.ledger.projections import project_auctions, project_tasks
from node.ledger.reader import SELECT_LIGHT, LedgerReader, RunAsyncio
from node.ledger.rebuild import CUT_BACK, read_stale, rebuild
from node.ledger.report_notes import REPORT, ReportNote
from node.ledger.report_notes import encode as encode_report
from node.ledger.rows import (
    CHAIN_START,
    CommitteeTip,
    ExecutedBatch,
    FactProof,
    FactRow,
    LedgerError,
    LedgerFull,
    Rows,
    build_log_entry_row,
)
from node.ledger.states import Statements, build_begin, build_coming, build_snapshot
from node.ledger.thread import _open_asyncio, run_in_thread
from node.ledger.troubles import Troubles
from node.logger.lines import about
from node.machine.disk_words import describe
from protocols.ledger.chain import Chain
from protocols.step import ChunkFetched, StateSnapshot, TransferBegun, Transferred

__all__ = ["ExecutedBatch", "FactProof", "FactRow", "Ledger", "LedgerError", "LedgerFull"]

logger = logging.getLogger("econode.ledger")

QUEUE_COUNT_MAX = 20_000
QUEUE_BYTES_MAX = 128 * 1024 * 1024
GROUP_COUNT_MAX = 2_000
GROUP_BYTES_MAX = 16 * 1024 * 1024
GROUP_WAIT_SECONDS = 0.25
"""How long a write waits to share a disk sync with later writes. The wait ends early if a caller is
waiting for the write.
"""
GROUP_SECONDS_MAX = 1.0
"""Each further batch restarts that wait, up to this total."""

PROJECTIONS = "the ledger's lists of tasks, auctions, balances and accounts"
"""The name of the projections in alarms and log messages."""
FUNDINGS_KEPT_MAX = 1_000
"""The number of ended fundings (cross-committee payments for tasks) that are kept."""
_DELETE_OLD_FUNDINGS = (
    "DELETE FROM fundings WHERE NOT is_open AND rowid NOT IN "
    "(SELECT rowid FROM fundings WHERE NOT is_open ORDER BY rowid DESC LIMIT ?)"
)
GRAPHS_KEPT_MAX = 200
"""The number of ended task graphs that are kept."""
_DELETE_OLD_GRAPHS = _DELETE_OLD_FUNDINGS.replace("fundings", "graphs")
BIDS_KEPT_MAX = 1_000
"""The number of closed bids without a win that are kept."""
_DELETE_OLD_BIDS = (
    "DELETE FROM bids WHERE NOT is_open AND won = 0 AND rowid NOT IN "
    "(SELECT rowid FROM bids WHERE NOT is_open AND won = 0 ORDER BY rowid DESC LIMIT ?)"
)


@dataclass(frozen=True, slots=True)
class _WriteJob:
    """One queued write. `is_alone`: it needs its own transaction, after all earlier writes."""

    size: int
    build: Callable[[Rows], None]
    is_alone: bool = False


@dataclass(slots=True)
class _WriteQueue:
    """Jobs in order. `accepted` and `durable` count jobs since the ledger was opened."""

    jobs: deque[_WriteJob] = field(default_factory=deque)
    size: int = 0
    accepted: int = 0
    durable: int = 0

    def has_room(self, size: int) -> bool:
        if not self.jobs:
            return True
        return len(self.jobs) < QUEUE_COUNT_MAX and self.size + size <= QUEUE_BYTES_MAX

    def put(self, write: _WriteJob) -> None:
        self.jobs.append(write)
        self.size += write.size
        self.accepted += 1

    def pop_group(self) -> list[_WriteJob]:
        group: list[_WriteJob] = []
        size = 0
        while self.jobs and len(group) < GROUP_COUNT_MAX and size < GROUP_BYTES_MAX:
            if group and (group[-1].is_alone or self.jobs[0].is_alone):
                break
            group.append(self.jobs.popleft())
            size += group[-1].size
        self.size -= size
        return group


def _add_graph(rows: Rows, id_: bytes, job: bytes, is_open: bool, data: bytes) -> None:
    rows.add("graphs", (id_, int(is_open), job, data))
    if not is_open:
        rows.statements.append((_DELETE_OLD_GRAPHS, [(GRAPHS_KEPT_MAX,)]))


class Ledger(LedgerReader):
    """One node's ledger; create it with `open`.

    A read first waits until the batches appended before it are on disk. After a failed write (a
    full disk, a damaged file) the ledger accepts nothing more: every waiting and later call raises
    LedgerError, and so does the block of `open`.
    """

    def __init__(
        self,
        writer: aiosqlite.Connection,
        reader: aiosqlite.Connection,
        network: bytes,
        run_asyncio: RunAsyncio,
        retention_ms: int,
    ) -> None:
        super().__init__(reader, run_asyncio)
        self.network = network
        self.troubles = Troubles()
        """The node's registry of failed components, including the ledger's own projections."""
        self._retention_ms = retention_ms
        self._writer = writer
        self._queue = _WriteQueue()
        self._queued_graphs: set[bytes] = set()
        self._tips: dict[bytes, CommitteeTip] = {}
        self._queued_tips: dict[bytes, tuple[int, bytes]] = {}
        self._read_barrier = 0
        """The value of `_queue.accepted` when the newest batch was queued. Reads wait until that
        many jobs are durable.
        """
        self._has_work = trio.Event()
        self._write_now = trio.Event()
        self._group_wait = trio.CancelScope()
        self._group_deadline_max = 0.0
        self._progress = trio.Event()
        self._closing = False
        self._failure: LedgerError | None = None

    @staticmethod
    @asynccontextmanager
    async def open(
        path: Path | str, network: bytes, *, retention_ms: int = 0
    ) -> AsyncIterator[Ledger]:
        """Open or create the ledger of `network` at `path`, under trio.

        With `retention_ms` it also keeps older snapshots, up to which `node/ledger/audit/prune.py`
        can prune.

        Leaving the block writes what is queued and closes, also when cancelled. Raises
        LedgerError for a file that is no ledger, is of another network or a newer version.
        """
        await trio.to_thread.run_sync(migrate, Path(path))
        async with AsyncExitStack() as stack:
            run_asyncio = stack.enter_context(_open_asyncio())
            try:
                writer = await connect(path, run_asyncio)
                stack.push_async_callback(_close, writer, run_asyncio)
                await run_asyncio(prepare, writer, str(path), network)
                reader = await connect(path, run_asyncio)
                stack.push_async_callback(_close, reader, run_asyncio)
                await run_asyncio(prepare_reader, reader)
            except sqlite3.Error as error:
                raise LedgerError(f"{path}: {describe(error, Path(path))}") from error
            ledger = Ledger(writer, reader, network, run_asyncio, retention_ms)
            ledger.path = Path(path)
            ledger.is_light = bool(await ledger._fetch(SELECT_LIGHT))
            await ledger._load_tips()
            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(ledger._run)
                    try:
                        yield ledger
                    finally:
                        ledger._closing = True
                        ledger._has_work.set()
                        ledger._write_now.set()
            except BaseExceptionGroup as group:  # unwrap a single cause
                if len(set(map(id, group.exceptions))) == 1:
                    raise group.exceptions[0]  # noqa: B904
                raise

    def append(self, batch: ExecutedBatch) -> None:
        """Queue the batch that follows the committee's last one.

        Raises LedgerFull, or LedgerError when it does not follow or the ledger has failed.
        Durable once `flush` returns.
        """
        batch.check()
        header = batch.entry.header
        position, head = self._queued_tips.get(batch.committee, (-1, log.GENESIS_PREVIOUS))
        if header.position != position + 1 or header.previous != head:
            raise LedgerError(
                f"the ledger cannot append log entry {header.position}: it does not follow the"
                f" last stored one, {position}"
            )
        self._put(batch.count_bytes(), lambda rows: self._build_batch(rows, batch))
        self._queued_tips[batch.committee] = (header.position, header.hash())
        self._read_barrier = self._queue.accepted
        deadline = trio.current_time() + GROUP_WAIT_SECONDS
        self._group_wait.deadline = min(deadline, self._group_deadline_max)

    async def append_wait(self, batch: ExecutedBatch) -> None:
        """`append`, after waiting for room in the queue."""
        await self.wait_room(batch.count_bytes())
        self.append(batch)

    def append_rows(self, size: int, build: Callable[[Rows], None], *, is_alone: bool) -> None:
        """Queue the rows of a light node's update; reads wait for them as they do for a batch.

        The caller must have awaited `wait_room`. With `is_alone` the rows get their own
        transaction.
        """
        self._put(size, build, is_alone=is_alone, bypass_limit=True)
        self._read_barrier = self._queue.accepted

    def has_room(self, size: int) -> bool:
        return self._queue.has_room(size)

    async def wait_room(self, size: int) -> None:
        """Wait until the queue has room for about `size` bytes. Raises LedgerError."""
        await self._wait_until(lambda: self._queue.has_room(size))

    def put_certificate(self, committee: bytes, position: int, certificate: bytes) -> None:
        """Queue the certificate of a log entry. A certificate that is already stored is kept."""
        row = (committee, position, certificate)
        self._put(len(certificate), lambda rows: rows.add("certificates", row))

    async def keep_state(self, event: StateSnapshot | TransferBegun | ChunkFetched) -> None:
        """Queue a snapshot, or a step of a snapshot's download, once the queue has room."""
        match event:
            case StateSnapshot():
                await self._enqueue_transaction(
                    len(event.state), partial(build_snapshot, event, self._retention_ms)
                )
            case TransferBegun():
                await self._enqueue_transaction(
                    len(event.certificate), partial(build_coming, event)
                )
            case ChunkFetched():
                row = (event.committee, event.position, event.chunk, event.data)
                await self._wait_until(lambda: self._queue.has_room(len(event.data)))
                self._put(len(event.data), lambda rows: rows.add("chunks", row))

    async def begin(self, state: Transferred) -> None:
        """Continue a committee's log from a downloaded snapshot whose chunks are all stored.

        The entries between the last stored batch and the snapshot remain a gap.
        """
        position, _ = self._queued_tips.get(state.committee, (-1, b""))
        if state.position <= position:
            raise LedgerError(
                f"the ledger cannot continue from a snapshot at log position {state.position}: it"
                f" already has entries up to {position}"
            )

        def build() -> Statements:
            tip = CommitteeTip(
                state.position,
                state.head,
                state.digest,
                project_tasks(state.tasks),
                project_auctions(state.auctions),
            )
            self._tips[state.committee] = tip
            return build_begin(state)

        await self._enqueue_transaction(len(state.leaves), build)
        self._queued_tips[state.committee] = (state.position, state.head)

    def append_log_entry(self, entry: log.Entry, proof: bytes) -> None:
        """Queue an entry of a peer's log that `crdt.replica` accepted, with its proof."""
        row = build_log_entry_row(entry, proof)
        self._put(len(row[2]) + len(proof), lambda rows: rows.add("log_entries", row))

    def put_fork(self, author: bytes, position: int, proof: bytes) -> None:
        """Queue the proof that `author` forked its log at `position`."""
        self._put(len(proof), lambda rows: rows.add("forks", (author, position, proof)))

    def put_evidence(self, offence: bytes, data: bytes, seen_ms: int) -> None:
        """Queue verified evidence of an offence. Earlier evidence of the same offence is kept."""
        self._put(len(data), lambda rows: rows.add("evidence", (offence, data, seen_ms)))

    def put_funding(self, id_: bytes, is_open: bool, data: bytes) -> None:
        """Queue the new state of a funding, a payment for tasks in another committee.

        It bypasses the queue's bound: few fundings are open, and each waits for its previous write.
        """
        row = (id_, int(is_open), data)

        def build(rows: Rows) -> None:
            rows.add("fundings", row)
            rows.statements.append((_DELETE_OLD_FUNDINGS, [(FUNDINGS_KEPT_MAX,)]))

        self._put(len(data), build, bypass_limit=True)

    def put_graph(self, id_: bytes, is_open: bool, job: bytes, data: bytes) -> None:
        """Queue the new state of a task graph.

        `job`, the graph's definition, is stored only by the first call; later calls may pass b"".
        """
        self._put(len(job) + len(data), lambda rows: _add_graph(rows, id_, job, is_open, data))

    def put_graph_later(self, id_: bytes, read: Callable[[], tuple[bool, bytes]]) -> None:
        """`put_graph` for a stored graph, whose state is read only when it is written.

        The writer calls `read` for whether the graph is open, and for its state. So any number of
        changes share one write, and one slot in the queue.
        """
        if id_ in self._queued_graphs and self._failure is None:
            return

        def build(rows: Rows) -> None:
            self._queued_graphs.remove(id_)
            _add_graph(rows, id_, b"", *read())

        self._put(0, build, bypass_limit=True)
        self._queued_graphs.add(id_)

    async def read_graphs(self, chosen: str, *parameters: Any) -> list[tuple[int, bytes, bytes]]:
        """The rowid, job and state of the task graphs that the SQL clauses `chosen` select."""
        rows = await self._fetch(f"SELECT rowid, job, data FROM graphs {chosen}", *parameters)
        return [(row[0], row[1], row[2]) for row in rows]

    def put_bid(self, id_: bytes, note: BidNote) -> None:
        """Queue the stored copy of this node's bid in a general auction (`bid_notes.py`)."""
        self._put_note(id_, note.is_open, note.want, note.won, encode_bid(note))

    def put_report(self, id_: bytes, note: ReportNote) -> None:
        """Queue the stored copy of this node's report on a market variable (`report_notes.py`)."""
        self._put_note(id_, note.is_open, REPORT, 0, encode_report(note))

    def _put_note(self, id_: bytes, is_open: bool, want: str, won: int, data: bytes) -> None:
        def build(rows: Rows) -> None:
            rows.add("bids", (id_, int(is_open), want, won, data))
            if not is_open:
                rows.statements.append((_DELETE_OLD_BIDS, [(BIDS_KEPT_MAX,)]))

        self._put(len(data), build)

    async def change_small(self, statements: Statements) -> None:
        """Queue statements that change a few rows. Unlike those of `change`, they share a
        transaction and a disk sync with other writes.
        """
        await self.wait_room(0)
        self._put(0, lambda rows: rows.statements.extend(statements))

    async def change(self, statements: Statements) -> None:
        """Queue statements as a transaction of their own. They must not touch appended rows."""
        await self._enqueue_transaction(0, lambda: statements)

    async def flush(self) -> None:
        """Return once all that was queued before the call is durable. Raises LedgerError."""
        target = self._queue.accepted
        await self._wait_until(lambda: self._queue.durable >= target)

    async def _fetch(self, sql: str, *parameters: Any) -> list[Any]:
        """Run a query once the queued batches are written, so that reads match the live state."""
        target = self._read_barrier
        if self._queue.durable < target and self._failure is None:
            await self._wait_until(lambda: self._queue.durable >= target)
        return await super()._fetch(sql, *parameters)

    async def _enqueue_transaction(self, size: int, build: Callable[[], Statements]) -> None:
        await self._wait_until(lambda: self._queue.has_room(size))
        self._put(size, lambda rows: rows.statements.extend(build()), is_alone=True)

    def _put(
        self,
        size: int,
        build: Callable[[Rows], None],
        *,
        is_alone: bool = False,
        bypass_limit: bool = False,
    ) -> None:
        """Queue a job. With `bypass_limit` it is accepted even if the queue is full; the caller
        must limit such jobs itself.
        """
        if self._failure is not None:
            raise self._failure
        if self._closing:
            raise LedgerError("the ledger is closed")
        if not bypass_limit and not self._queue.has_room(size):
            raise LedgerFull(
                f"the ledger's write queue is full: {len(self._queue.jobs)} writes wait for the"
                " disk"
            )
        self._queue.put(_WriteJob(size, build, is_alone))
        self._has_work.set()

    async def _wait_until(self, is_done: Callable[[], bool]) -> None:
        if is_done():
            await trio.lowlevel.checkpoint()
        while not is_done():
            if self._failure is not None:
                raise self._failure
            self._write_now.set()
            await self._progress.wait()

    def _build_batch(self, rows: Rows, batch: ExecutedBatch) -> None:
        tip = self._tips.get(batch.committee)
        if tip is None:
            tip = CommitteeTip(-1, log.GENESIS_PREVIOUS, CHAIN_START)
            self._tips[batch.committee] = tip
        rows.add_batch(batch, tip)

    async def _run(self) -> None:
        """The one writer. Shielded: it ends when the ledger closes, with nothing left queued."""
        with trio.CancelScope(shield=True):
            while self._queue.jobs or not self._closing:
                if not self._queue.jobs:
                    await self._has_work.wait()
                    self._has_work = trio.Event()
                    continue
                now = trio.current_time()
                self._group_deadline_max = now + GROUP_SECONDS_MAX
                with trio.CancelScope(deadline=now + GROUP_WAIT_SECONDS) as self._group_wait:
                    await self._write_now.wait()
                self._write_now = trio.Event()
                await self._write_group()

    async def _write_group(self) -> None:
        group = self._queue.pop_group()
        rows = Rows()
        try:
            for write in group:
                write.build(rows)
            await run_in_thread(self._writer, write_rows, rows)
            self._mark_stale(rows.stale)
        except sqlite3.Error as error:
            reason = describe(error, self.path)
            raise self._fail(f"the ledger cannot be written: {reason}") from None
        except BaseException as error:  # every failure must reach the waiting callers
            raise self._fail(f"the ledger's writer failed: {error!r}") from error
        self._queue.durable += len(group)
        self._wake_waiters()

    async def mend_projections(self, make_chain: Callable[[], Chain]) -> None:
        """Rebuild a committee's projections from its log, if they are marked as stale.

        `make_chain` returns the committee's state machine at the genesis. If the rebuild fails, the
        projections stay stale, an alarm is raised, and the node continues.
        """
        committee = make_chain().get_committee().id
        tip = self._tips.get(committee)
        if tip is None or not tip.is_stale:
            return
        await self.flush()
        try:
            tip.tasks, tip.auctions = await run_in_thread(self._writer, rebuild, make_chain)
        except Exception as error:  # the bug that made them stale may still be there
            self.troubles.note("the rebuilding of projections", committee, tip.position, error)
            return
        tip.is_stale = False
        self.troubles.forget(PROJECTIONS, committee)
        logger.warning(
            "the lists of tasks, auctions and balances of committee %s were rebuilt from its log",
            committee.hex()[:8],
            extra=about("projections_built", position=tip.position),
        )

    def _mark_stale(self, stale: Mapping[bytes, tuple[int, str]]) -> None:
        """Report projections that failed, and stop writing them."""
        for committee, (position, reason) in stale.items():
            if reason != CUT_BACK:
                self.troubles.note(PROJECTIONS, committee, position, reason)
            if committee in self._tips:
                self._tips[committee].is_stale = True

    def _fail(self, reason: str) -> LedgerError:
        self._failure = LedgerError(reason)
        self._queue.jobs.clear()
        self._wake_waiters()
        return self._failure

    def _wake_waiters(self) -> None:
        self._progress.set()
        self._progress = trio.Event()

    async def _load_tips(self) -> None:
        for committee in await self.read_committees():
            last = await self.get_last(committee)
            if last is None:
                continue
            position, head = last
            tasks = project_tasks(await self.read_tasks_open(committee))
            auctions = project_auctions(await self.read_auctions_open(committee))
            record_hash = await self.read_record_hash(committee)
            self._tips[committee] = CommitteeTip(position, head, record_hash, tasks, auctions)
            self._queued_tips[committee] = (position, head)
        stale = await run_in_thread(self._writer, read_stale)
        self._mark_stale(stale)


async def _close(connection: aiosqlite.Connection, run_asyncio: RunAsyncio) -> None:
    with trio.CancelScope(shield=True):
        await run_asyncio(connection.close)
