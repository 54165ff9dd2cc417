"""Migrates the node's two SQLite files, the ledger and the vote log, from an older schema to the
present one.

Each file says its version in `user_version`. A step leads from one version to the next; opening an
older file first copies it beside itself (`ledger.sqlite3.schema-1`), then takes all steps in one
transaction: after a crash the file is of the old version or of the new one. A newer file is left
alone, and refused when it is opened.
"""

import os
import sqlite3
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from econode.machine.syncing import open_atomic

BUSY_S_MAX = 5.0
COPY_PAGES = 1_024
SHARED_BYTES = 32 * 1024
"""The least size of SQLite's `-shm` file while in use. A full disk leaves a shorter one."""

_PRUNABLE = ("batches", "entries", "records", "certificates")


@dataclass(frozen=True, slots=True)
class Schema:
    """One database's schema: `steps[n]` are the statements that lead from version n to n + 1."""

    name: str
    version: int
    application_id: int
    steps: Mapping[int, Sequence[str]]


def _make_prune_trigger(table: str) -> str:
    """A trigger that lets rows be deleted only up to a certified snapshot, never the genesis."""
    return (
        f"CREATE TRIGGER {table}_delete BEFORE DELETE ON {table}\n"
        "    WHEN OLD.position = 0 OR NOT EXISTS (SELECT 1 FROM snapshots s\n"
        "        WHERE s.kind = 'begin' AND s.committee = OLD.committee\n"
        "        AND s.position >= OLD.position)\n"
        f"    BEGIN SELECT RAISE(ABORT, '{table} is append-only'); END"
    )


VOTES_RESTORED = (
    "CREATE TABLE restored (backup_ms INTEGER NOT NULL, restored_ms INTEGER NOT NULL) STRICT",
    "CREATE TABLE passed (committee BLOB NOT NULL PRIMARY KEY) STRICT, WITHOUT ROWID",
)
"""Tables for a vote log that was restored from a backup.

`restored` then has a row. `passed` lists the committees that have since moved beyond anything that
this member may have signed after the backup.
"""

VOTES_ROWS = (
    "CREATE TABLE rows (number INTEGER PRIMARY KEY, committee BLOB NOT NULL, "
    "epoch INTEGER NOT NULL, kind TEXT NOT NULL, seq INTEGER NOT NULL, view INTEGER NOT NULL, "
    "data BLOB NOT NULL) STRICT"
)
"""The votes, as an append-only journal: the newest row of a committee, epoch, kind and seq counts.

It has no index, which would double the pages that each vote writes.
"""
_VOTES_AS_JOURNAL = (
    "ALTER TABLE rows RENAME TO former_rows",
    VOTES_ROWS,
    "INSERT INTO rows SELECT NULL, committee, epoch, kind, seq, view, data FROM former_rows",
    "DROP TABLE former_rows",
)

VOTES = Schema(
    "vote log", version=3, application_id=0, steps={1: VOTES_RESTORED, 2: _VOTES_AS_JOURNAL}
)
_CHAIN_STARTS = (
    "CREATE TABLE chain_starts (committee BLOB NOT NULL, position INTEGER NOT NULL, "
    "hash BLOB NOT NULL, PRIMARY KEY (committee, position)) STRICT"
)
_ANSWERS = (
    "CREATE TABLE answers (key TEXT NOT NULL PRIMARY KEY, request BLOB NOT NULL, "
    "status INTEGER NOT NULL, media TEXT NOT NULL, body BLOB NOT NULL) STRICT"
)
_EPOCH_ENDS = (
    "CREATE TABLE epoch_ends (committee BLOB NOT NULL, epoch INTEGER NOT NULL, "
    "position INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (committee, epoch)) STRICT"
)
_LOG_STARTS = (
    "CREATE TABLE log_starts (author BLOB NOT NULL PRIMARY KEY, position INTEGER NOT NULL) STRICT",
    "DROP TRIGGER log_entries_delete",
    (
        "CREATE TRIGGER log_entries_delete BEFORE DELETE ON log_entries\n"
        "    WHEN NOT EXISTS (SELECT 1 FROM log_starts s\n"
        "        WHERE s.author = OLD.author AND s.position > OLD.position)\n"
        "    BEGIN SELECT RAISE(ABORT, 'log_entries is append-only'); END"
    ),
)
"""Lets entries of a peer's log be deleted once their author has discarded them."""
_FORMATIONS = (
    "CREATE TABLE formations (committee BLOB NOT NULL, position INTEGER NOT NULL, "
    "item INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (committee, position, item)) STRICT"
)
_GRAPHS = (
    "CREATE TABLE graphs (id BLOB NOT NULL PRIMARY KEY, is_open INTEGER NOT NULL, "
    "job BLOB NOT NULL, data BLOB NOT NULL) STRICT"
)
LEDGER = Schema(
    "ledger",
    version=6,
    application_id=0x45434F4E,  # "ECON"
    steps={
        1: [
            _CHAIN_STARTS,
            *(f"DROP TRIGGER {table}_delete" for table in _PRUNABLE),
            *map(_make_prune_trigger, _PRUNABLE),
        ],
        2: [_ANSWERS],
        3: [_EPOCH_ENDS, _FORMATIONS, *_LOG_STARTS],
        4: [_GRAPHS],
        5: [
            "ALTER TABLE tasks ADD COLUMN items INTEGER NOT NULL DEFAULT 1",
            "ALTER TABLE tasks ADD COLUMN spot_checks TEXT NOT NULL DEFAULT ''",
        ],
    },
)


def read_version(path: Path, schema: Schema) -> int | None:
    """The version of the file, or None where it is no file of this kind. Raises sqlite3.Error."""
    with closing(connect_readonly(path)) as connection:
        return _read_version(connection, schema)


def migrate(path: Path, schema: Schema) -> Path | None:
    """Bring the file at `path`, if it is there and of an older version, to the present one.

    Returns the copy that was made before, None where nothing was to be done. Raises sqlite3.Error
    or OSError when a step or the copy fails: the file is as it was then.
    """
    if not path.exists() or path.stat().st_size == 0:
        return None
    with closing(sqlite3.connect(path, timeout=BUSY_S_MAX, isolation_level=None)) as connection:
        version = _read_version(connection, schema)
        if version is None or not 1 <= version < schema.version:
            return None
        copy = path.with_name(f"{path.name}.schema-{version}")
        copy_database(connection, copy)
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("BEGIN IMMEDIATE")
        try:
            for step in range(version, schema.version):
                for statement in schema.steps[step]:
                    connection.execute(statement)
            connection.execute(f"PRAGMA user_version = {schema.version}")
            connection.execute("COMMIT")
        except sqlite3.Error:
            connection.execute("ROLLBACK")
            raise
    return copy


def copy_database(
    source: sqlite3.Connection,
    target: Path,
    progress: Callable[[int, int, int], None] | None = None,
) -> None:
    """Copy a consistent snapshot of the database to `target`, atomically, while others write.

    The copy runs in a read transaction, since it would otherwise restart after every write.
    `progress` is called with SQLite's status, the number of remaining pages and the total.
    """
    with open_atomic(target, mode=0o600) as file:
        source.execute("BEGIN")
        try:
            source.execute("SELECT 1 FROM sqlite_schema LIMIT 1").fetchone()
            with closing(sqlite3.connect(file.name)) as copy:
                source.backup(copy, pages=COPY_PAGES, progress=progress)
        finally:
            source.execute("COMMIT")


def connect_readonly(path: Path) -> sqlite3.Connection:
    """Open a database for reading, even on a full or read-only disk, or in another's folder.

    Raises sqlite3.Error.
    """
    uri = f"{path.absolute().as_uri()}?mode=ro"
    is_open_elsewhere = _get_sidecar_size(path, "shm") >= SHARED_BYTES
    connection = sqlite3.connect(uri, uri=True, timeout=BUSY_S_MAX, isolation_level=None)
    try:
        connection.execute("SELECT 1 FROM sqlite_schema LIMIT 1").fetchone()
    except sqlite3.OperationalError:
        connection.close()
        # Opening it as immutable would miss the changes in the write-ahead log, or a live writer.
        if _get_sidecar_size(path, "wal") or (
            is_open_elsewhere and os.access(path.parent, os.W_OK)
        ):
            raise
        # SQLite cannot create its `-shm` file here. No writer is active without it.
        uri += "&immutable=1"
        return sqlite3.connect(uri, uri=True, isolation_level=None)
    except sqlite3.DatabaseError:
        pass  # damaged: the next query reports it
    return connection


def _get_sidecar_size(path: Path, suffix: str) -> int:
    file = path.with_name(f"{path.name}-{suffix}")
    return file.stat().st_size if file.exists() else 0


def _read_version(connection: sqlite3.Connection, schema: Schema) -> int | None:
    application, version = (
        connection.execute(f"PRAGMA {name}").fetchone()[0]
        for name in ("application_id", "user_version")
    )
    return int(version) if application == schema.application_id else None
