"""Runs all work on memory.sqlite3, the database of notes, in a thread and one job at a time, so
that it never delays consensus."""

import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Concatenate

import trio

from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.machine.disk_words import explain
from node.memory.tables import NoteTables
from node.problem import Problem


class NoteStore:
    """Async access to the database of notes. `last_failure` is its last failure, until a write
    succeeds again."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._limiter = trio.CapacityLimiter(1)
        self.tables: NoteTables | None = None
        self.last_failure: Problem | None = None
        self.news = trio.Event()
        """An event that is set, and replaced by a new one, after each job that wrote to the
        database.
        """

    async def open(self, key: PrivateKey, bytes_max: int) -> None:
        """Open the database. A failure is kept in `last_failure`: the node runs on without its
        notes."""
        try:
            self.tables = await trio.to_thread.run_sync(NoteTables, self._path, key, bytes_max)
        except Problem as problem:
            self.last_failure = problem
        except (OSError, sqlite3.Error, InvalidBytes) as error:
            self.last_failure = self._explain(error)

    def get_tables(self) -> NoteTables:
        """The open database. Raises Problem if the file could not be opened."""
        if self.tables is None:
            raise self.last_failure or self._explain(OSError("it is closed"))
        return self.tables

    async def run[**P, T](
        self,
        work: Callable[Concatenate[NoteTables, P], T],
        *arguments: P.args,
        **keywords: P.kwargs,
    ) -> T:
        """Run `work` in the store's thread, and return its result. Once begun, it is not cancelled.
        Raises Problem if the database fails."""
        tables = self.get_tables()
        has_written = False

        def call() -> T:
            nonlocal has_written
            before = tables.db.total_changes
            result = work(tables, *arguments, **keywords)
            has_written = tables.db.total_changes != before
            return result

        try:
            result = await trio.to_thread.run_sync(call, limiter=self._limiter)
        except sqlite3.DatabaseError as error:
            self.last_failure = self._explain(error)
            raise self.last_failure from error
        if has_written:
            self.last_failure = None
            self.news.set()
            self.news = trio.Event()
        return result

    def _explain(self, error: Exception) -> Problem:
        reason = str(error)
        remedy = ""
        if isinstance(error, OSError | sqlite3.Error):
            reason, remedy = explain(error, self._path)
        return Problem(
            "memory-failed",
            f"the file of notes cannot be used: {reason}",
            where=str(self._path),
            remedy=remedy or "restore a backup; or move the file away, and join its spaces again",
            status=503,
        )
