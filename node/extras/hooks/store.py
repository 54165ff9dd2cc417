"""The file hooks.sqlite3, with the webhooks and their delivery progress. It stores no events."""

import sqlite3
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import astuple

from node.extras.hooks.records import HookTarget
from node.machine.database import explain_damage, open_private
from node.problem import Problem

VERSION = 1
_TABLE = """CREATE TABLE hooks (
    name TEXT PRIMARY KEY,
    url TEXT NOT NULL,
    topics TEXT NOT NULL,
    committee TEXT NOT NULL,
    secret BLOB NOT NULL,
    created_ms INTEGER NOT NULL,
    position INTEGER NOT NULL,
    item INTEGER NOT NULL,
    taken_ms INTEGER,
    failed_ms INTEGER,
    failure TEXT NOT NULL
) STRICT"""
_JOBS_TABLE = """CREATE TABLE IF NOT EXISTS job_hooks (
    secret BLOB PRIMARY KEY,
    job_end INTEGER NOT NULL
) STRICT"""
"""The hooks with the topic `jobs`. Release 0.4.0 would not start with that topic in `hooks`."""


class HookStore:
    """Stores webhooks and their delivery progress in the database `hooks.sqlite3`.

    The columns of both tables, joined, are the fields of `HookTarget`, in order.
    """

    def __init__(self, path: Path) -> None:
        """Open or create the database. Raises Problem."""
        self._path = path
        try:
            self._db = open_private(path, [_TABLE], VERSION, "newer-hooks")
            self._db.execute(_JOBS_TABLE)
        except (OSError, sqlite3.Error) as error:
            raise self._explain(error) from None

    def read(self) -> list[HookTarget]:
        """Read all webhooks. Raises Problem."""
        try:
            rows = self._db.execute("SELECT * FROM hooks LEFT JOIN job_hooks USING (secret)")
            return [_decode_row(row) for row in rows.fetchall()]
        except (sqlite3.Error, msgspec.ValidationError) as error:
            raise self._explain(error) from None

    def add(self, target: HookTarget) -> None:
        """Store a new webhook durably. Raises sqlite3.Error."""
        name, url, topics, *others, job_end = astuple(target)
        if "jobs" in topics:  # first, since this row means nothing without the other
            self._db.execute("INSERT INTO job_hooks VALUES (?, ?)", (target.secret, job_end))
        row = (name, url, " ".join(topic for topic in topics if topic != "jobs"), *others)
        self._db.execute(f"INSERT INTO hooks VALUES ({', '.join('?' * len(row))})", row)

    def remove(self, name: str) -> None:
        """Delete a webhook durably. Raises sqlite3.Error."""
        with self._db:
            self._db.execute("BEGIN")
            self._db.execute("DELETE FROM hooks WHERE name = ?", (name,))
            self._db.execute("DELETE FROM job_hooks WHERE secret NOT IN (SELECT secret FROM hooks)")

    def update(self, target: HookTarget) -> None:
        """Save a webhook's progress, if the webhook still exists. Raises sqlite3.Error.

        A power cut may undo the last updates; those events are then sent again.
        """
        self._db.execute("PRAGMA synchronous = NORMAL")  # no fsync: this runs for each event
        try:
            self._db.execute(
                "UPDATE hooks SET position = ?, item = ?, taken_ms = ?, failed_ms = ?, failure = ? "
                "WHERE name = ?",
                (*astuple(target)[-6:-1], target.name),
            )
            self._db.execute(
                "UPDATE job_hooks SET job_end = ? WHERE secret = ?", (target.job_end, target.secret)
            )
        finally:
            self._db.execute("PRAGMA synchronous = FULL")

    def close(self) -> None:
        self._db.close()

    def _explain(self, error: Exception) -> Problem:
        return explain_damage(error, self._path, "hooks", "econode hook add")


def _decode_row(row: tuple[Any, ...]) -> HookTarget:
    fields = dict(zip(HookTarget.__struct_fields__, row, strict=True))
    fields["topics"] = fields["topics"].split()
    if fields["job_end"] is None:
        del fields["job_end"]
    else:
        fields["topics"].append("jobs")
    return msgspec.convert(fields, HookTarget)
