"""The vote log, votes.sqlite3: a member's durable record of its consensus votes.

It keeps a restarted member from voting twice. Every vote is synced to disk before it is sent
(`protocols/step.py`), so writing is kept fast: one connection, synchronous=FULL, many rows in a
transaction. On a slow disk a separate thread waits for the sync.

Votes belong to a view (one primary's term) within an epoch (the time between two changes of
membership). A stable checkpoint, which is a state that a quorum has signed, or a new epoch makes
older rows obsolete.
"""

import logging
import queue
import sqlite3
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

import trio

from identity.errors import EconodeError
from node.ledger import migrations
from node.logger.lines import about
from node.machine.disk_words import describe
from node.machine.sqlite_fitness import explain_journal, explain_old_library
from node.machine.sync_time import SyncTime
from node.machine.write_ahead import FLUSH_DRIVE, LIMIT_LOG
from protocols.step import Persist

logger = logging.getLogger("econode.votes")

SCHEMA_VERSION = migrations.VOTES.version
_IDENTITY_TABLE = "CREATE TABLE identity (network BLOB NOT NULL, account BLOB NOT NULL) STRICT"
_SELECT_NEWEST = "SELECT max(number) FROM rows GROUP BY committee, epoch, kind, seq"
_PRUNING_KINDS = frozenset({"stable", "epoch", "view"})
"""Kinds of rows whose insertion deletes older rows."""


class VoteLogError(EconodeError):
    """The vote log cannot be used; the message says why and what to do."""


def mark_restored(path: Path, copied_ms: int) -> None:
    """Record in a closed vote log that it was restored from a backup.

    The member may then have signed votes that the file lacks. `copied_ms` is when the node's data
    directory was last complete.
    """
    with closing(sqlite3.connect(path, isolation_level=None)) as votes:
        votes.execute("PRAGMA synchronous = FULL")
        votes.execute(FLUSH_DRIVE)
        votes.execute("BEGIN IMMEDIATE")
        votes.execute("DELETE FROM passed")
        row = (copied_ms, time.time_ns() // 1_000_000)
        votes.execute("INSERT INTO restored VALUES (?, ?)", row)
        votes.execute("COMMIT")


class VoteLog:
    """An open vote log. A dedicated thread runs its reads and writes in order."""

    def __init__(self, path: Path, network: bytes, account: bytes) -> None:
        """Open or create the vote log.

        Raises VoteLogError if the file is damaged, or belongs to another network or key: with such
        a file this member could vote twice.
        """
        if (problem := explain_old_library()) is not None:
            raise VoteLogError(f"{path}: {problem}")
        self._path = path
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._pending_job_count = 0
        self._sync_time = SyncTime()
        try:
            copy = migrations.migrate(path, migrations.VOTES)
            if copy is not None:
                logger.warning(
                    "the database of this node's votes was upgraded to schema %d, and the old one"
                    " was copied to %s; never put the copy back once this node has voted again",
                    SCHEMA_VERSION,
                    copy,
                    extra=about("votes_migrated", schema=SCHEMA_VERSION),
                )
            self._db = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
            try:
                self._prepare(network, account)
            except BaseException:  # no caller has the connection to close it
                self._db.close()
                raise
        except (sqlite3.Error, OSError) as error:
            raise VoteLogError(
                f"{path}: {error}. The vote log is damaged or the disk is full; without it this "
                "member could vote twice, so it does not start. Make room, or restore a backup "
                "into a new home."
            ) from error
        self._thread = threading.Thread(target=self._run_jobs, name="vote-log", daemon=True)
        self._thread.start()

    async def read_rows(self, committee: bytes) -> list[Persist]:
        """Read a committee's rows. Raises VoteLogError. Cancelling waits for the read to finish."""
        rows: list[Persist] = []
        await self._run_in_thread(lambda: rows.extend(self._read(committee)))
        return rows

    async def append(self, rows: Sequence[Persist]) -> None:
        """Write the rows, and return once they are synced to disk.

        Cancelling waits for the sync, so that it is always known whether a vote is durable. Raises
        VoteLogError if the rows could not be written.
        """
        if self.is_quick():
            self.append_now(rows)
        else:
            await self._run_in_thread(lambda: self._write(rows))

    def is_quick(self) -> bool:
        """Whether syncs are fast enough to run in the caller's thread, and none is queued."""
        return not self._pending_job_count and self._sync_time.is_quick()

    def append_now(self, rows: Sequence[Persist]) -> None:
        """Like `append`, but blocks the caller's thread. Use it only if `is_quick` is true."""
        try:
            self._write(rows)
        except sqlite3.Error as error:
            raise self._wrap_error(error) from error

    async def _run_in_thread(self, work: Callable[[], None]) -> None:
        """Run `work` in the log's thread, after all earlier jobs."""
        token = trio.lowlevel.current_trio_token()
        task = trio.lowlevel.current_task()
        failure: list[sqlite3.Error] = []

        def job() -> None:
            try:
                work()
            except sqlite3.Error as error:
                failure.append(error)
            token.run_sync_soon(trio.lowlevel.reschedule, task)

        self._pending_job_count += 1
        self._jobs.put(job)
        await trio.lowlevel.wait_task_rescheduled(lambda _: trio.lowlevel.Abort.FAILED)
        self._pending_job_count -= 1
        if failure:
            raise self._wrap_error(failure[0]) from failure[0]

    def _wrap_error(self, error: sqlite3.Error) -> VoteLogError:
        return VoteLogError(f"{self._path}: nothing was sent: {describe(error, self._path)}")

    def close(self) -> None:
        """End the thread and close the file; waits for the write under way."""
        self._jobs.put(None)
        self._thread.join()
        self._db.close()

    def _prepare(self, network: bytes, account: bytes) -> None:
        (mode,) = self._db.execute("PRAGMA journal_mode=WAL").fetchone()
        if (problem := explain_journal(mode)) is not None:
            raise VoteLogError(f"{self._path}: {problem}")
        self._db.execute("PRAGMA synchronous=FULL")
        self._db.execute(FLUSH_DRIVE)
        self._db.execute(LIMIT_LOG)
        (version,) = self._db.execute("PRAGMA user_version").fetchone()
        if version == 0:
            self._db.execute("BEGIN IMMEDIATE")
            self._db.execute(_IDENTITY_TABLE)
            self._db.execute(migrations.VOTES_ROWS)
            for table in migrations.VOTES_RESTORED:
                self._db.execute(table)
            self._db.execute("INSERT INTO identity VALUES (?, ?)", (network, account))
            self._db.execute(f"PRAGMA user_version={SCHEMA_VERSION}")
            self._db.execute("COMMIT")
        elif version != SCHEMA_VERSION:
            raise VoteLogError(
                f"{self._path} was written by a newer version (schema {version}, this one knows "
                f"{SCHEMA_VERSION}): upgrade Econode"
            )
        identity = self._db.execute("SELECT network, account FROM identity").fetchone()
        if identity != (network, account):
            raise VoteLogError(
                f"{self._path} belongs to another network or key: use the home it came from"
            )

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()

    def _read(self, committee: bytes) -> list[Persist]:
        cursor = self._db.execute(
            "SELECT kind, view, seq, data, epoch FROM rows "
            f"WHERE committee = ? AND number IN ({_SELECT_NEWEST}) ORDER BY epoch, seq, kind",
            (committee,),
        )
        rows = [Persist(committee, *row) for row in cursor]
        restored_query = (
            "SELECT 1 FROM restored WHERE NOT EXISTS (SELECT 1 FROM passed WHERE committee = ?)"
        )
        if self._db.execute(restored_query, (committee,)).fetchone() is not None:
            rows.append(Persist(committee, "restored", 0, 0, b"", 0))
        return rows

    def _write(self, rows: Sequence[Persist]) -> None:
        if len(rows) == 1 and rows[0].kind not in _PRUNING_KINDS:  # one statement
            began_s = time.perf_counter()
            self._write_row(rows[0])
            self._sync_time.note(began_s)
            return
        self._db.execute("BEGIN IMMEDIATE")
        try:
            for row in rows:
                self._write_row(row)
        except sqlite3.Error:
            self._db.execute("ROLLBACK")
            raise
        began_s = time.perf_counter()
        self._db.execute("COMMIT")
        self._sync_time.note(began_s)

    def _write_row(self, row: Persist) -> None:
        if row.kind == "passed":
            self._db.execute("INSERT OR IGNORE INTO passed VALUES (?)", (row.committee,))
            return
        self._db.execute(
            "INSERT INTO rows VALUES (NULL, ?, ?, ?, ?, ?, ?)",
            (row.committee, row.epoch, row.kind, row.seq, row.view, row.data),
        )
        if row.kind == "stable":
            self._db.execute(
                "DELETE FROM rows WHERE committee = ? AND epoch = ? AND seq <= ? "
                "AND kind NOT IN ('view', 'epoch') AND NOT (kind = 'stable' AND seq = ?)",
                (row.committee, row.epoch, row.seq, row.seq),
            )
        elif row.kind == "view":  # prune: views may change without any checkpoint
            self._db.execute(f"DELETE FROM rows WHERE number NOT IN ({_SELECT_NEWEST})")
        elif row.kind == "epoch":
            self._db.execute(
                "DELETE FROM rows WHERE committee = ? AND epoch < ?", (row.committee, row.epoch)
            )
