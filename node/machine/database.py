"""Opens small SQLite databases that only this user may read, such as those of tokens and hooks."""

import os
import sqlite3
from collections.abc import Iterable
from pathlib import Path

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
