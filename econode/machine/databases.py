"""Opens a store's SQLite file, and refuses one whose format is newer than this release knows.

The format's version is in `PRAGMA user_version`. Releases up to 0.5.0 neither set nor read it, so
version 0 means version 1. Needs only the standard library.
"""

import os
import sqlite3
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Literal, NamedTuple

ERASE_DELETED = "PRAGMA secure_delete = ON"
"""Most builds of SQLite would leave deleted rows readable in the file. Debian's does not."""
_RETRY_SECONDS = 0.005


class Format(NamedTuple):
    """The layout and the settings of a store's file."""

    version: int
    """Recorded in new files. A store that raises it must migrate its older files itself."""
    tables: tuple[str, ...]
    """Statements of the form `CREATE ... IF NOT EXISTS`."""
    pragmas: str = ""
    """A script that runs on each new connection, before the tables are created."""


class NewerFormat(Exception):
    """A newer release has written the file, which is intact and must be left alone.

    This is neither an OSError nor an sqlite3.Error, so no handler of damaged files catches it.
    """

    remedy = "upgrade Econode"

    def __init__(self, path: Path, found: int, supported: int) -> None:
        self.path = path
        self.detail = (
            f"a newer release wrote {path.name}: its format is version {found}, and this release"
            f" supports up to version {supported}"
        )
        """Names the file without its folder, so it may be shown to a peer."""
        super().__init__(f"{self.detail}; {self.remedy}")


def open_database(
    path: Path | None,
    format_: Format,
    *,
    timeout_s: float = 5.0,
    isolation_level: Literal["DEFERRED"] | None = "DEFERRED",
) -> sqlite3.Connection:
    """Open or create the database at `path`, or in memory if that is None. Any thread may use it.

    Only a new file takes a write lock and gets the version. `timeout_s` and `isolation_level` are
    as in `sqlite3.connect`. Raises NewerFormat and sqlite3.Error.
    """
    if path is not None:
        _check_logged_version(path, format_)
    deadline_s = time.monotonic() + timeout_s
    while True:
        db = sqlite3.connect(
            path or ":memory:",
            timeout=timeout_s,
            isolation_level=isolation_level,
            check_same_thread=False,
        )
        try:
            _prepare(db, path, format_)
        except BaseException as error:  # nobody else could close the connection
            db.close()
            # If two processes switch a new file to WAL at once, SQLite fails one without waiting.
            if not _is_busy(error) or time.monotonic() >= deadline_s:
                raise
            time.sleep(_RETRY_SECONDS)
        else:
            return db


def _prepare(db: sqlite3.Connection, path: Path | None, format_: Format) -> None:
    _check_version(db, path, format_)  # first, because some pragmas write to the file
    db.execute(ERASE_DELETED)
    db.executescript(format_.pragmas)
    is_new = not db.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchall()
    db.execute("BEGIN IMMEDIATE" if is_new else "BEGIN")
    stored = _check_version(db, path, format_)  # another process may have created the file by now
    for statement in format_.tables:
        db.execute(statement)
    if is_new and not stored:
        db.execute(f"PRAGMA user_version = {format_.version}")
    db.commit()


def _check_version(db: sqlite3.Connection, path: Path | None, format_: Format) -> int:
    """Return the stored version. Raises NewerFormat, even if the file's schema cannot be parsed."""
    stored: int = db.execute("PRAGMA user_version").fetchall()[0][0]
    if path is not None and stored > format_.version:
        raise NewerFormat(path, stored, format_.version)
    return stored


def _check_logged_version(path: Path, format_: Format) -> None:
    """Check the version of a file that has a write-ahead log, through a read-only connection.

    A connection that may write would merge the log of a crashed newer release into the file.
    """
    with suppress(OSError, sqlite3.Error):  # the ordinary check follows, and reports any error
        if os.path.getsize(f"{path}-wal"):
            uri = f"{path.absolute().as_uri()}?mode=ro"
            with closing(sqlite3.connect(uri, uri=True, timeout=0)) as db:
                _check_version(db, path, format_)


def _is_busy(error: BaseException) -> bool:
    return getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY
