"""Opens small SQLite databases that only this user may read, such as those of tokens and hooks."""

import os
import sqlite3
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import msgspec
import trio

from econode.machine.databases import ERASE_DELETED
from node.machine.disk_words import explain
from node.machine.files import PRIVATE_MODE
from node.machine.write_ahead import FLUSH_DRIVE, LIMIT_LOG
from node.problem import Problem


def open_private(path: Path, tables: Iterable[str], version: int, newer: str) -> sqlite3.Connection:
    """Open the database at `path`, and create it with the statements in `tables` if it is new.

    Raises OSError, sqlite3.Error, and a Problem of the type `newer` if its format is above
    `version`.
    """
    os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, PRIVATE_MODE))
    db = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    try:
        _prepare(db, path, tables, version, newer)
    except BaseException:  # nobody else could close it
        db.close()
        raise
    return db


def _prepare(
    db: sqlite3.Connection, path: Path, tables: Iterable[str], version: int, too_new_problem: str
) -> None:
    db.execute("PRAGMA journal_mode = WAL")  # one sync for each change, not three
    db.execute("PRAGMA synchronous = FULL")
    db.execute(FLUSH_DRIVE)
    db.execute(ERASE_DELETED)
    db.execute(LIMIT_LOG)
    (stored,) = db.execute("PRAGMA user_version").fetchone()
    if stored == 0:
        db.execute("BEGIN IMMEDIATE")
        for table in tables:
            db.execute(table)
        db.execute(f"PRAGMA user_version = {version}")
        db.execute("COMMIT")
    if stored > version:
        raise Problem(
            too_new_problem,
            f"this database cannot be read: a newer release wrote it (format {stored}, this"
            f" one knows {version})",
            where=str(path),
            remedy="install that release again",
        )


class LazyDatabase:
    """A private database that the first write creates, and whose queries run in a thread.

    `content` names its data in errors. Async methods raise Problem.
    """

    def __init__(self, path: Path, tables: Iterable[str], version: int, content: str) -> None:
        self.path = path
        self._tables = tables
        self._version = version
        self._content = content
        self._db: sqlite3.Connection | None = None
        self._limiter = trio.CapacityLimiter(1)

    async def close(self) -> None:
        async with self._limiter:
            if self._db is not None:
                self._db.close()
                self._db = None

    async def _select(self, query: str, *values: object) -> list[Any]:
        if not self.path.exists():
            return []
        return await self._run(lambda db: db.execute(query, values).fetchall())

    async def _run[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Run `work` in a thread, as one transaction."""

        def run() -> T:
            if self._db is None:
                self._db = open_private(self.path, self._tables, self._version, "newer-file")
            with self._db:
                self._db.execute("BEGIN")
                return work(self._db)

        try:
            return await trio.to_thread.run_sync(run, limiter=self._limiter)
        except (OSError, sqlite3.Error, msgspec.DecodeError) as error:
            reason, remedy = str(error), ""
            if not isinstance(error, msgspec.DecodeError):
                reason, remedy = explain(error, self.path)
            raise Problem(
                "system",
                f"{self._content} cannot be kept: {reason}",
                where=str(self.path),
                remedy=remedy or "restore a backup, or move the file away; then restart the node",
                status=503,
            ) from None


def explain_damage(error: Exception, path: Path, what: str, verb: str) -> Problem:
    """Build the Problem for an unreadable database. `what` names its content, such as "tokens".

    `verb` is the command with which the owner can create new entries.
    """
    reason = str(error)
    remedy = ""
    if isinstance(error, OSError | sqlite3.Error):
        reason, remedy = explain(error, path)
    return Problem(
        f"damaged-{what}",
        f"the {what} of the local API cannot be read: {reason}",
        where=str(path),
        remedy=remedy or f"move the file away and start; then make new ones: `{verb}`",
    )
