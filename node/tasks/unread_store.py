"""The file unread-results.sqlite3: this node's tasks whose results nobody has read yet.

A task is listed from its opening. Once it is collected, it also has its row of the ledger and its
result, since the ledger and the blob store forget both.
"""

import sqlite3
from collections.abc import Mapping
from pathlib import Path

from msgspec.msgpack import decode, encode

from crdt.tasks import TaskRow
from node.ledger.rows import compute_id_range
from node.machine.database import LazyDatabase

FILE = "unread-results.sqlite3"
VERSION = 1
TaskKey = tuple[bytes, bytes]
"""The ids of a committee and of a task."""
_TABLES = (
    (
        "CREATE TABLE tasks (committee BLOB NOT NULL, task BLOB NOT NULL, job BLOB NOT NULL,"
        " read_ms INTEGER, row BLOB, PRIMARY KEY (committee, task)) STRICT"
    ),
    "CREATE INDEX read_tasks ON tasks (read_ms) WHERE read_ms IS NOT NULL",
    # Apart from the tasks, so that marking one as read does not rewrite its result.
    (
        "CREATE TABLE results (committee BLOB NOT NULL, task BLOB NOT NULL, data BLOB NOT NULL,"
        " PRIMARY KEY (committee, task)) STRICT"
    ),
)
_WHERE_KEY = "WHERE committee = ? AND task = ?"


class UnreadStore(LazyDatabase):
    """The stored tasks and results. Async methods raise Problem."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, _TABLES, VERSION, "the unread results of tasks")

    async def list_unread(self) -> list[tuple[TaskKey, bytes, bool]]:
        """Each unread task, with the id of its job and whether its result is here."""
        select = "SELECT committee, task, job, row IS NOT NULL FROM tasks WHERE read_ms IS NULL"
        rows = await self._select(select)
        return [((committee, task), job, bool(is_here)) for committee, task, job, is_here in rows]

    async def write(self, changes: Mapping[TaskKey, bytes | None], now_ms: int) -> None:
        """List tasks with the ids of their jobs, and mark those with None as read."""
        listed = [(*key, job) for key, job in changes.items() if job is not None]
        read = [key for key, job in changes.items() if job is None]

        def write(db: sqlite3.Connection) -> None:
            db.executemany("INSERT OR REPLACE INTO tasks VALUES (?, ?, ?, NULL, NULL)", listed)
            db.executemany(f"DELETE FROM results {_WHERE_KEY}", (row[:2] for row in listed))
            db.executemany(f"DELETE FROM tasks {_WHERE_KEY} AND row IS NULL", read)
            mark = f"UPDATE tasks SET read_ms = ? {_WHERE_KEY}"
            db.executemany(mark, ((now_ms, *key) for key in read))

        await self._run(write)

    async def put(self, key: TaskKey, job: bytes, row: TaskRow, data: bytes) -> None:
        def put(db: sqlite3.Connection) -> None:
            db.execute("REPLACE INTO tasks VALUES (?, ?, ?, NULL, ?)", (*key, job, encode(row)))
            db.execute("REPLACE INTO results VALUES (?, ?, ?)", (*key, data))

        await self._run(put)

    async def drop_read(self, before_ms: int) -> None:
        def drop(db: sqlite3.Connection) -> None:
            select = "SELECT committee, task FROM tasks WHERE read_ms < ?"
            keys = db.execute(select, (before_ms,)).fetchall()
            for table in ("results", "tasks"):
                db.executemany(f"DELETE FROM {table} {_WHERE_KEY}", keys)

        if self.path.exists():
            await self._run(drop)

    async def find_rows(self, committee: bytes, prefix: str) -> list[TaskRow]:
        """Up to two collected tasks whose ids begin with these hexadecimal digits."""
        first, last = compute_id_range(prefix)
        where = "WHERE committee = ? AND task BETWEEN ? AND ? AND row IS NOT NULL"
        rows = await self._select(f"SELECT row FROM tasks {where} LIMIT 2", committee, first, last)
        return [decode(data, type=TaskRow) for (data,) in rows]

    async def read(self, key: TaskKey) -> bytes | None:
        rows = await self._select(f"SELECT data FROM results {_WHERE_KEY}", *key)
        return rows[0][0] if rows else None

    async def count_bytes(self) -> int:
        """The part of the file that is in use."""
        pragmas = "pragma_page_count, pragma_freelist_count, pragma_page_size"
        rows = await self._select(
            f"SELECT (page_count - freelist_count) * page_size FROM {pragmas}"
        )
        return rows[0][0] if rows else 0
