"""Records which API token submitted each A2A task, and in which A2A context (conversation), in the
file `a2a.sqlite3` in the node's home directory."""

import hashlib
import os
import weakref
from dataclasses import dataclass
from pathlib import Path

from econode.machine.databases import Format, open_database
from econode.work import FINAL_STATES

FILE = "a2a.sqlite3"
TASKS_MAX = 100_000
"""The most tasks that are remembered per token; the oldest are forgotten first."""
FORMAT = Format(
    version=1,
    tables=(
        """CREATE TABLE IF NOT EXISTS tasks (
            holder BLOB NOT NULL, task TEXT NOT NULL, number INTEGER NOT NULL,
            context TEXT NOT NULL, state TEXT NOT NULL, changed_ms INTEGER NOT NULL,
            PRIMARY KEY (holder, task))""",
        "CREATE INDEX IF NOT EXISTS by_change ON tasks (holder, changed_ms, number)",
        "CREATE INDEX IF NOT EXISTS by_number ON tasks (holder, number)",
    ),
)


@dataclass(frozen=True, slots=True)
class A2aTaskRow:
    """One recorded A2A task. `changed_ms` is its end time, or its opening time while unfinished."""

    task: str
    context: str
    changed_ms: int
    number: int


class TaskBook:
    """The database that records which API token submitted each A2A task. It is in the node's home
    directory or, if there is none, in memory.

    Tokens are stored only as hashes. Methods raise sqlite3.Error and OSError; the constructor also
    raises NewerFormat.
    """

    def __init__(self, home: Path | None = None) -> None:
        if home is not None:
            os.close(os.open(home / FILE, os.O_CREAT | os.O_RDWR, 0o600))
        self._db = open_database(home / FILE if home else None, FORMAT)
        weakref.finalize(self, self._db.close)

    def add(self, token: str, task: str, context: str, now_ms: int) -> None:
        """Record which API token submitted a task. A task that is already recorded is left
        unchanged."""
        token_hash = _digest(token)
        with self._db:
            last_number_query = "SELECT coalesce(max(number), 0) FROM tasks WHERE holder = ?"
            number = self._db.execute(last_number_query, (token_hash,)).fetchone()[0] + 1
            row = (token_hash, task, number, context, "opened", now_ms)
            self._db.execute("INSERT OR IGNORE INTO tasks VALUES (?, ?, ?, ?, ?, ?)", row)
            expired = (token_hash, number - TASKS_MAX)
            self._db.execute("DELETE FROM tasks WHERE holder = ? AND number <= ?", expired)

    def has(self, token: str, task: str) -> bool:
        query = "SELECT 1 FROM tasks WHERE holder = ? AND task = ?"
        return self._db.execute(query, (_digest(token), task)).fetchone() is not None

    def note(self, token: str, task: str, state: str, ended_ms: int | None) -> None:
        with self._db:
            self._db.execute(
                "UPDATE tasks SET state = ?1, changed_ms = coalesce(?2, changed_ms)"
                " WHERE holder = ?3 AND task = ?4 AND state != ?1",
                (state, ended_ms, _digest(token), task),
            )

    def forget(self, token: str, task: str) -> None:
        with self._db:
            query = "DELETE FROM tasks WHERE holder = ? AND task = ?"
            self._db.execute(query, (_digest(token), task))

    def list_unfinished(self, token: str) -> list[str]:
        """Return the ids of the tasks that an API token submitted and that were unfinished when
        last seen."""
        query = "SELECT task FROM tasks WHERE holder = ? AND state NOT IN (?, ?, ?)"
        return [task for (task,) in self._db.execute(query, (_digest(token), *FINAL_STATES))]

    def find(
        self,
        token: str,
        *,
        context: str,
        states: list[str] | None,
        since_ms: int,
        before: tuple[int, int],
        limit: int,
    ) -> tuple[list[A2aTaskRow], int]:
        """Return one page of the tasks that an API token submitted, most recently changed first,
        and the total number of matches.

        `before` is the (changed_ms, number) of the previous page's last row.
        """
        where = "FROM tasks WHERE holder = ? AND changed_ms >= ? AND ? IN ('', context)"
        values = [_digest(token), since_ms, context, *(states or ())]
        if states is not None:
            where += f" AND state IN ({', '.join('?' * len(states))})"
        (total,) = self._db.execute(f"SELECT count(*) {where}", values).fetchone()
        rows = self._db.execute(
            f"SELECT task, context, changed_ms, number {where} AND (changed_ms, number) < (?, ?)"
            " ORDER BY changed_ms DESC, number DESC LIMIT ?",
            [*values, *before, limit],
        )
        return [A2aTaskRow(*row) for row in rows], total


def _digest(token: str) -> bytes:
    return hashlib.sha256(token.encode()).digest()
