"""The database `actors.sqlite3`, which holds this node's replicas of actors (stateful programs). It
is created on first use.

Actors are replicated in groups. The table `rows` holds each group's data as keys and values, and
`standings` holds how far each group's replication has come.

Changing a row writes several pages of tables and indexes. To keep disk syncs cheap, a small sync
only appends its changes to the table `journal`. The changes of many syncs later move into their
tables together.
"""

import sqlite3
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec.structs import astuple

from node.machine.database import open_private
from node.machine.sync_time import SyncTime
from node.machine.write_ahead import reserve_log
from protocols.extras.actors.messages import GroupRow
from protocols.extras.actors.records import dump, load
from protocols.extras.actors.step import PaxosState

VERSION = 2
RECENT_BYTES_MAX = 64 * 1024
CACHE_KIB = 16_384
FORGOTTEN_MAX = 20_000
"""The most expired rows deleted in one call, since the deletion blocks the node."""
_TABLES = (
    "CREATE TABLE standings (grp BLOB PRIMARY KEY, standing BLOB NOT NULL)",
    """CREATE TABLE rows (grp BLOB NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL,
        due_ms INTEGER NOT NULL, ends_ms INTEGER NOT NULL, entry INTEGER NOT NULL,
        UNIQUE (grp, key))""",
    "CREATE INDEX rows_by_entry ON rows (grp, entry)",
    "CREATE INDEX rows_due ON rows (grp, due_ms) WHERE due_ms > 0",
    "CREATE INDEX rows_ending ON rows (grp, ends_ms) WHERE ends_ms > 0",
)


class _Changes(msgspec.Struct, array_like=True):
    standings: dict[bytes, PaxosState] = {}
    rows: dict[tuple[bytes, bytes], GroupRow] = {}
    """The rows that wait to be written, by the id of their group and their key."""


class ActorStore:
    """Stores this node's replicas of actors (stateful programs) in SQLite.

    It implements `protocols.extras.actors.step.ActorStorage`. Methods raise sqlite3.Error, OSError,
    InvalidSchema and Problem.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._recent = _Changes()
        """Changes that are not yet in the tables `rows` and `standings`."""
        self._unsynced = _Changes()
        """The part of `_recent` that is not in the journal either."""
        self._recent_bytes = 0
        self.sync_time = SyncTime()

    @cached_property
    def _db(self) -> sqlite3.Connection:
        db = open_private(self._path, _TABLES, VERSION, "newer-actors")
        try:
            reserve_log(self._path)
            db.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
            db.execute("BEGIN")
            db.execute("CREATE TABLE IF NOT EXISTS journal (changes BLOB NOT NULL)")  # format 2
            db.execute(f"PRAGMA user_version = {VERSION}")
            for (data,) in db.execute("SELECT changes FROM journal ORDER BY rowid").fetchall():
                _write(db, load(data, _Changes))
        except BaseException:  # an open connection's lock would block the next attempt
            db.close()
            raise
        return db

    def sync(self) -> None:
        """Make all changes durable.

        May run in another thread, if no other method runs meanwhile.
        """
        began = time.perf_counter()
        data = dump(self._unsynced)
        self._unsynced = _Changes()
        self._recent_bytes += len(data)
        if self._recent_bytes > RECENT_BYTES_MAX:
            self._fold()
        else:
            self._db.execute("INSERT INTO journal VALUES (?)", (data,))
        if self._db.in_transaction:
            self._db.execute("COMMIT")
        self.sync_time.note(began)

    def _fold(self) -> sqlite3.Connection:
        """Move pending changes into their tables, and return the connection.

        The transaction stays open until the next `sync`.
        """
        if not self._db.in_transaction:
            self._db.execute("BEGIN")
        if self._recent_bytes or self._recent.standings:
            _write(self._db, self._recent)
            self._recent, self._unsynced, self._recent_bytes = _Changes(), _Changes(), 0
        return self._db

    def close(self) -> None:
        """Close the database; changes that were not synced are lost."""
        if "_db" in vars(self):
            self._db.close()

    def list_standings(self) -> dict[bytes, PaxosState]:
        found = self._fold().execute("SELECT * FROM standings") if self._path.exists() else ()
        return {group: load(data, PaxosState) for group, data in found}

    def save(self, group: bytes, standing: PaxosState) -> None:
        self._recent.standings[group] = self._unsynced.standings[group] = standing

    def get(self, group: bytes, key: bytes) -> bytes | None:
        if row := self._recent.rows.get((group, key)):
            return row.value
        query = "SELECT value FROM rows WHERE grp = ? AND key = ?"
        found = self._db.execute(query, (group, key)).fetchone()
        return found and found[0]

    def put(self, group: bytes, rows: Iterable[GroupRow]) -> None:
        for row in rows:
            self._recent.rows[group, row.key] = self._unsynced.rows[group, row.key] = row
            self._recent_bytes += row.size
        if self._recent_bytes > RECENT_BYTES_MAX:
            self._fold()

    def scan(self, group: bytes, after: int) -> Iterator[GroupRow]:
        query = (
            "SELECT key, value, due_ms, ends_ms, entry FROM rows "
            "WHERE grp = ? AND entry > ? ORDER BY entry"
        )
        with closing(self._fold().execute(query, (group, after))) as found:
            yield from (GroupRow(*each) for each in found)

    def list_due(self, group: bytes, date_ms: int, count_max: int) -> list[bytes]:
        query = (
            "SELECT key FROM rows WHERE grp = ? AND due_ms > 0 AND due_ms <= ? "
            "ORDER BY due_ms LIMIT ?"
        )
        return [key for (key,) in self._fold().execute(query, (group, date_ms, count_max))]

    def forget(self, group: bytes, age_ms: int) -> None:
        self._fold().execute(
            "DELETE FROM rows WHERE rowid IN "
            "(SELECT rowid FROM rows WHERE grp = ? AND ends_ms > 0 AND ends_ms <= ? LIMIT ?)",
            (group, age_ms, FORGOTTEN_MAX),
        )

    def delete(self, group: bytes) -> None:
        self._fold().execute("DELETE FROM standings WHERE grp = ?", (group,))
        self._fold().execute("DELETE FROM rows WHERE grp = ?", (group,))
        self.sync()


def _write(db: sqlite3.Connection, changes: _Changes) -> None:
    db.executemany(
        "INSERT INTO standings VALUES (?, ?) ON CONFLICT (grp) DO UPDATE SET standing = ?2",
        [(group, dump(standing)) for group, standing in changes.standings.items()],
    )
    db.executemany(
        "INSERT INTO rows VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (grp, key) "
        "DO UPDATE SET value = ?3, due_ms = ?4, ends_ms = ?5, entry = ?6",
        [(group, *astuple(row)) for (group, _), row in changes.rows.items()],
    )
    db.execute("DELETE FROM journal")
