"""Records who may get each blob and file: those who have supplied it, or were meant to get it.

The ledger shows the digests of tasks' inputs and results to every account, so knowing a digest
proves nothing. A `name` is a blob's digest, or a file's root.
"""

import hashlib
import sqlite3
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from econode.machine.databases import Format, NewerFormat, open_database
from node.machine.files import PRIVATE_MODE
from node.problem import Problem
from protocols.bounded import put_newest

FILE = "recipients.sqlite3"
EMPTY_BLOB = hashlib.sha256(b"").digest()
KEPT_DAYS = 90
"""A name is forgotten after this long, unless this node still stores its content."""
_IN_MEMORY_MAX = 65_536
_PAGE = 1_024
_FORMAT = Format(
    version=1,
    pragmas="PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;",
    tables=(
        """CREATE TABLE IF NOT EXISTS recipients (
            name BLOB NOT NULL, account BLOB NOT NULL, day INTEGER NOT NULL,
            PRIMARY KEY (name, account)
        ) WITHOUT ROWID""",
        "CREATE TABLE IF NOT EXISTS logs (committee BLOB PRIMARY KEY, position INTEGER NOT NULL)",
    ),
)


def _today() -> int:
    return int(time.time() // 86_400)


class RecipientBook:
    """Without a `path`, the book is kept in memory. Making one raises sqlite3.Error, NewerFormat.

    `is_party` tells whether an account buys, runs or checks an open task that needs a name.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._db = open_database(path, _FORMAT)
        self.is_party: Callable[[bytes, bytes], bool] = lambda _name, _account: False
        self._offered: dict[tuple[bytes, bytes], None] = {}
        self._unwritten: dict[bytes, set[bytes]] = {}
        """The recipients that await a write, as on a full disk. They count already."""
        self._warning = ""

    def close(self) -> None:
        self._db.close()

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    def has(self, name: bytes, account: bytes) -> bool:
        query = "SELECT 1 FROM recipients WHERE name = ? AND account = ?"
        if name == EMPTY_BLOB or account in self._unwritten.get(name, ()):
            return True
        return bool(self._db.execute(query, (name, account)).fetchall())

    def is_anothers(self, name: bytes, account: bytes) -> bool:
        """Whether the name has recipients, and the account is none of them."""
        query = "SELECT 1 FROM recipients WHERE name = ? LIMIT 1"
        is_taken = name in self._unwritten or self._db.execute(query, (name,)).fetchall()
        return bool(is_taken) and not self.has(name, account)

    def may_get(self, name: bytes, account: bytes) -> bool:
        if (name, account) in self._offered or self.has(name, account):
            return True
        if is_party := self.is_party(name, account):
            self.add([(name, account)])  # its further chunks need no search
        return is_party

    def note_offer(self, name: bytes, account: bytes) -> None:
        """Let an account fetch what this node asks it to store."""
        put_newest(self._offered, (name, account), None, _IN_MEMORY_MAX)

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Record names with a recipient each."""
        self.note(rows)
        self.save()

    def note(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Like `add`, but the rows go to disk with the next `save`."""
        for name, account in rows:
            accounts = self._unwritten.get(name, set())
            accounts.add(account)
            put_newest(self._unwritten, name, accounts, _IN_MEMORY_MAX)

    def save(self, read_to: tuple[bytes, int] | None = None) -> None:
        """`read_to` is a committee, and the position up to which its log is now recorded."""
        today = _today()
        with self._writing():
            self._db.executemany(
                "INSERT OR IGNORE INTO recipients VALUES (?, ?, ?)",
                [(name, x, today) for name, accounts in self._unwritten.items() for x in accounts],
            )
            if read_to is not None:
                self._db.execute("REPLACE INTO logs VALUES (?, ?)", read_to)
        if not self._warning:
            self._unwritten.clear()

    def get_position(self, committee: bytes) -> int:
        query = "SELECT position FROM logs WHERE committee = ?"
        return max((row[0] for row in self._db.execute(query, (committee,))), default=0)

    def expire(self, is_stored: Callable[[bytes], bool]) -> Iterator[None]:
        """Forget old names, and yield after each page of them."""
        query = (
            "SELECT name, max(day) FROM recipients WHERE name > ? GROUP BY name ORDER BY 1 LIMIT ?"
        )
        page: Collection[tuple[bytes, int]] = [(b"", 0)]
        while page := self._db.execute(query, (max(page)[0], _PAGE)).fetchall():
            old = [(x,) for x, day in page if day < _today() - KEPT_DAYS and not is_stored(x)]
            with self._writing():
                self._db.executemany("DELETE FROM recipients WHERE name = ?", old)
            yield

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            with self._db:
                yield
            self._warning = ""
        except sqlite3.Error as error:
            self._warning = f"{FILE} cannot be written: {error}; free some space on its disk"


@contextmanager
def open_book(home: Path) -> Iterator[RecipientBook]:
    """Raises Problem."""
    path = home / FILE
    try:
        path.touch(PRIVATE_MODE)
        book = RecipientBook(path)
    except NewerFormat as error:
        raise Problem("newer-file", error.detail, where=str(path), remedy=error.remedy) from None
    except (OSError, sqlite3.Error) as error:
        remedy = "free some space, or move the file away: it is made again from the ledger"
        detail = f"{FILE} cannot be opened: {error}"
        raise Problem("damaged-file", detail, where=str(path), remedy=remedy) from None
    with closing(book):
        yield book
