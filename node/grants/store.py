"""The database grants.sqlite3: the API's access tokens, and their reserved credits (holds)."""

import sqlite3
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec
from msgspec.structs import astuple, replace

from node.grants.records import CreditHold, Grant
from node.machine.database import explain_damage, open_private
from node.problem import Problem

VERSION = 1
_TABLES = (
    """CREATE TABLE grants (
    id INTEGER PRIMARY KEY,
    name TEXT NOT NULL,
    digest BLOB NOT NULL,
    may TEXT NOT NULL,
    most INTEGER,
    period TEXT,
    created_ms INTEGER NOT NULL,
    expires_ms INTEGER,
    revoked_ms INTEGER,
    used_ms INTEGER,
    began_ms INTEGER NOT NULL,
    spent INTEGER NOT NULL
) STRICT""",
    """CREATE TABLE holds (
    operation BLOB NOT NULL,
    item INTEGER NOT NULL,
    holder INTEGER NOT NULL,
    committee BLOB NOT NULL,
    nonce INTEGER NOT NULL,
    position INTEGER NOT NULL,
    kind TEXT NOT NULL,
    subject BLOB NOT NULL,
    most INTEGER NOT NULL,
    executed INTEGER NOT NULL,
    PRIMARY KEY (operation, item)
) STRICT, WITHOUT ROWID""",
)
_LIST_FIELDS = ("spaces", "origins")
"""The fields of `Grant` that are lists. Each is stored in a separate table of that name, so that
earlier releases, which lack these fields, can still read the file.
"""
_LIST_TABLE = "CREATE TABLE IF NOT EXISTS {} (holder INTEGER NOT NULL, name TEXT NOT NULL) STRICT"
_MAKERS_TABLE = """CREATE TABLE IF NOT EXISTS task_makers (
    number INTEGER PRIMARY KEY, task BLOB NOT NULL UNIQUE, holder INTEGER NOT NULL
) STRICT"""
"""Which token submitted each task. A hold says that too, but ends with its task."""
TASK_MAKERS_MAX = 200_000
_DIGEST_BYTES = 32
_MODELS_MARK = b"models"
"""A token for models is stored with the level `read`, and with this mark after its digest.

Releases up to 0.4.0 do not start on a file with an unknown level. They keep a marked token and can
revoke it, but match no secret with it, so it gains no right there.
"""
HoldKey = tuple[bytes, int]
"""An operation's digest, and the index of a hold within it."""


@dataclass(frozen=True, slots=True)
class GrantChanges:
    """The rows to write; a value of None deletes its row."""

    grants: Mapping[int, Grant | None]
    holds: Mapping[HoldKey, CreditHold | None]


class GrantStore:
    """The open database. Its columns are the fields of Grant and Hold, in that order."""

    def __init__(self, path: Path) -> None:
        """Open or create it. Raises Problem."""
        self._path = path
        try:
            self._db = open_private(path, _TABLES, VERSION, "newer-tokens")
            for table in _LIST_FIELDS:
                self._db.execute(_LIST_TABLE.format(table))
            self._db.execute(_MAKERS_TABLE)
        except (OSError, sqlite3.Error) as error:
            raise self._explain(error) from None

    def read(self) -> tuple[list[Grant], list[CreditHold]]:
        """All tokens and holds. Raises Problem."""
        try:
            grants = self._db.execute("SELECT * FROM grants ORDER BY created_ms, id").fetchall()
            holds = self._db.execute(
                "SELECT * FROM holds ORDER BY position, nonce, item"
            ).fetchall()
            grant_fields = [_name(Grant, row) for row in grants]
            for fields in grant_fields:
                for table in _LIST_FIELDS:
                    query = f"SELECT name FROM {table} WHERE holder = ?"
                    fields[table] = [name for (name,) in self._db.execute(query, (fields["id"],))]
            return (
                [_from_stored(msgspec.convert(fields, Grant)) for fields in grant_fields],
                [
                    msgspec.convert(_name(CreditHold, row), CreditHold, strict=False)
                    for row in holds
                ],
            )
        except (sqlite3.Error, msgspec.ValidationError) as error:
            raise self._explain(error) from None

    def read_maker(self, task: bytes) -> int | None:
        """The id of the token that submitted a task. Raises Problem."""
        query = "SELECT holder FROM task_makers WHERE task = ?"
        try:
            return next((int(id_) for (id_,) in self._db.execute(query, (task,)).fetchall()), None)
        except sqlite3.Error as error:
            raise self._explain(error) from None

    def write(self, changes: GrantChanges) -> None:
        """Write the changes in one durable transaction. After sqlite3.Error nothing has changed."""
        if not changes.grants and not changes.holds:
            return
        self._db.execute("BEGIN IMMEDIATE")
        try:
            deleted_grants = [(id_,) for id_, grant in changes.grants.items() if grant is None]
            self._db.executemany("DELETE FROM grants WHERE id = ?", deleted_grants)
            deleted_holds = [key for key, hold in changes.holds.items() if hold is None]
            self._db.executemany(
                "DELETE FROM holds WHERE operation = ? AND item = ?", deleted_holds
            )
            updated = [_to_stored(grant) for grant in changes.grants.values() if grant]
            stored_field_count = Grant.__struct_fields__.index("reserved")
            self._replace("grants", [astuple(grant)[:stored_field_count] for grant in updated])
            changed_ids = [(id_,) for id_ in changes.grants]
            for table in _LIST_FIELDS:
                self._db.executemany(f"DELETE FROM {table} WHERE holder = ?", changed_ids)
                self._replace(
                    table, [(grant.id, name) for grant in updated for name in getattr(grant, table)]
                )
            self._replace("holds", [astuple(hold) for hold in changes.holds.values() if hold])
            self._add_makers([x for x in changes.holds.values() if x and x.kind == "task"])
            self._db.execute("COMMIT")
        except sqlite3.Error:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            raise

    def close(self) -> None:
        self._db.close()

    def _add_makers(self, holds: Sequence[CreditHold]) -> None:
        self._replace("task_makers", [(None, hold.subject, hold.grant) for hold in holds])
        if holds:
            self._db.execute(
                "DELETE FROM task_makers WHERE number <= (SELECT max(number) FROM task_makers) - ?",
                (TASK_MAKERS_MAX,),
            )

    def _replace(self, table: str, rows: Sequence[Sequence[object]]) -> None:
        if rows:
            placeholders = ", ".join("?" * len(rows[0]))
            self._db.executemany(f"INSERT OR REPLACE INTO {table} VALUES ({placeholders})", rows)

    def _explain(self, error: Exception) -> Problem:
        return explain_damage(error, self._path, "tokens", "econode token new")


def _to_stored(grant: Grant) -> Grant:
    if grant.may == "models":
        return replace(grant, may="read", digest=grant.digest + _MODELS_MARK)
    return grant


def _from_stored(grant: Grant) -> Grant:
    if grant.digest[_DIGEST_BYTES:] == _MODELS_MARK:
        return replace(grant, may="models", digest=grant.digest[:_DIGEST_BYTES])
    return grant


def _name(kind: type[msgspec.Struct], row: Sequence[object]) -> dict[str, object]:
    return dict(zip(kind.__struct_fields__, row, strict=False))
