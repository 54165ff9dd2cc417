"""actors.sqlite3: this host's copies of groups of actors. It is made for the first one."""

import sqlite3
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import cached_property
from pathlib import Path

from node.machine.database import open_private
from node.machine.sync_time import SyncTime
from protocols.actors.messages import GroupRow
from protocols.actors.records import dump, load
from protocols.actors.step import Standing

VERSION = 1
CACHE_KIB = 16_384
FORGOTTEN_MAX = 20_000
"""Rows at one time: the node waits meanwhile."""
_TABLES = (
    "CREATE TABLE standings (grp BLOB PRIMARY KEY, standing BLOB NOT NULL)",
    """CREATE TABLE rows (grp BLOB NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL,
        due_ms INTEGER NOT NULL, ends_ms INTEGER NOT NULL, entry INTEGER NOT NULL,
        UNIQUE (grp, key))""",
    "CREATE INDEX rows_by_entry ON rows (grp, entry)",
    "CREATE INDEX rows_due ON rows (grp, due_ms) WHERE due_ms > 0",
    "CREATE INDEX rows_ending ON rows (grp, ends_ms) WHERE ends_ms > 0",
)


class ActorStore:
    """See `protocols.actors.step.Store`. One transaction lasts from a sync to the next. Methods
    raise sqlite3.Error, OSError, InvalidSchema and Problem."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._changed: dict[bytes, Standing] = {}
        self.sync_time = SyncTime()

    @cached_property
    def _db(self) -> sqlite3.Connection:
        db = open_private(self._path, _TABLES, VERSION, "newer-actors")
        db.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
        db.execute("BEGIN")
        return db

    def sync(self) -> None:
        """May run in another thread, while nothing else is called."""
        began = time.perf_counter()
        standings = [(group, dump(standing)) for group, standing in self._changed.items()]
        self._changed.clear()
        self._db.executemany(
            "INSERT INTO standings VALUES (?, ?) ON CONFLICT (grp) DO UPDATE SET standing = ?2",
            standings,
        )
        self._db.execute("COMMIT")
        self._db.execute("BEGIN")
        self.sync_time.note(began)

    def close(self) -> None:
        """What was not synced is lost."""
        if "_db" in vars(self):
            self._db.close()

    def list_standings(self) -> dict[bytes, Standing]:
        found = self._db.execute("SELECT * FROM standings") if self._path.exists() else ()
        return {group: load(data, Standing) for group, data in found}

    def save(self, group: bytes, standing: Standing) -> None:
        self._changed[group] = standing

    def get(self, group: bytes, key: bytes) -> bytes | None:
        query = "SELECT value FROM rows WHERE grp = ? AND key = ?"
        found = self._db.execute(query, (group, key)).fetchone()
        return found and found[0]

    def put(self, group: bytes, rows: Iterable[GroupRow]) -> None:
        values = [(group, row.key, row.value, row.due_ms, row.ends_ms, row.index) for row in rows]
        self._db.executemany(
            "INSERT INTO rows VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (grp, key) "
            "DO UPDATE SET value = ?3, due_ms = ?4, ends_ms = ?5, entry = ?6",
            values,
        )

    def scan(self, group: bytes, after: int) -> Iterator[GroupRow]:
        query = (
            "SELECT key, value, due_ms, ends_ms, entry FROM rows "
            "WHERE grp = ? AND entry > ? ORDER BY entry"
        )
        with closing(self._db.execute(query, (group, after))) as found:
            yield from (GroupRow(*each) for each in found)

    def list_due(self, group: bytes, date_ms: int, count_max: int) -> list[bytes]:
        query = (
            "SELECT key FROM rows WHERE grp = ? AND due_ms > 0 AND due_ms <= ? "
            "ORDER BY due_ms LIMIT ?"
        )
        return [key for (key,) in self._db.execute(query, (group, date_ms, count_max))]

    def forget(self, group: bytes, age_ms: int) -> None:
        self._db.execute(
            "DELETE FROM rows WHERE rowid IN "
            "(SELECT rowid FROM rows WHERE grp = ? AND ends_ms > 0 AND ends_ms <= ? LIMIT ?)",
            (group, age_ms, FORGOTTEN_MAX),
        )

    def delete(self, group: bytes) -> None:
        self._changed.pop(group, None)
        self._db.execute("DELETE FROM standings WHERE grp = ?", (group,))
        self._db.execute("DELETE FROM rows WHERE grp = ?", (group,))
        self.sync()
