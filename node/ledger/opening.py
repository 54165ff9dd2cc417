"""Opens ledger.sqlite3: checks its schema, its network and whether SQLite can keep it safe. Also
writes a transaction.

`node/ledger/ledger.py` is the ledger itself.
"""

import logging
import sqlite3
from collections.abc import Sequence
from itertools import chain
from pathlib import Path
from typing import Any

import aiosqlite
import trio

from node.ledger import migrations
from node.ledger.reader import RunAsyncio
from node.ledger.rows import INSERTS, LedgerError, Rows
from node.logger.lines import about
from node.machine.disk_words import describe
from node.machine.sqlite_fitness import explain_journal, explain_old_library
from node.machine.write_ahead import FLUSH_DRIVE, LIMIT_LOG

logger = logging.getLogger("econode.ledger")

SCHEMA_VERSION = migrations.LEDGER.version
APPLICATION_ID = migrations.LEDGER.application_id
SCHEMA = Path(__file__).with_name("schema.sql")
BUSY_TIMEOUT_MS = 5_000
STALE_TABLE = (
    "CREATE TABLE IF NOT EXISTS stale (committee BLOB NOT NULL PRIMARY KEY, "
    "position INTEGER NOT NULL, reason TEXT NOT NULL) STRICT, WITHOUT ROWID"
)
"""The committees whose projections (derived tables) need a rebuild. Created on first use."""
UNWRITABLE = (
    OverflowError,
    TypeError,
    ValueError,
    sqlite3.IntegrityError,
    sqlite3.InterfaceError,
    sqlite3.ProgrammingError,
)
"""The errors that a row's content can cause, unlike a full disk or a damaged file."""
ROWS_AT_ONCE = (32, 4)
"""The numbers of rows for which multi-row INSERT statements are prepared, largest first."""


def _make_multi_row_insert(sql: str, count: int) -> str:
    _, _, placeholders = sql.partition(" VALUES ")
    return sql + f", {placeholders}" * (count - 1)


_MULTI_ROW_INSERTS = {
    (INSERTS[table], count): _make_multi_row_insert(INSERTS[table], count)
    for table in ("records", "record_accounts", "batches", "entries")
    for count in ROWS_AT_ONCE
}


def migrate(path: Path) -> None:
    """Bring an older file to the present schema. Raises LedgerError."""
    if (problem := explain_old_library()) is not None:
        raise LedgerError(f"{path}: {problem}")
    try:
        copy = migrations.migrate(path, migrations.LEDGER)
    except (sqlite3.Error, OSError) as error:
        reason = describe(error, path)
        raise LedgerError(
            f"{path} cannot be brought to schema {SCHEMA_VERSION}: {reason}"
        ) from None
    if copy is not None:
        logger.warning(
            "the ledger has schema %d now; a copy is at %s",
            SCHEMA_VERSION,
            copy,
            extra=about("ledger_migrated", schema=SCHEMA_VERSION),
        )


async def connect(path: Path | str, run_asyncio: RunAsyncio) -> aiosqlite.Connection:
    """A connection in autocommit mode: transactions are ours to begin and end."""

    async def begin() -> aiosqlite.Connection:
        return await aiosqlite.connect(path, isolation_level=None)

    try:
        # aiosqlite leaves a thread behind when it cannot connect: find that out without it.
        sqlite3.connect(path).close()
        with trio.CancelScope(shield=True):  # an abandoned connection would keep its thread
            connection: aiosqlite.Connection = await run_asyncio(begin)
    except sqlite3.Error as error:
        raise LedgerError(f"{path}: {error}") from None
    return connection


async def prepare(connection: aiosqlite.Connection, path: str, network: bytes) -> None:
    """Under asyncio: set pragmas, create the schema in a new file, and check the network."""
    try:
        await connection.execute(f"PRAGMA busy_timeout = {BUSY_TIMEOUT_MS}")
        ((application,),) = await connection.execute_fetchall("PRAGMA application_id")
        ((version,),) = await connection.execute_fetchall("PRAGMA user_version")
        tables = list(await connection.execute_fetchall("SELECT name FROM sqlite_schema LIMIT 1"))
        if application != 0 or version != 0 or tables:
            check_version(path, application, version)
        ((mode,),) = await connection.execute_fetchall("PRAGMA journal_mode = WAL")
        if (problem := explain_journal(mode)) is not None:
            raise LedgerError(f"{path}: {problem}")
        await connection.execute("PRAGMA synchronous = FULL")
        await connection.execute(FLUSH_DRIVE)
        await connection.execute(LIMIT_LOG)
        if not tables:
            await _create_schema(connection, network)
        network_rows = list(await connection.execute_fetchall("SELECT id FROM network"))
    except sqlite3.Error as error:
        raise LedgerError(f"{path} cannot be opened: {error}") from None
    check_network(path, [row[0] for row in network_rows], network)


async def _create_schema(connection: aiosqlite.Connection, network: bytes) -> None:
    pragmas = f"PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {SCHEMA_VERSION};"
    insert_network = f"INSERT INTO network VALUES (x'{network.hex()}');"
    script = f"BEGIN EXCLUSIVE; {pragmas} {SCHEMA.read_text()} {insert_network} COMMIT;"
    try:
        await connection.executescript(script)
    except sqlite3.Error:
        await connection.rollback()
        raise


def check_version(path: str, application: int, version: int) -> None:
    """Raise LedgerError unless the file is a ledger that this version reads."""
    if application != APPLICATION_ID or version < 1:
        raise LedgerError(f"{path} is not a ledger of Econode")
    if version > SCHEMA_VERSION:
        raise LedgerError(
            f"{path} was written by a newer version (schema {version}, this one reads up to "
            f"{SCHEMA_VERSION}): upgrade Econode"
        )


def check_network(path: str, owners: list[bytes], network: bytes) -> None:
    """Raise LedgerError unless `owners`, the network ids stored in the file, is just `network`."""
    if owners != [network]:
        name = owners[0].hex()[:16] if owners else "no network"
        raise LedgerError(
            f"{path} belongs to {name}, not to {network.hex()[:16]}: use the genesis it was made "
            "with, or another home directory"
        )


async def prepare_reader(connection: aiosqlite.Connection) -> None:
    await connection.execute(f"PRAGMA busy_timeout = {BUSY_TIMEOUT_MS}")
    await connection.execute("PRAGMA wal_autocheckpoint = 0")
    await connection.execute("PRAGMA query_only = ON")


def write_rows(connection: sqlite3.Connection, rows: Rows) -> None:
    """Write `rows` in one transaction; runs in aiosqlite's thread.

    If the rows of the derived tables (projections) cannot be written, the rest is still committed,
    and the affected committees are recorded in `rows.stale` and in the table `stale`.
    """
    connection.execute("BEGIN IMMEDIATE")
    try:
        for sql, parameters in rows.list_statements():
            _execute_all(connection, sql, parameters)
        connection.execute("SAVEPOINT projections")
        try:
            for sql, parameters in rows.list_projections():
                _execute_all(connection, sql, parameters)
        except UNWRITABLE as error:
            connection.execute("ROLLBACK TO projections")
            reason = f"{type(error).__name__}: {error}"
            rows.stale |= {
                committee: (position, reason) for committee, position in rows.projected.items()
            }
        if rows.stale:
            connection.execute(STALE_TABLE)
            stale_rows = [(committee, *failure) for committee, failure in rows.stale.items()]
            connection.executemany("INSERT OR IGNORE INTO stale VALUES (?, ?, ?)", stale_rows)
        connection.execute("COMMIT")
    except BaseException:  # release the write lock on any error
        connection.rollback()
        raise


def _execute_all(connection: sqlite3.Connection, sql: str, rows: Sequence[tuple[Any, ...]]) -> None:
    """Execute `sql` for all rows, with multi-row inserts where possible.

    After each statement this thread has to win the GIL back from the busy node.
    """
    start = 0
    for count in ROWS_AT_ONCE:
        while (sql, count) in _MULTI_ROW_INSERTS and len(rows) - start >= count:
            connection.execute(
                _MULTI_ROW_INSERTS[sql, count], [*chain(*rows[start : start + count])]
            )
            start += count
    connection.executemany(sql, rows[start:])
