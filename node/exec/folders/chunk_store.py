"""The chunks that a seller keeps for one buyer. No other buyer can learn of them.

SQLite has the chunks that came a few at a time, and the places of the others in `pack_files`.
A place may reach the disk before its pack does, so packs count as unsynced until `sync`. Those
that a crash has left so are verified before the store is used again.
"""

import sqlite3
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from itertools import compress
from pathlib import Path
from typing import Any

from econode.exec.formats import manifest
from econode.exec.formats.manifest import ManifestEntry, make_key, split_keys
from econode.exec.formats.messages import Lacking
from econode.machine.databases import Format, NewerFormat, open_database
from identity.errors import InvalidBytes
from node.exec.folders.pack_files import PackFiles, PackPosition

_FORMAT = Format(
    version=2,
    pragmas="""
        PRAGMA page_size = 16384; PRAGMA auto_vacuum = FULL;
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
        PRAGMA journal_size_limit = 33554432; PRAGMA cache_size = -49152;
    """,
    tables=(
        "CREATE TABLE IF NOT EXISTS chunks (key BLOB PRIMARY KEY, data BLOB NOT NULL)",
        "CREATE TABLE IF NOT EXISTS manifests (recipe BLOB PRIMARY KEY, used_s REAL NOT NULL)",
        """CREATE TABLE IF NOT EXISTS packed (
            key BLOB PRIMARY KEY, pack TEXT NOT NULL, offset INTEGER NOT NULL,
            checksum INTEGER NOT NULL
        ) WITHOUT ROWID""",
        "CREATE TABLE IF NOT EXISTS unsynced_packs (pack TEXT PRIMARY KEY)",
    ),
)
_KEYS_PER_QUERY = 500
_PACKED_BYTES_MIN = 256 << 10
_PACKED_PER_COMMIT = 64
"""Keys are random, so each batch changes pages all over the index, and a commit writes those. A
crash loses the places of the last batches; an order waits for `sync`."""


class NewerStore(OSError):
    """A newer release has written the store. Its message includes the remedy."""


class ChunkStore:
    """Stores chunks of files by key. A chunk is kept while a manifest (a folder's list of files)
    refers to it. Thread-safe; methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._packs = PackFiles(path.with_name(f"{path.name}-packs"))
        self._lock = threading.RLock()
        self._db: sqlite3.Connection | None = None
        self._eviction_suspensions = self._packed_batches = 0
        self.deletions = 0
        """Grows whenever chunks may have gone."""
        self.has_found_damage = False
        self._last_whole: tuple[bytes, int, Lacking] | None = None
        """A large manifest that lacked nothing at that count of deletions, and the response."""

    @contextmanager
    def _transaction(self, commits: bool = True) -> Iterator[sqlite3.Connection]:
        try:
            with self._lock:
                if self._db is None:
                    self._db = open_database(self._path, _FORMAT)
                    self._recover(self._db)
                with self._db if commits else nullcontext():
                    yield self._db
        except NewerFormat as error:
            raise NewerStore(0, f"{error.detail}; {error.remedy} on the seller's machine") from None
        except sqlite3.Error as error:
            self.close()
            raise OSError(0, f"its store of files has failed: {error}") from None

    def _recover(self, db: sqlite3.Connection) -> None:
        try:
            for keys in _group_keys(db, "packed JOIN unsynced_packs USING (pack)").values():
                self._read_or_drop(keys)
            with db:
                self._sync_packs(db)
        except OSError:
            self.close()
            raise

    def _sync_packs(self, db: sqlite3.Connection) -> None:
        if packs := [pack for (pack,) in db.execute("SELECT pack FROM unsynced_packs")]:
            self._packs.sync(packs)
            db.execute("DELETE FROM unsynced_packs")

    def close(self) -> None:
        with self._lock:
            if self._db is not None:
                with suppress(sqlite3.Error):  # the buyer sends those chunks again
                    self._db.commit()
                self._db.close()
                self._db = self._last_whole = None

    def count_bytes(self) -> int:
        files = self._path.parent.glob(f"{self._path.name}*")
        return sum(file.stat().st_size for file in files) + self._packs.total_bytes

    def put(self, chunks: dict[bytes, bytes]) -> None:
        """Store chunks under keys that the caller has computed."""
        with self._transaction(commits=False) as db:
            keys = list(compress(chunks, self.flag_lacking(list(chunks))))
            if manifest.count_bytes(b"".join(keys)) >= _PACKED_BYTES_MIN:
                self._pack(db, keys, [chunks[key] for key in keys])
                self._packed_batches += 1
                if self._packed_batches % _PACKED_PER_COMMIT:
                    return
            else:
                db.executemany("INSERT INTO chunks VALUES (?, ?)", ((x, chunks[x]) for x in keys))
            db.commit()

    def _pack(self, db: sqlite3.Connection, keys: list[bytes], chunks: list[bytes]) -> None:
        places = self._packs.append(chunks)
        db.execute("INSERT OR IGNORE INTO unsynced_packs VALUES (?)", (places[0].pack,))
        rows = ((key, *place) for key, place in zip(keys, places, strict=True))
        db.executemany("REPLACE INTO packed VALUES (?, ?, ?, ?)", rows)
        # An older file now has chunks that a release of its version would not find.
        db.execute(f"PRAGMA user_version = {_FORMAT.version}")

    def sync(self) -> None:
        """Make all that was stored survive a loss of power."""
        with self._transaction() as db:
            self._sync_packs(db)
            db.commit()
            db.execute("PRAGMA wal_checkpoint")

    def get(self, keys: Sequence[bytes]) -> list[bytes]:
        chunks = self._read_packed(keys)
        rows = self._select("key, data", "chunks", [key for key in keys if key not in chunks])
        chunks |= {key: data for key, data in rows if make_key(data) == key}
        if missing := [key for key in keys if key not in chunks]:
            if not all(self.flag_lacking(missing)):
                self._drop_damaged()
            raise OSError(0, "it no longer has a part of the files; run the command again")
        return [chunks[key] for key in keys]

    def _drop_damaged(self) -> None:
        """Verify the whole store. Damage seldom hits one chunk, and one upload must repair all."""
        with self._transaction() as db:
            self.has_found_damage = True
            for keys in _group_keys(db, "packed").values():
                self._read_or_drop(keys)
            rows = db.execute("SELECT key, data FROM chunks")
            self._delete([key for key, data in rows if make_key(data) != key])

    def _read_packed(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Those of the chunks that packs have, and that are intact."""
        with self._lock:  # an eviction moves chunks
            rows = list(self._select("key, pack, offset, checksum", "packed", keys))
            sizes = [manifest.count_bytes(row[0]) for row in rows]
            chunks = self._packs.read([PackPosition(*row[1:]) for row in rows], sizes)
        return {row[0]: chunk for row, chunk in zip(rows, chunks, strict=True) if chunk}

    def _read_or_drop(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Like `_read_packed`, and forget the damaged chunks."""
        chunks = self._read_packed(keys)
        self._delete([key for key in keys if key not in chunks])
        return chunks

    def flag_lacking(self, keys: Sequence[bytes]) -> bytes:
        """One byte for each key: 1 if its chunk is missing, else 0."""
        present = {key for (key,) in self._select("key", "packed", keys)}
        rest = [key for key in keys if key not in present]
        present.update(key for (key,) in self._select("key", "chunks", rest))
        return bytes(key not in present for key in keys)

    def _select(self, columns: str, table: str, keys: Sequence[bytes]) -> Iterator[Any]:
        for start in range(0, len(keys), _KEYS_PER_QUERY):
            batch = keys[start : start + _KEYS_PER_QUERY]
            query = f"SELECT {columns} FROM {table} WHERE key IN ({','.join('?' * len(batch))})"
            with self._transaction(commits=False) as db:
                rows = db.execute(query, batch).fetchall()
            yield from rows

    def _delete(self, keys: Sequence[bytes]) -> None:
        with self._transaction() as db:
            self.deletions += 1
            for table in ("chunks", "packed"):
                db.executemany(f"DELETE FROM {table} WHERE key = ?", ((key,) for key in keys))

    def _compact_packs(self) -> None:
        """Leave no byte of a deleted chunk on the disk. Empty packs go first, which makes room."""
        with self._transaction() as db:
            keys_by_pack = _group_keys(db, "packed")
        self._packs.begin_new_pack()
        sizes = self._packs.measure()
        self._packs.remove(sizes.keys() - keys_by_pack.keys())
        for pack, keys in keys_by_pack.items():
            if manifest.count_bytes(b"".join(keys)) != sizes.get(pack):
                if chunks := self._read_or_drop(keys):
                    with self._transaction() as db:
                        self._pack(db, list(chunks), list(chunks.values()))
                        self._sync_packs(db)  # their old places hold until then
                    self.sync()
                self._packs.remove([pack])

    def read_manifest(self, recipe: bytes) -> list[ManifestEntry]:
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
        self, recipe: bytes, read_manifest: Callable[[bytes], list[ManifestEntry]] | None = None
    ) -> tuple[Lacking, int]:
        """The missing chunks, and their size: the manifest's until it is whole, then the files'."""
        if (whole := self._last_whole) and whole[:2] == (recipe, self.deletions):
            self.note_use(recipe)
            return whole[2], 0
        deletions = self.deletions
        keys = list(dict.fromkeys(split_keys(recipe)))
        flags = self.flag_lacking(keys)
        if has_manifest := not any(flags):
            keys = manifest.list_keys((read_manifest or self.read_manifest)(recipe))
            flags = self.flag_lacking(keys)
            self.note_use(recipe)
            if len(keys) > _KEYS_PER_QUERY and not any(flags):
                self._last_whole = recipe, deletions, Lacking(True, flags)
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
            stored = db.execute("SELECT key FROM chunks UNION ALL SELECT key FROM packed")
            self._delete([key for (key,) in stored if key not in referenced])
            self._compact_packs()
        self.close()  # this shrinks the files
        return True


def _group_keys(db: sqlite3.Connection, table: str) -> dict[str, list[bytes]]:
    """The keys in each pack, in their order there."""
    keys_by_pack = defaultdict[str, list[bytes]](list)
    for key, pack in db.execute(f"SELECT key, pack FROM {table} ORDER BY pack, offset"):
        keys_by_pack[pack].append(key)
    return keys_by_pack
