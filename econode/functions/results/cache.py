"""An Executor's cache of earlier results, in an SQLite database.

It also records the task that was opened for each unfinished call, so that a restarted program waits
for that task and does not pay again.

A call is one run of a submitted function; a task is the auctioned work by which a seller runs it. A
result's checks say how it was verified. Spot checks run only a sample of a seller's calls again.
"""

import json
import shutil
import sqlite3
import threading
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from econode.errors import Error
from econode.functions.calls import OWN, FunctionCall, FunctionOutcome
from econode.functions.progress import warn
from econode.functions.scheduling.model import BY_BUYER, TRUSTED, UNCHECKED
from econode.machine.databases import Format, NewerFormat, open_database
from econode.tasks.record import InputLocation

UNUSED_SECONDS_MAX = 30 * 86_400
CHECK_RANKS = {"none": 1, "spot": 2, TRUSTED: 2, BY_BUYER: 2, "all": 3, OWN: 4}
"""The rank of each kind of check, from no check at all to a run on this machine (`OWN`).

A result is reused only if its checks rank at least as high as the requested ones.
"""
_FORMAT = Format(
    version=1,
    pragmas="PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;",
    tables=(
        """CREATE TABLE IF NOT EXISTS calls (
            key BLOB PRIMARY KEY, checks TEXT NOT NULL, tolerance REAL NOT NULL,
            used_s INTEGER NOT NULL, task TEXT NOT NULL, number INTEGER NOT NULL,
            count INTEGER NOT NULL, executor TEXT, files TEXT, body BLOB
        )""",
    ),
)


class ResultCache:
    """The cache in `folder`, for an Executor with the given `checks`, `tolerance` and `avoid` list.

    A failed write only warns, so that a result that was paid for still reaches the program.
    """

    def __init__(
        self, folder: Path, checks: str, tolerance: float, avoid: Collection[str] = ()
    ) -> None:
        self._folder = folder
        self._checks = checks
        self._tolerance = tolerance
        self._avoid = set(avoid)
        self._has_warned = False
        self._lock = threading.Lock()
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._db = open_database(
                folder / "calls.sqlite3", _FORMAT, timeout_s=60, isolation_level=None
            )
            oldest_s = time.time() - UNUSED_SECONDS_MAX
            for (key,) in self._execute(
                "SELECT key FROM calls WHERE used_s < ? AND files != '[]'", oldest_s
            ):
                shutil.rmtree(folder / key.hex(), ignore_errors=True)
            self._execute("DELETE FROM calls WHERE used_s < ?", oldest_s)
        except NewerFormat as error:
            detail = f"the cache of results cannot be opened: {error.detail}"
            raise Error("newer-cache", detail, str(error.path), error.remedy) from None
        except (OSError, sqlite3.Error) as error:
            detail = f"the cache of results cannot be opened: {error}"
            raise Error("cache-unusable", detail, str(folder), "delete the folder") from None

    def find(self, call: FunctionCall) -> FunctionOutcome | InputLocation | None:
        """Return the call's cached outcome, or else the task that was opened for it, or None.

        The outcome's paths point into the cache's folder.
        """
        key = call.key
        columns = "checks, tolerance, task, number, count, executor, files, body"
        rows = self._execute(f"SELECT {columns} FROM calls WHERE key = ?", key)
        for checks, tolerance, task, number, count, executor, names, body in rows:
            is_weaker = CHECK_RANKS.get(checks, 0) < CHECK_RANKS[self._checks]
            if is_weaker or (checks != OWN and tolerance > self._tolerance):
                return None
            if executor in self._avoid:
                return None
            if body is None:
                return InputLocation(task, number, count)
            files = [
                self._make_file_path(key, index, name)
                for index, name in enumerate(json.loads(names))
            ]
            if all(path.is_file() for path in files):
                with self._warning_on_failure():
                    self._execute(
                        "UPDATE calls SET used_s = ? WHERE key = ?", int(time.time()), key
                    )
                return FunctionOutcome(body, files, checks, task, executor or "")
        return None

    def record_task(self, call: FunctionCall, location: InputLocation) -> None:
        """Record the task that was opened for the call, in case this program ends first."""
        with self._warning_on_failure():
            self._write_row(call, self._checks, location, (None, None, None))

    def store(self, call: FunctionCall, outcome: FunctionOutcome) -> None:
        """Record a call's outcome, with copies of its files."""
        names = json.dumps([path.name for path in outcome.files])
        is_labelled = outcome.checks in (OWN, BY_BUYER, TRUSTED, UNCHECKED)
        checks = outcome.checks if is_labelled else self._checks
        result = outcome.executor, names, outcome.body
        with self._warning_on_failure():
            if outcome.files:  # first drop the old row, which must not point to half-written copies
                self._execute("DELETE FROM calls WHERE key = ? AND body NOT NULL", call.key)
            for number, path in enumerate(outcome.files):
                copy = self._make_file_path(call.key, number, path.name)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(path, copy)
            self._write_row(call, checks, InputLocation(outcome.task, 0, 0), result)

    def forget(self, call: FunctionCall) -> None:
        """Delete a call's cached result, task and files."""
        with self._warning_on_failure():
            self._execute("DELETE FROM calls WHERE key = ?", call.key)
            shutil.rmtree(self._folder / call.key.hex(), ignore_errors=True)

    def invalidate_seller(self, executor: str) -> None:
        """Stop using a seller's cached results that had only spot checks, or none."""
        query = "UPDATE calls SET checks = '' WHERE executor = ? AND checks IN (?, ?, ?, ?)"
        with self._warning_on_failure():
            self._execute(query, executor, "spot", BY_BUYER, TRUSTED, UNCHECKED)

    def close(self) -> None:
        with self._lock:
            self._db.close()

    @contextmanager
    def _warning_on_failure(self) -> Iterator[None]:
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            if not self._has_warned:
                self._has_warned = True
                warning = f"the cache in {self._folder} cannot be written: {error}"
                warn(f"{warning}; a further run may pay again")

    def _write_row(
        self, call: FunctionCall, checks: str, location: InputLocation, result: tuple[object, ...]
    ) -> None:
        row = (call.key, checks, self._tolerance, int(time.time()), *location, *result)
        self._execute("INSERT OR REPLACE INTO calls VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", *row)

    def _make_file_path(self, key: bytes, number: int, name: str) -> Path:
        return self._folder / key.hex() / str(number) / name

    def _execute(self, query: str, *parameters: object) -> list[sqlite3.Row]:
        with self._lock:
            return self._db.execute(query, parameters).fetchall()
