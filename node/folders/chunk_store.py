"""The chunks that a seller keeps for one buyer, in SQLite. No other buyer can learn of them."""

import sqlite3
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import compress
from pathlib import Path

from econode.formats.commands import manifest
from econode.formats.commands.manifest import Entry, make_key, split_keys
from econode.formats.commands.messages import Lacking
from econode.machine.databases import Format, NewerFormat, open_database
from identity.errors import InvalidBytes

_FORMAT = Format(
    version=1,
    pragmas="""
        PRAGMA page_size = 16384; PRAGMA auto_vacuum = FULL;
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
        PRAGMA journal_size_limit = 33554432;
    """,
    tables=(
        "CREATE TABLE IF NOT EXISTS chunks (key BLOB PRIMARY KEY, data BLOB NOT NULL)",
        "CREATE TABLE IF NOT EXISTS manifests (recipe BLOB PRIMARY KEY, used_s REAL NOT NULL)",
    ),
)
_KEYS_PER_QUERY = 500


class NewerStore(OSError):
    """A newer release has written the store. Its message includes the remedy."""


class ChunkStore:
    """Stores chunks of files by key. A chunk is kept while a manifest (a folder's list of files)
    refers to it. Thread-safe; methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.RLock()
        self._db: sqlite3.Connection | None = None
        self._eviction_suspensions = 0
        self.deletions = 0
        """Grows whenever chunks may have gone."""

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            with self._lock:
                if self._db is None:
                    self._db = open_database(self._path, _FORMAT)
                with self._db:
                    yield self._db
        except NewerFormat as error:
            raise NewerStore(0, f"{error.detail}; {error.remedy} on the seller's machine") from None
        except sqlite3.Error as error:
            self.close()
            raise OSError(0, f"its store of files has failed: {error}") from None

    def close(self) -> None:
        with self._lock:
            if self._db is not None:
                self._db.close()
                self._db = None

    def count_bytes(self) -> int:
        return sum(file.stat().st_size for file in self._path.parent.glob(f"{self._path.name}*"))

    def put(self, chunks: dict[bytes, bytes]) -> None:
        with self._transaction() as db:
            db.executemany("INSERT OR IGNORE INTO chunks VALUES (?, ?)", chunks.items())

    def sync(self) -> None:
        """Make all that was stored survive a loss of power."""
        with self._transaction() as db:
            db.execute("PRAGMA wal_checkpoint")

    def get(self, keys: Sequence[bytes]) -> list[bytes]:
        chunks = dict(self._select("key, data", keys))
        for key in keys:
            if key not in chunks or make_key(chunks[key]) != key:
                self._delete([key])
                raise OSError(0, "it no longer has a part of the files; run the command again")
        return [chunks[key] for key in keys]

    def flag_lacking(self, keys: Sequence[bytes]) -> bytes:
        """One byte for each key: 1 if its chunk is missing, else 0."""
        present = dict(self._select("key, NULL", keys))
        return bytes(key not in present for key in keys)

    def _select(self, columns: str, keys: Sequence[bytes]) -> Iterator[tuple[bytes, bytes]]:
        for start in range(0, len(keys), _KEYS_PER_QUERY):
            batch = keys[start : start + _KEYS_PER_QUERY]
            query = f"SELECT {columns} FROM chunks WHERE key IN ({','.join('?' * len(batch))})"
            with self._transaction() as db:
                rows = db.execute(query, batch).fetchall()
            yield from rows

    def _delete(self, keys: Iterable[bytes]) -> None:
        with self._transaction() as db:
            self.deletions += 1
            db.executemany("DELETE FROM chunks WHERE key = ?", ((key,) for key in keys))

    def read_manifest(self, recipe: bytes) -> list[Entry]:
        """Decode the manifest whose chunks' keys `recipe` lists. May raise InvalidBytes."""
        manifest.check_size(recipe)
        return manifest.decode_manifest(b"".join(self.get(split_keys(recipe))))

    def note_use(self, recipe: bytes) -> None:
        with self._transaction() as db:
            db.execute("REPLACE INTO manifests VALUES (?, ?)", (recipe, time.time()))

    def forget_use(self, recipes: Iterable[bytes]) -> None:
        """Let the next eviction delete these manifests, however recently they were used."""
        with self._transaction() as db:
            db.executemany("DELETE FROM manifests WHERE recipe = ?", ((x,) for x in recipes))

    def list_lacking(
        self, recipe: bytes, read_manifest: Callable[[bytes], list[Entry]] | None = None
    ) -> tuple[Lacking, int]:
        """The missing chunks, and their size: the manifest's until it is whole, then the files'."""
        keys = list(dict.fromkeys(split_keys(recipe)))
        flags = self.flag_lacking(keys)
        if has_manifest := not any(flags):
            keys = manifest.list_keys((read_manifest or self.read_manifest)(recipe))
            flags = self.flag_lacking(keys)
            self.note_use(recipe)
        return Lacking(has_manifest, flags), manifest.count_bytes(b"".join(compress(keys, flags)))

    @contextmanager
    def suspend_eviction(self) -> Iterator[None]:
        """Keep all chunks during the block, which stores some that no manifest names yet."""
        with self._lock:
            self._eviction_suspensions += 1
        try:
            yield
        finally:
            with self._lock:
                self._eviction_suspensions -= 1

    def evict(self, used_before_s: float, needed: set[bytes]) -> bool:
        """Delete the chunks that neither a recently used nor a `needed` manifest names.

        False if eviction is suspended.
        """
        with self._transaction() as db:
            if self._eviction_suspensions:
                return False
            db.execute("DELETE FROM manifests WHERE used_s < ?", (used_before_s,))
            referenced = set[bytes]()
            for recipe in needed | {row[0] for row in db.execute("SELECT recipe FROM manifests")}:
                keys = split_keys(recipe)
                referenced.update(keys)
                if not any(self.flag_lacking(keys)):
                    with suppress(InvalidBytes):  # an invalid manifest keeps nothing
                        referenced.update(manifest.list_keys(self.read_manifest(recipe)))
            self._delete(
                [key for (key,) in db.execute("SELECT key FROM chunks") if key not in referenced]
            )
        self.close()  # this shrinks the files
        return True
