"""Keeps the records of runs in SQLite. Changes are gathered, and written in one transaction.

No backup holds the file, since a restored queue would start commands a second time.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Literal

import msgspec
import trio

from econode.machine.databases import Format, NewerFormat, open_database
from node.machine.beat import await_beat
from node.place import NodeContext

FOLDER = "commands"
_SellersKind = Literal["sale", "order", "run", "member", "use", "surcharge"]
_BuyersKind = Literal[
    "cover", "sweep", "attended", "inputs", "endings", "collected", "chain", "facts", "standby"
]
Kind = _SellersKind | _BuyersKind
Key = tuple[Kind, bytes, bytes]
"""A record's kind, the other account or the job, and an id that is unique for that."""
_FORMAT = Format(
    version=1,
    pragmas="""
        PRAGMA auto_vacuum = FULL; PRAGMA journal_size_limit = 0;
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    """,
    tables=(
        """CREATE TABLE IF NOT EXISTS records (
            kind TEXT, peer BLOB, id BLOB, data BLOB NOT NULL, PRIMARY KEY (kind, peer, id))""",
    ),
)
_WHERE_KEY = "WHERE kind = ? AND peer = ? AND id = ?"


class RunStore:
    """Records by key. The file is created by the first write. Async methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._path = folder / "runs.sqlite3"
        self._db: sqlite3.Connection | None = None
        self._changed: dict[Key, object] = {}
        self._lock = trio.Lock()
        self._error = ""
        self._damaged_count = 0
        self.is_unreadable = False
        """Whether stored records are unknown. Then nothing is written, and no folder is deleted."""

    def put(self, key: Key, record: object) -> None:
        """Have the next flush write the record as it is then. None deletes it."""
        self._changed[key] = record

    async def flush(self) -> None:
        """Make all changes so far durable. Those that fail are tried again by the next flush."""
        with trio.CancelScope(shield=True):
            async with self._lock:
                if not (changed := self._changed):
                    return
                self._changed = {}
                rows = {
                    key: None if record is None else msgspec.msgpack.encode(record)
                    for key, record in changed.items()
                }
                try:
                    await trio.to_thread.run_sync(self._write, rows)
                except OSError as error:
                    self._changed = changed | self._changed
                    self._error = self._error or f"cannot be written: {error.strerror}"
                    raise
                self._error = ""

    async def read(self, key: Key) -> bytes:
        """Read a flushed record that consists of bytes."""
        rows = await self._select(bytes, _WHERE_KEY, key)
        if not rows:
            raise OSError(0, "its queue has lost the order")
        return rows[0][2]

    async def read_all[T](self, kind: Kind, type_: type[T]) -> list[tuple[bytes, bytes, T]]:
        """The account, id and content of each record, the oldest first. Warns, and never raises."""
        if self.is_unreadable or not self._path.exists():
            return []
        try:
            return await self._select(type_, "WHERE kind = ? ORDER BY rowid", (kind,))
        except OSError as error:
            if not self.is_unreadable:  # a newer format has its own remedy
                self._error = f"cannot be read: {error.strerror}; fix or delete it, and restart"
            self.is_unreadable = True
            return []

    async def run(self) -> None:
        try:
            while True:
                await await_beat(1.0)
                with suppress(OSError):  # a warning reports it
                    await self.flush()
        finally:
            with trio.CancelScope(shield=True):
                with suppress(OSError):
                    await self.flush()
                async with self._lock:
                    self.close()

    def close(self) -> None:
        if self._db is not None:
            self._db.close()
            self._db = None

    def list_warnings(self) -> Iterator[str]:
        if self._error:
            yield f"no commands are sold, since {self._path} {self._error}"
        if self._damaged_count:
            yield f"{self._damaged_count} damaged records in {self._path} were skipped"

    async def _select[T](
        self, type_: type[T], condition: str, values: tuple[object, ...]
    ) -> list[tuple[bytes, bytes, T]]:
        def select() -> list[tuple[bytes, bytes, T]]:
            decode = msgspec.msgpack.Decoder(type_).decode
            query = f"SELECT peer, id, data FROM records {condition}"
            records = []
            with self._transaction() as db:
                for peer, id_, data in db.execute(query, values):
                    try:
                        records.append((peer, id_, decode(data)))
                    except msgspec.DecodeError, ValueError:
                        self._damaged_count += 1
            return records

        async with self._lock:
            return await trio.to_thread.run_sync(select)

    def _write(self, rows: dict[Key, bytes | None]) -> None:
        if self.is_unreadable:
            raise OSError(0, "its queue cannot be read")
        upsert = (
            "INSERT INTO records VALUES (?, ?, ?, ?)"
            " ON CONFLICT (kind, peer, id) DO UPDATE SET data = excluded.data"
        )
        with self._transaction() as db:
            for key, data in rows.items():
                if data is None:
                    db.execute(f"DELETE FROM records {_WHERE_KEY}", key)
                else:
                    db.execute(upsert, (*key, data))
            db.commit()
            if None in rows.values():  # an order may hold secrets, which the journal must not keep
                db.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            if self._db is None:
                self.folder.mkdir(mode=0o700, exist_ok=True)
                self._db = open_database(self._path, _FORMAT)
            with self._db:
                yield self._db
        except NewerFormat as error:
            self.is_unreadable = True
            self._error = f"cannot be read: {error}"
            raise OSError(0, "its queue cannot be read") from None
        except sqlite3.Error as error:
            self.close()
            raise OSError(0, str(error)) from None


def open_store(node: NodeContext) -> RunStore:
    return RunStore(node.home.path / FOLDER)
