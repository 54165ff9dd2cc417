"""The search index of the notes: FTS5 tables in the store's SQLite file.

Each space has two tables, one for trusted authors and one for the others. So nothing that the
others write changes the weight of a word among trusted notes.

The tables hold no content, and FTS5 can delete from such a table only if it is told exactly what
was inserted. That follows from `search_notes`: a note's own terms and those of its neighbours.
"""

import json
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import islice
from operator import itemgetter
from typing import NamedTuple

from node.features.memory import terms
from node.features.memory.ranking import Candidate, Found, rank, share_places

CANDIDATES_MAX = 100
"""Notes of the trusted authors together, and of each other author, that are ranked; or `k`."""
SCORED_MAX = 10_000
"""Notes that a search scores, unless the question's rarest word alone is in more."""
_REACH = 2
"""So many notes on each side of a note are indexed with it."""
_TOKENIZER = "porter unicode61 remove_diacritics 2 categories ''L* N* Co M*''"
_MONTHS = "january february march april may june july august september october november december"
_DAY_MS = 86_400_000
_IN_LIST = "IN (SELECT value FROM json_each(?))"
_SCHEMA = (
    """CREATE TABLE IF NOT EXISTS search_tables (
        id INTEGER PRIMARY KEY AUTOINCREMENT, space NOT NULL, is_trusted INTEGER NOT NULL,
        notes INTEGER NOT NULL DEFAULT 0, has_deleted INTEGER NOT NULL DEFAULT 0,
        UNIQUE (space, is_trusted))""",
    """CREATE TABLE IF NOT EXISTS search_authors (
        id INTEGER PRIMARY KEY, space NOT NULL, author NOT NULL, is_trusted INTEGER NOT NULL,
        UNIQUE (space, author))""",
    """CREATE TABLE IF NOT EXISTS search_notes (
        row INTEGER PRIMARY KEY, author INTEGER NOT NULL, thread TEXT, position INTEGER NOT NULL,
        speaker TEXT NOT NULL, day TEXT NOT NULL, terms TEXT NOT NULL)""",
    "CREATE INDEX IF NOT EXISTS search_threads ON search_notes (author, thread, position)",
    # The author of each note once more, in a narrow table: a search reads it for every match.
    "CREATE TABLE IF NOT EXISTS search_rows (row INTEGER PRIMARY KEY, author INTEGER NOT NULL)",
    """CREATE TABLE IF NOT EXISTS search_vectors (
        id INTEGER PRIMARY KEY AUTOINCREMENT, row INTEGER NOT NULL UNIQUE, vector BLOB)""",
    "CREATE INDEX IF NOT EXISTS search_unembedded ON search_vectors (id) WHERE vector IS NULL",
)

Keep = Callable[[list[int]], Collection[int]]
"""Given rows, returns those that may be results."""


@dataclass(frozen=True, slots=True)
class Row:
    """A note as the index needs it."""

    row: int
    """The store's number for the note, unique over all spaces."""
    author: bytes
    text: str
    thread: str | None = None
    position: int = 0
    """Orders the notes of one author in one thread; `row` breaks ties."""
    speaker: str | None = None
    time_ms: int | None = None
    """The note is found by the day, month and year of this time, in UTC."""


class _Indexed(NamedTuple):
    position: int
    row: int
    speaker: str
    day: str
    terms: str


_Columns = tuple[int, str, str, str]
_INDEXED = "position, row, speaker, day, terms"


class Index:
    """Finds notes by their words. It never commits: each call is part of the caller's transaction,
    and it keeps nothing in memory."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._db = connection
        for statement in _SCHEMA:
            connection.execute(statement)

    def add(self, space: bytes, rows: Iterable[Row]) -> None:
        """Index notes. Rows that are indexed already are skipped, unless their terms differ."""
        new = {each.row: each for each in rows}
        select = f"SELECT {_INDEXED} FROM search_notes WHERE row {_IN_LIST}"
        stale = []
        for known in map(_Indexed._make, self._db.execute(select, (json.dumps(list(new)),))):
            if known == _prepare(new[known.row]):
                del new[known.row]
            else:
                stale.append(known.row)
        if stale:
            self.remove(space, stale)
        by_author = defaultdict[bytes, list[Row]](list)
        for each in new.values():
            by_author[each.author].append(each)
        for author, notes in by_author.items():
            number, is_trusted = self._enter_author(space, author)
            threads = defaultdict[str | None, list[_Indexed]](list)
            for each in notes:
                threads[each.thread or None].append(_prepare(each))
            self._rewrite(self._open_table(space, is_trusted), number, threads, is_adding=True)
            self._db.executemany(
                f"INSERT INTO search_notes (author, thread, {_INDEXED}) VALUES (?,?,?,?,?,?,?)",
                ((number, thread, *each) for thread, some in threads.items() for each in some),
            )
            numbers = [(each.row,) for each in notes]
            self._db.executemany(f"INSERT INTO search_rows VALUES (?, {number})", numbers)
            self._db.executemany("INSERT INTO search_vectors (row) VALUES (?)", numbers)

    def remove(self, space: bytes, rows: Iterable[int]) -> None:
        """Take notes out, also from their neighbours' entries. Unknown rows are skipped. Their
        words stay in the file until `erase`."""
        found = defaultdict[tuple[int, bool], dict[str | None, list[_Indexed]]](dict)
        for number, is_trusted, thread, *rest in self._db.execute(
            f"SELECT a.id, is_trusted, thread, {_INDEXED} FROM search_notes n "
            f"CROSS JOIN search_authors a ON a.id = n.author WHERE row {_IN_LIST} AND space = ?",
            (json.dumps(list(rows)), space),
        ):
            found[number, is_trusted].setdefault(thread, []).append(_Indexed(*rest))
        for (number, is_trusted), threads in found.items():
            table = self._open_table(space, is_trusted)
            self._rewrite(table, number, threads, is_adding=False)
            self._db.execute("UPDATE search_tables SET has_deleted = 1 WHERE id = ?", (table,))
            gone = json.dumps([each.row for some in threads.values() for each in some])
            for name in ("search_notes", "search_rows", "search_vectors"):
                self._db.execute(f"DELETE FROM {name} WHERE row {_IN_LIST}", (gone,))

    def trust(self, space: bytes, authors: Collection[bytes]) -> None:
        """Name all trusted authors of a space. An author whose trust changes is indexed anew."""
        for author in authors:
            self._enter_author(space, author)
        for number, author, was_trusted in self._db.execute(
            "SELECT id, author, is_trusted FROM search_authors WHERE space = ?", (space,)
        ).fetchall():
            if (author in authors) != was_trusted:
                self._move(space, number, not was_trusted)

    def drop(self, space: bytes) -> None:
        """Take a whole space out."""
        for table, _, _ in self._list_tables(space):
            self._db.execute(f"DROP TABLE search_words_{table}")
        authors = "author IN (SELECT id FROM search_authors WHERE space = ?)"
        rows = f"row IN (SELECT row FROM search_notes WHERE {authors})"
        for name, which in (
            *(("search_vectors", rows), ("search_rows", rows), ("search_notes", authors)),
            *(("search_authors", "space = ?"), ("search_tables", "space = ?")),
        ):
            self._db.execute(f"DELETE FROM {name} WHERE {which}", (space,))

    def erase(self) -> None:
        """Rewrite the tables from which notes were removed.

        With `secure_delete` on, a commit and a truncating checkpoint then leave no word of them.
        """
        tables = self._db.execute("SELECT id FROM search_tables WHERE has_deleted").fetchall()
        for (table,) in tables:
            name = f"search_words_{table}"
            self._db.execute(f"INSERT INTO {name} ({name}) VALUES ('optimize')")
            self._db.execute("UPDATE search_tables SET has_deleted = 0 WHERE id = ?", (table,))

    def search(
        self,
        space: bytes,
        text: str,
        k: int,
        others: Sequence[bytes] = (),
        keep: Keep | None = None,
        near: Sequence[tuple[int, float]] = (),
    ) -> list[Found]:
        """The best `k` notes for a question, trusted ones first.

        `others` are the untrusted authors who may be found, in the order of their turns. `near`
        holds rows with the likeness of their meaning to the question's.
        """
        words, said = terms.choose_words(text), set(terms.split(text))
        numbers = dict(
            self._db.execute(
                "SELECT author, id FROM search_authors WHERE space = ? AND NOT is_trusted", (space,)
            ).fetchall()
        )
        turns = [numbers[author] for author in others if author in numbers]
        alike = self._group_near(space, near)
        trusted: list[Candidate] = []
        rest: list[list[Candidate]] = []
        for table, is_trusted, notes in self._list_tables(space):
            groups = [0] if is_trusted else turns
            if not notes or not groups:
                continue
            for matches in self._match(table, is_trusted, notes, words):
                lists = list(islice(self._rank(groups, matches, alike, said, k, keep), k))
                if sum(map(len, lists)) >= k:
                    break
            if is_trusted:
                trusted = lists[0] if lists else []
            else:
                rest = lists
        return share_places(trusted, rest, k)

    def _rank(
        self,
        groups: list[int],
        matches: dict[int, list[tuple[int, float]]],
        alike: dict[int, list[tuple[int, float]]],
        said: set[str],
        k: int,
        keep: Keep | None,
    ) -> Iterator[list[Candidate]]:
        """The ranked notes of each group that has any. A group is an untrusted author's number, or
        0 for all trusted authors."""
        count = max(k, CANDIDATES_MAX)
        for group in groups:
            by_words = self._take_best(matches.get(group, []), count, keep)
            by_meaning = self._take_best(alike.get(group, []), count, keep)
            if by_words or by_meaning:
                yield rank(by_words, by_meaning, said)

    def _match(
        self, table: int, is_trusted: bool, notes: int, words: list[str]
    ) -> Iterator[dict[int, list[tuple[int, float]]]]:
        """Rows with their scores, by group. In a large table first only the notes with one of the
        rarer words, since scoring is what takes time; then, if asked again, all that match."""
        if not words:
            yield {}
            return
        name = f"search_words_{table}"
        group = "0" if is_trusted else f"(SELECT author FROM search_rows WHERE row = {name}.rowid)"
        query = (
            f"SELECT {group}, rowid, -bm25({name}, 1, 0.5, 0.25) FROM {name} WHERE {name} MATCH ?"
        )
        rare = self._choose_rare(name, words) if notes > SCORED_MAX else words
        if len(rare) < len(words):
            narrow = f"{query} AND +rowid IN (SELECT rowid FROM {name} WHERE {name} MATCH ?)"
            yield _group(self._db.execute(narrow, (terms.match_any(words), terms.match_any(rare))))
        yield _group(self._db.execute(query, (terms.match_any(words),)))

    def _choose_rare(self, name: str, words: list[str]) -> list[str]:
        """The rarest words that together are in at most SCORED_MAX notes, and at least one."""
        count = f"SELECT count(*) FROM (SELECT 1 FROM {name} WHERE {name} MATCH ? LIMIT ?)"
        counted = sorted(
            (self._db.execute(count, (terms.match_any([word]), SCORED_MAX + 1)).fetchone()[0], word)
            for word in words
        )
        rare, total = list[str](), 0
        for notes, word in counted:
            if total + notes > SCORED_MAX:
                return rare if total else words
            rare.append(word)
            total += notes
        return rare

    def _group_near(
        self, space: bytes, near: Sequence[tuple[int, float]]
    ) -> dict[int, list[tuple[int, float]]]:
        likeness = dict(near)
        found = self._db.execute(
            "SELECT CASE WHEN is_trusted THEN 0 ELSE a.id END, row FROM search_rows r "
            f"CROSS JOIN search_authors a ON a.id = r.author WHERE row {_IN_LIST} AND space = ?",
            (json.dumps(list(likeness)), space),
        )
        return _group((group, row, likeness[row]) for group, row in found)

    def _take_best(
        self, scored: list[tuple[int, float]], count: int, keep: Keep | None
    ) -> list[Candidate]:
        """The best `count` of the rows that `keep` lets through, best first."""
        scored.sort(key=itemgetter(1), reverse=True)
        best: list[tuple[int, float]] = []
        for start in range(0, len(scored), 2 * count):
            some = scored[start : start + 2 * count]
            if keep is not None:
                kept = set(keep([row for row, _ in some]))
                some = [each for each in some if each[0] in kept]
            best += some
            if len(best) >= count:
                break
        if not best:
            return []
        scores = dict(best[:count])
        found = self._db.execute(
            f"SELECT row, author, thread, speaker FROM search_notes WHERE row {_IN_LIST}",
            (json.dumps(list(scores)),),
        )
        candidates = (Candidate(row, scores[row], *rest) for row, *rest in found)
        return sorted(candidates, key=lambda each: (-each.score, each.row))

    def _enter_author(self, space: bytes, author: bytes) -> tuple[int, bool]:
        """The author's number in this space, and whether the author is trusted."""
        self._db.execute(
            "INSERT OR IGNORE INTO search_authors VALUES (NULL, ?, ?, 0)", (space, author)
        )
        number, is_trusted = self._db.execute(
            "SELECT id, is_trusted FROM search_authors WHERE space = ? AND author = ?",
            (space, author),
        ).fetchone()
        return number, bool(is_trusted)

    def _list_tables(self, space: bytes) -> list[tuple[int, bool, int]]:
        return self._db.execute(
            "SELECT id, is_trusted, notes FROM search_tables WHERE space = ?", (space,)
        ).fetchall()

    def _open_table(self, space: bytes, is_trusted: bool) -> int:
        for table, kind, _ in self._list_tables(space):
            if kind == is_trusted:
                return table
        made = self._db.execute(
            "INSERT INTO search_tables (space, is_trusted) VALUES (?, ?)", (space, is_trusted)
        ).lastrowid
        assert made is not None
        self._db.execute(
            f"CREATE VIRTUAL TABLE search_words_{made} USING "
            f"fts5(own, previous, near, content='', tokenize='{_TOKENIZER}')"
        )
        return made

    def _move(self, space: bytes, author: int, is_trusted: bool) -> None:
        self._db.execute(
            "UPDATE search_authors SET is_trusted = ? WHERE id = ?", (is_trusted, author)
        )
        threads = defaultdict[str | None, list[_Indexed]](list)
        for thread, *rest in self._db.execute(
            f"SELECT thread, {_INDEXED} FROM search_notes WHERE author = ?", (author,)
        ):
            threads[thread].append(_Indexed(*rest))
        entries = [each for name, notes in threads.items() for each in _list_columns(name, notes)]
        if entries:
            former = self._open_table(space, not is_trusted)
            self._write(former, entries, [])
            # A note that is forgotten later must not stay in the table that it has left.
            self._db.execute("UPDATE search_tables SET has_deleted = 1 WHERE id = ?", (former,))
            self._write(self._open_table(space, is_trusted), [], entries)

    def _rewrite(
        self, table: int, author: int, threads: dict[str | None, list[_Indexed]], is_adding: bool
    ) -> None:
        """Change the entries of these notes and their neighbours, before `search_notes` changes."""
        stale: list[_Columns] = []
        fresh: list[_Columns] = []
        for thread, notes in threads.items():
            known = set() if thread is None else self._read_around(author, thread, notes)
            with_them = set(_list_columns(thread, known | set(notes)))
            without = set(_list_columns(thread, known - set(notes)))
            before, after = (without, with_them) if is_adding else (with_them, without)
            stale += before - after
            fresh += after - before
        self._write(table, stale, fresh)

    def _read_around(self, author: int, thread: str, notes: list[_Indexed]) -> set[_Indexed]:
        """These notes' neighbours in the thread, and those of the neighbours. Long stretches
        between them are left out: no entry there changes."""
        query = (
            f"SELECT {_INDEXED} FROM search_notes WHERE author = ? AND thread = ? "
            "AND (position, row)"
        )

        def read(condition: str, bounds: tuple[object, ...], limit: int) -> set[_Indexed]:
            found = self._db.execute(
                f"{query} {condition} LIMIT {limit}", (author, thread, *bounds)
            )
            return {_Indexed(*each) for each in found}

        notes, most = sorted(notes), (4 * _REACH + 1) * len(notes)
        first, last = notes[0][:2], notes[-1][:2]
        between = read(">= (?, ?) AND (position, row) <= (?, ?)", first + last, most)
        if len(between) == most:
            halves = notes[: len(notes) // 2], notes[len(notes) // 2 :]
            return {x for half in halves for x in self._read_around(author, thread, half)}
        before = read("< (?, ?) ORDER BY position DESC, row DESC", first, 2 * _REACH)
        return before | between | read("> (?, ?) ORDER BY position, row", last, 2 * _REACH)

    def _write(self, table: int, stale: list[_Columns], fresh: list[_Columns]) -> None:
        """In the order of the rows: FTS5 begins a new segment whenever they descend."""
        name, columns = f"search_words_{table}", "rowid, own, previous, near"
        self._db.executemany(
            f"INSERT INTO {name} ({name}, {columns}) VALUES ('delete', ?, ?, ?, ?)", sorted(stale)
        )
        self._db.executemany(f"INSERT INTO {name} ({columns}) VALUES (?, ?, ?, ?)", sorted(fresh))
        self._db.execute(
            "UPDATE search_tables SET notes = notes + ? WHERE id = ?",
            (len(fresh) - len(stale), table),
        )


def _prepare(note: Row) -> _Indexed:
    speaker, text = (" ".join(terms.split(each)) for each in (note.speaker or "", note.text))
    return _Indexed(note.position, note.row, speaker, _name_day(note.time_ms), text)


def _name_day(time_ms: int | None) -> str:
    if time_ms is None:
        return ""
    try:
        day = date(1970, 1, 1) + timedelta(time_ms // _DAY_MS)
    except OverflowError:
        return ""
    return f"{day.day} {_MONTHS.split()[day.month - 1]} {day.year}"


def _list_columns(thread: str | None, notes: Iterable[_Indexed]) -> Iterator[_Columns]:
    """The index's entries for consecutive notes: own terms, the previous note's, and the other
    neighbours'. Notes without a thread have no neighbours."""
    ordered = sorted(notes)
    texts = ["", "", *("" if thread is None else each.terms for each in ordered), "", ""]
    for i, note in enumerate(ordered):
        near = f"{texts[i + 3]} {texts[i]} {texts[i + 4]}"
        yield note.row, f"{note.speaker} {note.day} {note.terms}", texts[i + 1], near


def _group(scored: Iterable[tuple[int, int, float]]) -> dict[int, list[tuple[int, float]]]:
    groups = defaultdict[int, list[tuple[int, float]]](list)
    for group, row, score in scored:
        groups[group].append((row, score))
    return groups
