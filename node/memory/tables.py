"""The file memory.sqlite3: its tables, and the spaces (shared sets of notes) that it holds.

A space's roster lists its members. Its keeper records the roster's digest in a cell, which is a
small value that the committee agrees on.

Everything here blocks, and runs in the store's thread. The node's thread only reads a `LocalSpace`,
and calls its `follow`.

Each author appends entries to signed logs. An entry lists notes, whose bodies (contents) arrive and
are stored separately, so that they can be erased. A note is counted if its author may write it and
is within its quota. It is live if it is counted, its body is held, and no later note has replaced
it.
"""

import hashlib
import secrets
import sqlite3
import weakref
from collections import deque
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from identity.keys import PrivateKey
from node.machine.database import open_private
from node.memory.index import Index
from node.memory.schemas import PRIVATE, Regard
from protocols.memory.roster import MEMBER_ROLES, Roster, RosterMember, decode_roster

FILE = "memory.sqlite3"
VERSION = 2
TOUCHED_MAX = 10_000
AGENTS_TITLE = "local:agents"
"""The title of the agents' space. No user can give it, so no release can share that space."""
FORGOTTEN_PREFIX = "local:forgotten:"
"""Begins the title of a space with this account's notes that an editor has forgotten."""
IN_LIST = "IN (SELECT value FROM json_each(?))"
MISSING = "is_counted AND NOT is_held AND NOT is_erased"
"""SQL: whether a note's body has yet to arrive."""
_TABLES = (
    """CREATE TABLE spaces (number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB NOT NULL UNIQUE,
        name TEXT NOT NULL UNIQUE, keeper BLOB NOT NULL, title TEXT NOT NULL,
        revision INTEGER NOT NULL, roster BLOB)""",
    """CREATE TABLE proposals (space INTEGER NOT NULL, digest BLOB NOT NULL, data BLOB NOT NULL,
        UNIQUE (space, digest))""",
    """CREATE TABLE regards (space INTEGER NOT NULL, account BLOB NOT NULL, regard TEXT NOT NULL,
        UNIQUE (space, account))""",
    # One row for each author's log. Entries at positions below `writes` are valid, and those below
    # `edits` have an editor's rights. `fork` and `rival` are two conflicting entries for the
    # position `length`. `is_changed`: the log has changed since quotas were applied. `is_own`: this
    # very file began the log, and so holds all of it.
    """CREATE TABLE logs (number INTEGER PRIMARY KEY AUTOINCREMENT, space INTEGER NOT NULL,
        id BLOB NOT NULL, author BLOB NOT NULL, nonce BLOB NOT NULL, writes INTEGER NOT NULL,
        edits INTEGER NOT NULL, length INTEGER NOT NULL DEFAULT 0, ids INTEGER NOT NULL DEFAULT 0,
        notes INTEGER NOT NULL DEFAULT 0, bytes INTEGER NOT NULL DEFAULT 0, fork BLOB, rival BLOB,
        is_changed INTEGER NOT NULL DEFAULT 0, is_own INTEGER NOT NULL DEFAULT 0,
        UNIQUE (space, id))""",
    "CREATE INDEX logs_by_author ON logs (space, author)",
    """CREATE TABLE entries (log INTEGER NOT NULL, position INTEGER NOT NULL, digest BLOB NOT NULL,
        data BLOB NOT NULL, UNIQUE (log, position))""",
    # One row for each body that a log lists. The columns from `key` on come from the body.
    """CREATE TABLE notes (row INTEGER PRIMARY KEY AUTOINCREMENT, space INTEGER NOT NULL,
        id BLOB NOT NULL, log INTEGER NOT NULL, position INTEGER NOT NULL, size INTEGER NOT NULL,
        is_counted INTEGER NOT NULL DEFAULT 0, is_over INTEGER NOT NULL DEFAULT 0,
        is_held INTEGER NOT NULL DEFAULT 0, is_erased INTEGER NOT NULL DEFAULT 0,
        is_replaced INTEGER NOT NULL DEFAULT 0, is_live INTEGER NOT NULL DEFAULT 0,
        key TEXT, thread TEXT, origin BLOB, document TEXT, written_ms INTEGER, from_ms INTEGER,
        until_ms INTEGER, expires_ms INTEGER, UNIQUE (space, id))""",
    "CREATE INDEX notes_by_log ON notes (log, position)",
    "CREATE INDEX notes_live ON notes (space) WHERE is_live",
    f"CREATE INDEX notes_missing ON notes (space) WHERE {MISSING}",
    "CREATE INDEX notes_over ON notes (log) WHERE is_over",
    "CREATE INDEX notes_within ON notes (log, position) WHERE NOT is_over AND NOT is_erased",
    *(
        f"CREATE INDEX notes_by_{name} ON notes (space, {name}) WHERE {name} IS NOT NULL"
        for name in ("key", "thread", "origin", "document", "expires_ms")
    ),
    *(
        f"CREATE INDEX notes_live_by_{name} ON notes (space, {name})"
        f" WHERE is_live AND {name} IS NOT NULL"
        for name in ("key", "origin")
    ),
    "CREATE TABLE bodies (row INTEGER PRIMARY KEY, data BLOB NOT NULL, citation BLOB)",
    "CREATE TABLE tags (row INTEGER NOT NULL, tag TEXT NOT NULL, UNIQUE (row, tag))",
    "CREATE TABLE links (row INTEGER NOT NULL, kind TEXT NOT NULL, target TEXT NOT NULL)",
    "CREATE INDEX links_from ON links (row)",
    "CREATE INDEX links_to ON links (target)",
    # What logs say about notes: forget, useful or replace. Only a log's first such mark is kept: it
    # counts whenever a later one would, and so no log can pile up marks on a note.
    """CREATE TABLE marks (space INTEGER NOT NULL, target BLOB NOT NULL, kind TEXT NOT NULL,
        log INTEGER NOT NULL, position INTEGER NOT NULL, UNIQUE (space, target, kind, log))""",
    "CREATE INDEX marks_by_log ON marks (log, position)",
    # Each claim of a note to replace another, for histories.
    """CREATE TABLE successors (space INTEGER NOT NULL, target BLOB NOT NULL,
        successor BLOB NOT NULL, log INTEGER NOT NULL, position INTEGER NOT NULL)""",
    "CREATE INDEX successors_by_target ON successors (space, target)",
    "CREATE INDEX successors_by_id ON successors (successor)",
    "CREATE TABLE requests (key TEXT NOT NULL UNIQUE, ids BLOB NOT NULL)",
    "CREATE TABLE settings (name TEXT PRIMARY KEY, value INTEGER NOT NULL)",
)
FOLDER = (
    "replace(replace(replace(rtrim(key, replace(key, '/', '')), '/', char(1)), '%2F', '/'),"
    " '%25', '%')"
)
"""SQL: a key up to its last slash, in a form that sorts folders by name, level by level."""
_LATER_ADDITIONS = (
    # The API token that wrote a note of this node.
    "CREATE TABLE IF NOT EXISTS makers (row INTEGER PRIMARY KEY, token INTEGER NOT NULL)",
    # The spaces that this node has left, and keeps since no other member had all of their notes.
    "CREATE TABLE IF NOT EXISTS left_spaces (space INTEGER PRIMARY KEY)",
    # This account's notes that an editor has just forgotten, each with the name of its space.
    "CREATE TABLE IF NOT EXISTS rescued (name TEXT NOT NULL, data BLOB NOT NULL)",
    "CREATE INDEX IF NOT EXISTS notes_live_by_time ON notes (space, written_ms) WHERE is_live",
    f"""CREATE INDEX IF NOT EXISTS notes_live_by_folder ON notes (space, {FOLDER})
        WHERE is_live AND key IS NOT NULL""",
)


@dataclass(slots=True, eq=False)
class LocalSpace:
    """A space of which this node holds a copy. `name` is its name on this node, and `title` is the
    name that its keeper gave it.
    """

    number: int
    id: bytes
    name: str
    keeper: bytes
    title: str
    revision: int
    """The highest revision of the keeper's cell that this node has seen."""
    roster: Roster | None = None
    digest: bytes = b""
    """The digest of `roster`."""
    recorded: bytes | None = None
    """The digest in the keeper's cell."""
    members: dict[bytes, RosterMember] = field(default_factory=dict)
    regards: dict[bytes, Regard] = field(default_factory=dict)
    version: int = field(default_factory=lambda: secrets.randbits(52))
    nonce: bytes | None = None
    """The nonce that identifies the log which this process writes."""
    touched: deque[int] = field(default_factory=lambda: deque(maxlen=TOUCHED_MAX))
    """The database rows of the latest operations on shared documents that may have been added or
    removed. Documents are stored like notes, as a series of operations.
    """
    changes: int = 0
    """How many rows were ever put into `touched`."""
    is_leaving: bool = False
    """Whether this node is handing its notes over. It then writes none, and vouches for none."""
    is_left: bool = False
    """Whether the owner has left this space, and keeps a read-only copy that is not replicated."""

    @property
    def is_for_forgotten(self) -> bool:
        return self.title.startswith(FORGOTTEN_PREFIX)

    @property
    def is_replicated(self) -> bool:
        return not (self.is_private or self.is_left)

    @property
    def is_private(self) -> bool:
        """Whether its notes never leave this node."""
        return self.name == PRIVATE or self.title == AGENTS_TITLE or self.is_for_forgotten

    @property
    def is_current(self) -> bool:
        return self.is_private or self.digest == self.recorded

    def get_role(self, account: bytes) -> str | None:
        member = self.members.get(account)
        return None if member is None else member.role

    def may_read(self, account: bytes) -> bool:
        role = self.get_role(account)
        is_public = self.roster is not None and self.roster.is_public
        return role in MEMBER_ROLES or (is_public and role is None)

    def follow(self, digest: bytes | None, revision: int) -> None:
        """Record the roster digest in the keeper's cell. Older revisions are ignored: a ledger that
        catches up after a loss replays former rosters, which would restore removed accounts'
        rights."""
        self.recorded = digest if revision >= self.revision or digest == self.digest else None
        self.revision = max(self.revision, revision)

    def record_document_changes(self, rows: Collection[int]) -> None:
        self.touched += rows
        self.changes += len(rows)

    def set_roster(self, data: bytes) -> None:
        self.roster = decode_roster(data)
        self.members = {member.account: member for member in self.roster.members}
        self.digest = hashlib.sha256(data).digest()


class NoteTables:
    """The open database, with its spaces. Opening it raises OSError, sqlite3.Error or Problem."""

    def __init__(self, path: Path, key: PrivateKey, bytes_max: int) -> None:
        self.key = key
        self.bytes_max = bytes_max
        self.db = open_private(path, _TABLES, VERSION, "newer-memory")
        try:
            self.db.execute("PRAGMA cache_size = -16384")
            # Raise the file's version, so that the first release of Econode refuses to open it.
            if self.one("PRAGMA user_version") < VERSION:
                self.db.execute(f"PRAGMA user_version = {VERSION}")
            for statement in _LATER_ADDITIONS:
                self.db.execute(statement)
            self.index = Index(self.db)
            self.spaces: dict[bytes, LocalSpace] = {}
            """The spaces by id. The dict is replaced, never changed, so another thread can read it.
            """
            self._read_spaces()
            self._detect_copied_file(path)
        except BaseException:  # nobody else could close the connection
            self.db.close()
            raise
        weakref.finalize(self, self.db.close)  # close it no earlier: services may be restarted

    def _detect_copied_file(self, path: Path) -> None:
        """Detect by its inode that the file was restored or copied. Such a file may lack entries of
        logs that this node wrote, so `is_own` is cleared on all logs, and none is continued.
        """
        if self.get_setting("inode") != (inode := path.stat().st_ino % (1 << 63)):
            with self.change():
                self.all("UPDATE logs SET is_own = 0")
                self.put_setting("inode", inode)

    def _read_spaces(self) -> None:
        spaces = {}
        left = set(self.column("SELECT space FROM left_spaces"))
        for *columns, roster in self.all("SELECT * FROM spaces"):
            space_id = columns[1]
            space = self.spaces.get(space_id) or LocalSpace(*columns)
            space.name = columns[2]
            space.is_left = space.number in left
            if roster is None:
                space.roster = None
                space.members = {}
                space.digest = b""
            else:
                space.set_roster(roster)
            regards = "SELECT account, regard FROM regards WHERE space = ?"
            space.regards = dict(self.all(regards, space.number))
            spaces[space.id] = space
        self.spaces = spaces

    @contextmanager
    def change(self) -> Iterator[None]:
        """Run the block in a transaction. Nested blocks share the outermost one's transaction,
        which is committed to disk when that block ends.
        """
        if self.db.in_transaction:
            yield
            return
        self.db.execute("BEGIN IMMEDIATE")
        try:
            yield
            self.db.execute("COMMIT")
        except BaseException:  # reload the spaces, so that they match the file
            if self.db.in_transaction:
                self.db.execute("ROLLBACK")
            self._read_spaces()
            raise

    def all(self, sql: str, *parameters: object) -> list[Any]:
        return self.db.execute(sql, parameters).fetchall()

    def column(self, sql: str, *parameters: object) -> list[Any]:
        return [row[0] for row in self.db.execute(sql, parameters)]

    def one(self, sql: str, *parameters: object) -> Any:
        """The first column of the first row, or None."""
        return next(iter(self.column(sql, *parameters)), None)

    def count_bytes(self) -> int:
        pages = self.one("PRAGMA page_count") - self.one("PRAGMA freelist_count")
        return int(pages * self.one("PRAGMA page_size"))

    def is_full(self) -> bool:
        return self.count_bytes() >= self.bytes_max

    def get_setting(self, name: str) -> int | None:
        value: int | None = self.one("SELECT value FROM settings WHERE name = ?", name)
        return value

    def put_setting(self, name: str, value: int) -> None:
        self.all("INSERT OR REPLACE INTO settings VALUES (?, ?)", name, value)

    def add_space(self, id_: bytes, name: str, keeper: bytes, title: str) -> LocalSpace:
        self.all("INSERT INTO spaces VALUES (NULL, ?, ?, ?, ?, 0, NULL)", id_, name, keeper, title)
        self._read_spaces()
        return self.spaces[id_]

    def set_left(self, space: LocalSpace, is_left: bool, name: str) -> None:
        """Turn a space into a copy that is not replicated, or back, and rename it."""
        with self.change():
            self.all("UPDATE spaces SET name = ? WHERE number = ?", name, space.number)
            self.all("DELETE FROM left_spaces WHERE space = ?", space.number)
            if is_left:
                self.all("INSERT INTO left_spaces VALUES (?)", space.number)
        space.version += 1
        self._read_spaces()

    def drop_space(self, space: LocalSpace) -> None:
        with self.change():
            self.index.drop(space.id)
            for table, column, parent, key in (
                *((name, "row", "notes", "row") for name in ("bodies", "tags", "links", "makers")),
                ("entries", "log", "logs", "number"),
            ):
                condition = f"{column} IN (SELECT {key} FROM {parent} WHERE space = ?)"
                self.all(f"DELETE FROM {table} WHERE {condition}", space.number)
            for table in ("notes", "marks", "successors", "logs", "regards", "proposals"):
                self.all(f"DELETE FROM {table} WHERE space = ?", space.number)
            self.all("DELETE FROM left_spaces WHERE space = ?", space.number)
            self.all("DELETE FROM spaces WHERE number = ?", space.number)
            self.put_setting("must_scrub", 1)
        space.version += 1
        self._read_spaces()

    def scrub(self) -> None:
        """Leave no trace of erased bodies in the file or its write-ahead log.

        `secure_delete` misses the copies that stay behind when SQLite moves rows between pages, so
        the file is rewritten. Raises sqlite3.Error while a backup reads it.
        """
        with self.change():
            self.index.purge_removed()
        self.db.execute("VACUUM")
        if self.one("PRAGMA wal_checkpoint(TRUNCATE)"):
            raise sqlite3.OperationalError("another process is reading the file")
        self.put_setting("must_scrub", 0)
