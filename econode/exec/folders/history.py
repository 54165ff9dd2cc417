"""What `econode exec` remembers of one project folder, in the user's cache."""

import fcntl
import hashlib
import os
import sqlite3
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from econode.machine.cache_folder import find_cache
from econode.machine.databases import Format, NewerFormat, open_database
from econode.problem import Problem

_FORMAT = Format(
    version=1,
    pragmas="PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;",
    tables=(
        """CREATE TABLE IF NOT EXISTS notes (
            topic TEXT NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, written_s REAL NOT NULL,
            PRIMARY KEY (topic, key)
        )""",
    ),
)
EMPTY_TOPIC = "delivered empty"
"""The fingerprints of the files and folders that have arrived only because they were empty."""
LEFT_THERE_TOPIC = "left there"
"""The places whose held results the user does not need on this machine."""
_TOKEN_MARK = " of token "
_JOB_KEPT_SECONDS = 90 * 86_400
_ABANDONED_KEPT_SECONDS = 400 * 86_400
"""A job that was given up may still be fetched. Other unfetched jobs stay, as their results do."""
_EXPIRE = """
DELETE FROM notes WHERE topic GLOB 'job *' AND written_s < ? AND NOT EXISTS (
    SELECT 1 FROM notes AS unfetched WHERE unfetched.topic = 'job unfetched'
    AND (notes.written_s >= ? OR CAST(unfetched.value AS TEXT) != 'abandoned') AND (
        notes.topic = unfetched.topic
        OR notes.topic GLOB 'job ' || CAST(unfetched.key AS TEXT) || '*'))
"""


def locate_history(folder: str) -> Path:
    name = hashlib.sha256(os.fsencode(folder)).hexdigest()[:32]
    return find_cache() / "folders" / f"{name}.sqlite3"


def list_keys_of_all_folders(topic: str) -> set[bytes]:
    """A topic's keys in the record of each folder. One that cannot be read adds none."""
    keys = set[bytes]()
    for path in locate_history("").parent.glob("*.sqlite3"):
        with suppress(sqlite3.Error), closing(sqlite3.connect(path)) as database:
            rows = database.execute("SELECT key FROM notes WHERE topic = ?", (topic,))
            keys.update(key for (key,) in rows)
    return keys


class ProjectHistory:
    """A key-value store in SQLite, grouped by topic. Topics that begin with "job " expire.

    `token` is the id of the access token that acts, and empty for the node's owner.
    Thread-safe; methods raise Problem.
    """

    def __init__(self, folder: str, token: str = "") -> None:
        self.token = token
        self._path = locate_history(folder)
        self._lock = threading.Lock()
        with self._lock_database():
            if not self._path.is_absolute():
                raise OSError("this user has no cache folder")
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._db = open_database(self._path, _FORMAT, timeout_s=60)
            with self._db:
                ages = _JOB_KEPT_SECONDS, _ABANDONED_KEPT_SECONDS
                self._db.execute(_EXPIRE, [time.time() - age for age in ages])

    def own(self, topic: str) -> str:
        """The name of a topic that the owner and each token have separately."""
        return f"{topic}{_TOKEN_MARK}{self.token}" if self.token else topic

    def list_everybodys(self, topic: str) -> list[str]:
        """The names of such a topic for the owner and for all tokens."""
        return [topic, *self.list_topics(f"{topic}{_TOKEN_MARK}*")]

    def read_inherited(self, topic: str) -> dict[bytes, bytes]:
        """Read a topic in which the owner's answers count for tokens too, but not the reverse."""
        return (self.read(self.own(topic)) if self.token else {}) | self.read(topic)

    def get(self, topic: str, key: bytes = b"") -> bytes | None:
        with self._lock_database():
            query = "SELECT value FROM notes WHERE topic = ? AND key = ?"
            rows = self._db.execute(query, (topic, key)).fetchall()
        return rows[0][0] if rows else None

    def read(self, topic: str) -> dict[bytes, bytes]:
        with self._lock_database():
            return dict(self._db.execute("SELECT key, value FROM notes WHERE topic = ?", (topic,)))

    def put(self, topic: str, values: Mapping[bytes, bytes]) -> None:
        rows = [(topic, key, value, time.time()) for key, value in values.items()]
        with self._lock_database(), self._db:
            self._db.executemany("REPLACE INTO notes VALUES (?, ?, ?, ?)", rows)

    def forget(self, topic: str, keys: Iterable[bytes] | None = None) -> None:
        with self._lock_database(), self._db:
            if keys is None:
                self._db.execute("DELETE FROM notes WHERE topic = ?", (topic,))
            else:
                rows = [(topic, key) for key in keys]
                self._db.executemany("DELETE FROM notes WHERE topic = ? AND key = ?", rows)

    def read_prefixed(self, topic: str, prefix: bytes) -> list[bytes]:
        """The values of the keys that consist of `prefix` and some ASCII text."""
        with self._lock_database():
            query = "SELECT value FROM notes WHERE topic = ? AND key BETWEEN ? AND ?"
            return [row[0] for row in self._db.execute(query, (topic, prefix, prefix + b"\xff"))]

    def list_keys(self, topic: str) -> list[bytes]:
        """In the order in which they were last written."""
        with self._lock_database():
            query = "SELECT key FROM notes WHERE topic = ? ORDER BY written_s"
            return [row[0] for row in self._db.execute(query, (topic,))]

    def list_topics(self, pattern: str) -> list[str]:
        with self._lock_database():
            query = "SELECT DISTINCT topic FROM notes WHERE topic GLOB ?"
            return [row[0] for row in self._db.execute(query, (pattern,))]

    @contextmanager
    def lock_folder(self) -> Iterator[None]:
        """Keep other threads and commands from delivering to the folder. Not reentrant."""
        with self.lock("lock"):
            yield

    @contextmanager
    def lock(self, name: str) -> Iterator[None]:
        """Hold one of the folder's named locks, against other threads and commands."""
        with self._path.with_suffix(f".{name}").open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def close(self) -> None:
        with self._lock:
            self._db.close()

    @contextmanager
    def _lock_database(self) -> Iterator[None]:
        try:
            with self._lock:
                yield
        except NewerFormat as error:
            detail = f"the record of this folder's commands cannot be used: {error.detail}"
            raise Problem(
                "newer-history", detail, where=str(error.path), remedy=error.remedy
            ) from None
        except (OSError, sqlite3.Error) as error:
            detail = f"the record of this folder's commands cannot be used: {error}"
            remedy = "free some space, delete the file, or name another folder in ECONODE_CACHE"
            raise Problem("cache-unusable", detail, where=str(self._path), remedy=remedy) from None
