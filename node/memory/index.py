"""The search index of the notes: FTS5 tables in the store's SQLite file.

Each space (a shared set of notes) has two tables. One is for its insiders (trusted authors, and the
writers of a group), whose notes are ranked together. The other is for the remaining authors, the
outsiders, whose share of the results is capped. So nothing that outsiders write changes the weight
of a word among the insiders' notes.

A note is also indexed with the words of its neighbours in its thread, but only within its *circle*:
all insiders together, or one outsider alone.

The tables hold no content, and FTS5 can delete from such a table only if it is told exactly what
was inserted. That is rebuilt from `search_notes`: a note's own terms and those of its neighbours.

A thread is a sequence of related notes, such as a conversation. A note's terms are its normalised
words (`terms.py`), and a row is its number in the database.
"""

import json
import sqlite3
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import NamedTuple

from node.memory import terms
from node.memory.coverage import Coverage, count_matches
from node.memory.ranking import (
    Measure,
    NoteCandidate,
    SearchHit,
    interleave,
    merge_results,
    rank,
)

CANDIDATES_MAX = 100
"""The most candidate notes that a search ranks for all insiders together, and for each outsider. A
search that asks for more results (`k`) ranks that many instead.
"""
SCORED_MAX = 10_000
"""The most notes that a search scores, unless even the question's rarest word occurs in more notes
than this.
"""
SEARCHED_MAX, _RARE_MAX = 128, 500
"""The most words of a question that are searched for. A longer question is cut to its rarest words;
to find them, the notes that contain each word are counted up to `_RARE_MAX`.
"""
_WEIGHTS = "1, 0.5, 0.25, 0.5"
"""BM25 weights of a note's own terms, the previous note's, the other neighbours', and its
labels."""
_NEIGHBOURS = 2
"""A note is also indexed with the words of this many neighbours on each side in its thread."""
_TOKENIZER = "porter unicode61 remove_diacritics 2 categories ''L* N* Co M*''"
_MONTHS = "january february march april may june july august september october november december"
_DAY_MS = 86_400_000
_IN_LIST = "IN (SELECT value FROM json_each(?))"
_SCHEMA = (
    """CREATE TABLE IF NOT EXISTS search_tables (
        id INTEGER PRIMARY KEY AUTOINCREMENT, space NOT NULL, is_insider INTEGER NOT NULL,
        notes INTEGER NOT NULL DEFAULT 0, has_deleted INTEGER NOT NULL DEFAULT 0,
        UNIQUE (space, is_insider))""",
    """CREATE TABLE IF NOT EXISTS search_authors (
        id INTEGER PRIMARY KEY, space NOT NULL, author NOT NULL, is_insider INTEGER NOT NULL,
        UNIQUE (space, author))""",
    """CREATE TABLE IF NOT EXISTS search_notes (
        row INTEGER PRIMARY KEY, circle INTEGER NOT NULL, thread TEXT, position INTEGER NOT NULL,
        speaker TEXT NOT NULL, day TEXT NOT NULL, terms TEXT NOT NULL, labels TEXT NOT NULL,
        digest BLOB NOT NULL)""",
    "CREATE INDEX IF NOT EXISTS search_threads ON search_notes (circle, thread, position)",
    "CREATE INDEX IF NOT EXISTS search_digests ON search_notes (digest)",
    # The author of each note, in a narrow table: a search reads it for every match.
    "CREATE TABLE IF NOT EXISTS search_rows (row INTEGER PRIMARY KEY, author INTEGER NOT NULL)",
    """CREATE TABLE IF NOT EXISTS search_vectors (
        id INTEGER PRIMARY KEY AUTOINCREMENT, row INTEGER NOT NULL UNIQUE, vector BLOB)""",
    "CREATE INDEX IF NOT EXISTS search_unembedded ON search_vectors (id) WHERE vector IS NULL",
)

RowFilter = Callable[[list[int]], Collection[int]]
"""A search's filter: given the rows of matching notes, it returns those that may be shown."""


@dataclass(frozen=True, slots=True)
class IndexRow:
    """The fields of a note that the index needs."""

    row: int
    """The store's number for the note, unique over all spaces."""
    author: bytes
    text: str
    thread: str | None = None
    position: int = 0
    """Orders the notes of one circle in one thread; `row` breaks ties."""
    speaker: str | None = None
    time_ms: int | None = None
    """A search for the day, month name or year of this time (in UTC) finds the note."""
    labels: Sequence[str] = ()
    """Further words that find this note, such as its tags. They do not find its neighbours."""
    digest: bytes = b""
    """A digest that is equal for notes with equal content."""


class _Indexed(NamedTuple):
    position: int
    row: int
    speaker: str
    day: str
    terms: str
    labels: str
    digest: bytes


_Columns = tuple[int, str, str, str, str]
_Threads = dict[str | None, list[_Indexed]]
_INDEXED_COLUMNS = "position, row, speaker, day, terms, labels, digest"


class Index:
    """Finds notes by their words. It never commits: each call is part of the caller's transaction,
    and it keeps nothing in memory."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._db = connection
        self._drop_legacy_tables()
        for statement in _SCHEMA:
            connection.execute(statement)

    def _drop_legacy_tables(self) -> None:
        """Drop the index's tables if they have the layout of the first release.

        `fold.renew_index` then fills the new tables; the embedding vectors are kept. `search_notes`
        identifies the old layout and is dropped last, so an interrupted removal resumes at the next
        start.
        """
        columns = [column for _, column, *_ in self._db.execute("PRAGMA table_info(search_notes)")]
        if "author" in columns:
            select = "SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE VIRTUAL TABLE search_%'"
            words = [name for (name,) in self._db.execute(select).fetchall()]
            for name in (*words, "search_tables", "search_authors", "search_rows", "search_notes"):
                self._db.execute(f"DROP TABLE IF EXISTS {name}")

    def add(self, space: bytes, rows: Iterable[IndexRow]) -> None:
        """Index notes. Rows that are indexed already are skipped, unless their terms differ."""
        by_row = {note.row: note for note in rows}
        new = {row: _to_indexed(note) for row, note in by_row.items()}
        select = f"SELECT {_INDEXED_COLUMNS} FROM search_notes WHERE row {_IN_LIST}"
        stale = []
        for known in map(_Indexed._make, self._db.execute(select, (json.dumps(list(new)),))):
            if known == new[known.row]:
                del new[known.row]
            else:
                stale.append(known.row)
        if stale:
            self.remove(space, stale)
        by_author = defaultdict[bytes, _Threads](dict)
        for row, note in new.items():
            by_author[by_row[row].author].setdefault(by_row[row].thread or None, []).append(note)
        for author, threads in by_author.items():
            number, is_insider = self._register_author(space, author)
            self._insert_notes(space, number, is_insider, threads)
            numbers = [(note.row,) for notes in threads.values() for note in notes]
            self._db.executemany(f"INSERT INTO search_rows VALUES (?, {number})", numbers)
            self._db.executemany("INSERT OR IGNORE INTO search_vectors (row) VALUES (?)", numbers)

    def remove(self, space: bytes, rows: Iterable[int]) -> None:
        """Remove notes, also from their neighbours' entries. Unknown rows are skipped. The notes'
        words stay in the file until `purge_removed`."""
        by_author = defaultdict[tuple[int, bool], _Threads](dict)
        for number, is_insider, thread, *rest in self._db.execute(
            f"SELECT a.id, is_insider, thread, {_INDEXED_COLUMNS} FROM search_rows r"
            " CROSS JOIN search_notes USING (row) CROSS JOIN search_authors a ON a.id = r.author"
            f" WHERE row {_IN_LIST} AND space = ?",
            (json.dumps(list(rows)), space),
        ):
            by_author[number, is_insider].setdefault(thread, []).append(_Indexed(*rest))
        for (number, is_insider), threads in by_author.items():
            removed_json = self._delete_notes(space, number, is_insider, threads)
            for name in ("search_rows", "search_vectors"):
                self._db.execute(f"DELETE FROM {name} WHERE row {_IN_LIST}", (removed_json,))

    def set_insiders(self, space: bytes, authors: Collection[bytes]) -> None:
        """Set all insiders of a space. An author who becomes or stops being one is indexed anew."""
        for author in authors:
            self._register_author(space, author)
        for number, author, was_insider in self._db.execute(
            "SELECT id, author, is_insider FROM search_authors WHERE space = ?", (space,)
        ).fetchall():
            if (author in authors) != was_insider:
                self._move_author(space, number, not was_insider)

    def list_equal(self, digest: bytes) -> list[int]:
        """The rows of the indexed notes, in any space, whose content has this digest."""
        cursor = self._db.execute("SELECT row FROM search_notes WHERE digest = ?", (digest,))
        return [row for (row,) in cursor]

    def drop(self, space: bytes) -> None:
        """Remove a whole space from the index."""
        for table, _, _ in self._list_tables(space):
            self._db.execute(f"DROP TABLE search_words_{table}")
        authors = "author IN (SELECT id FROM search_authors WHERE space = ?)"
        rows = f"row IN (SELECT row FROM search_rows WHERE {authors})"
        for name, condition in (
            ("search_vectors", rows),
            ("search_notes", rows),
            ("search_rows", authors),
            ("search_authors", "space = ?"),
            ("search_tables", "space = ?"),
        ):
            self._db.execute(f"DELETE FROM {name} WHERE {condition}", (space,))

    def purge_removed(self) -> None:
        """Rewrite the tables from which notes were removed.

        With `secure_delete` on, a commit and a truncating checkpoint then leave no word of the
        removed notes in the file.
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
        keep: RowFilter | None = None,
        near: Sequence[tuple[int, float]] = (),
    ) -> list[SearchHit]:
        """The best `k` notes for a question.

        `others` are the outsiders whose notes may be returned; they take turns in this order.
        `near` holds rows with the similarity of their embeddings to the question's.
        """
        keywords = terms.choose_words(text)
        question_words = set(terms.split_words(text))
        numbers = dict(
            self._db.execute(
                "SELECT author, id FROM search_authors WHERE space = ? AND NOT is_insider", (space,)
            ).fetchall()
        )
        outsider_order = [numbers[author] for author in others if author in numbers]
        similar = self._group_near(space, near)
        searched_words = list[str]()
        insiders = list[NoteCandidate]()
        outsiders = list[NoteCandidate]()
        tables = self._list_tables(space)
        coverage = Coverage(self._db, tables)
        for table, is_insider, notes in tables:
            groups = [0] if is_insider else outsider_order
            if not notes or not groups:
                continue
            words = self._choose_search_words(table, keywords)
            searched_words += words
            measure = partial(coverage.measure, words)
            for matches in self._match(table, is_insider, notes, words):
                by_group = self._rank(groups, matches, similar, question_words, k, keep, measure)
                rankings = list(islice(by_group, k))
                if sum(map(len, rankings)) >= k:
                    break
            if is_insider:
                insiders = rankings[0][:k] if rankings else []
            else:
                outsiders = interleave(rankings, k)
        overlaps = coverage.measure(
            searched_words, [candidate.row for candidate in (*insiders, *outsiders)]
        )
        coverages = {row: overlap.coverage for row, overlap in overlaps.items()}
        return merge_results(insiders, outsiders, coverages, k)

    def _count(self, table: int, expression: str, rows_max: int = SCORED_MAX + 1) -> int:
        return count_matches(self._db, table, expression, rows_max)

    def _choose_search_words(self, table: int, words: list[str]) -> list[str]:
        """Choose which of a question's words to search for. A question of up to SEARCHED_MAX words
        keeps all. A longer one keeps the rarest of the words that occur in any note.
        """
        if len(words) <= SEARCHED_MAX:
            return words
        counted = ((self._count(table, terms.match_any([word]), _RARE_MAX), word) for word in words)
        return [word for count, word in sorted(counted) if count][:SEARCHED_MAX]

    def _rank(
        self,
        groups: list[int],
        matches: dict[int, list[tuple[int, float]]],
        similar: dict[int, list[tuple[int, float]]],
        question_words: set[str],
        k: int,
        keep: RowFilter | None,
        measure: Measure,
    ) -> Iterator[list[NoteCandidate]]:
        """Yield the ranked candidates of each group of authors that has a match. A group is
        identified by an outsider's number, or by 0 for all insiders together.
        """
        count = max(k, CANDIDATES_MAX)
        for group in groups:
            by_words = self._select_best(matches.get(group, []), count, keep)
            by_meaning = self._select_best(similar.get(group, []), count, keep)
            if by_words or by_meaning:
                yield rank(by_words, by_meaning, question_words, measure)

    def _match(
        self, table: int, is_insider: bool, notes: int, words: list[str]
    ) -> Iterator[dict[int, list[tuple[int, float]]]]:
        """Yield the rows that contain any of the words, with their scores, by group of authors.

        Scoring is slow, so a large table is searched in two passes. The first scores only the notes
        that contain one of the rarer words. The second scores all matches, and runs only if the
        caller asks for more.
        """
        if not words:
            yield {}
            return
        name = f"search_words_{table}"
        group = "0" if is_insider else f"(SELECT author FROM search_rows WHERE row = {name}.rowid)"
        query = f"SELECT {group}, rowid, -bm25({name}, {_WEIGHTS}) FROM {name} WHERE {name} MATCH ?"
        rare = self._choose_rare(table, words) if notes > SCORED_MAX else words
        if len(rare) < len(words):
            narrow = f"{query} AND +rowid IN (SELECT rowid FROM {name} WHERE {name} MATCH ?)"
            yield _group(self._db.execute(narrow, (terms.match_any(words), terms.match_any(rare))))
        yield _group(self._db.execute(query, (terms.match_any(words),)))

    def _choose_rare(self, table: int, words: list[str]) -> list[str]:
        """Choose as many of the rarest words as together occur in at most SCORED_MAX notes. Returns
        all words if that choice would match no note.
        """
        counted = sorted((self._count(table, terms.match_any([word])), word) for word in words)
        rare = list[str]()
        total = 0
        for notes, word in counted:
            if total + notes > SCORED_MAX:
                return rare if total else words
            rare.append(word)
            total += notes
        return rare

    def _group_near(
        self, space: bytes, near: Sequence[tuple[int, float]]
    ) -> dict[int, list[tuple[int, float]]]:
        similarities = dict(near)
        cursor = self._db.execute(
            "SELECT CASE WHEN is_insider THEN 0 ELSE a.id END, row FROM search_rows r "
            f"CROSS JOIN search_authors a ON a.id = r.author WHERE row {_IN_LIST} AND space = ?",
            (json.dumps(list(similarities)), space),
        )
        return _group((group, row, similarities[row]) for group, row in cursor)

    def _select_best(
        self, scored: list[tuple[int, float]], count: int, keep: RowFilter | None
    ) -> list[NoteCandidate]:
        """The best `count` of the rows that `keep` lets through, best first."""
        scored.sort(key=itemgetter(1), reverse=True)
        best: list[tuple[int, float]] = []
        for start in range(0, len(scored), 2 * count):
            batch = scored[start : start + 2 * count]
            if keep is not None:
                allowed = set(keep([row for row, _ in batch]))
                batch = [(row, score) for row, score in batch if row in allowed]
            best += batch
            if len(best) >= count:
                break
        if not best:
            return []
        scores = dict(best[:count])
        cursor = self._db.execute(
            f"SELECT row, circle, thread, speaker FROM search_notes WHERE row {_IN_LIST}",
            (json.dumps(list(scores)),),
        )
        candidates = (NoteCandidate(row, scores[row], *rest) for row, *rest in cursor)
        return sorted(candidates, key=lambda candidate: (-candidate.score, candidate.row))

    def _register_author(self, space: bytes, author: bytes) -> tuple[int, bool]:
        """The author's number in this space, and whether the author is an insider."""
        self._db.execute(
            "INSERT OR IGNORE INTO search_authors VALUES (NULL, ?, ?, 0)", (space, author)
        )
        number, is_insider = self._db.execute(
            "SELECT id, is_insider FROM search_authors WHERE space = ? AND author = ?",
            (space, author),
        ).fetchone()
        return number, bool(is_insider)

    def _list_tables(self, space: bytes) -> list[tuple[int, bool, int]]:
        return self._db.execute(
            "SELECT id, is_insider, notes FROM search_tables WHERE space = ?", (space,)
        ).fetchall()

    def _ensure_table(self, space: bytes, is_insider: bool) -> int:
        for table, kind, _ in self._list_tables(space):
            if kind == is_insider:
                return table
        new_table = self._db.execute(
            "INSERT INTO search_tables (space, is_insider) VALUES (?, ?)", (space, is_insider)
        ).lastrowid
        assert new_table is not None
        self._db.execute(
            f"CREATE VIRTUAL TABLE search_words_{new_table} USING "
            f"fts5(own, previous, near, labels, content='', tokenize='{_TOKENIZER}')"
        )
        return new_table

    def _move_author(self, space: bytes, author: int, is_insider: bool) -> None:
        self._db.execute(
            "UPDATE search_authors SET is_insider = ? WHERE id = ?", (is_insider, author)
        )
        threads: _Threads = {}
        for thread, *rest in self._db.execute(
            "SELECT thread,"
            f" {_INDEXED_COLUMNS} FROM search_rows CROSS JOIN search_notes USING (row)"
            " WHERE author = ?",
            (author,),
        ):
            threads.setdefault(thread, []).append(_Indexed(*rest))
        if threads:
            self._delete_notes(space, author, not is_insider, threads)
            self._insert_notes(space, author, is_insider, threads)

    def _insert_notes(self, space: bytes, author: int, is_insider: bool, threads: _Threads) -> None:
        table = self._ensure_table(space, is_insider)
        circle = -table if is_insider else author  # negative, to differ from all authors' numbers
        self._rewrite(table, circle, threads, is_adding=True)
        self._db.executemany(
            (
                "INSERT INTO search_notes (circle, thread,"
                f" {_INDEXED_COLUMNS}) VALUES (?,?,?,?,?,?,?,?,?)"
            ),
            ((circle, thread, *note) for thread, notes in threads.items() for note in notes),
        )

    def _delete_notes(self, space: bytes, author: int, is_insider: bool, threads: _Threads) -> str:
        """Remove one author's notes from a word table. Returns their rows, as JSON."""
        table = self._ensure_table(space, is_insider)
        circle = -table if is_insider else author
        self._rewrite(table, circle, threads, is_adding=False)
        self._db.execute("UPDATE search_tables SET has_deleted = 1 WHERE id = ?", (table,))
        removed_json = json.dumps([note.row for notes in threads.values() for note in notes])
        self._db.execute(f"DELETE FROM search_notes WHERE row {_IN_LIST}", (removed_json,))
        return removed_json

    def _rewrite(self, table: int, circle: int, threads: _Threads, is_adding: bool) -> None:
        """Update the FTS5 entries of notes that are being added or removed, and those of their
        neighbours. Must be called before `search_notes` changes, from which the old entries are
        rebuilt.
        """
        stale: list[_Columns] = []
        fresh: list[_Columns] = []
        for thread, notes in threads.items():
            known = set() if thread is None else self._read_around(circle, thread, notes)
            with_them = set(_list_columns(thread, known | set(notes)))
            without = set(_list_columns(thread, known - set(notes)))
            before, after = (without, with_them) if is_adding else (with_them, without)
            stale += before - after
            fresh += after - before
        self._write(table, stale, fresh)

    def _read_around(self, circle: int, thread: str, notes: list[_Indexed]) -> set[_Indexed]:
        """Read the notes within twice `_NEIGHBOURS` of `notes` in their thread: the neighbours,
        whose entries change, and the neighbours' neighbours, whose words those entries hold. Long
        stretches of the thread between two of `notes` are skipped.
        """
        query = (
            f"SELECT {_INDEXED_COLUMNS} FROM search_notes WHERE circle = ? AND thread = ? "
            "AND (position, row)"
        )

        def read(condition: str, bounds: tuple[object, ...], limit: int) -> set[_Indexed]:
            cursor = self._db.execute(
                f"{query} {condition} LIMIT {limit}", (circle, thread, *bounds)
            )
            return {_Indexed(*fields) for fields in cursor}

        notes = sorted(notes)
        rows_max = (4 * _NEIGHBOURS + 1) * len(notes)
        first = (notes[0].position, notes[0].row)
        last = (notes[-1].position, notes[-1].row)
        between = read(">= (?, ?) AND (position, row) <= (?, ?)", first + last, rows_max)
        if len(between) == rows_max:
            halves = notes[: len(notes) // 2], notes[len(notes) // 2 :]
            return {note for half in halves for note in self._read_around(circle, thread, half)}
        before = read("< (?, ?) ORDER BY position DESC, row DESC", first, 2 * _NEIGHBOURS)
        return before | between | read("> (?, ?) ORDER BY position, row", last, 2 * _NEIGHBOURS)

    def _write(self, table: int, stale: list[_Columns], fresh: list[_Columns]) -> None:
        """Delete the stale entries and insert the fresh ones, in row order: FTS5 begins a new
        segment whenever the rows descend."""
        name = f"search_words_{table}"
        columns = "rowid, own, previous, near, labels"
        self._db.executemany(
            f"INSERT INTO {name} ({name}, {columns}) VALUES ('delete', ?, ?, ?, ?, ?)",
            sorted(stale),
        )
        self._db.executemany(
            f"INSERT INTO {name} ({columns}) VALUES (?, ?, ?, ?, ?)", sorted(fresh)
        )
        self._db.execute(
            "UPDATE search_tables SET notes = notes + ? WHERE id = ?",
            (len(fresh) - len(stale), table),
        )


def _to_indexed(note: IndexRow) -> _Indexed:
    speaker = " ".join(terms.split_words(note.speaker or ""))
    day = _format_day(note.time_ms)
    text, labels = (" ".join(terms.split(part)) for part in (note.text, "\n".join(note.labels)))
    return _Indexed(note.position, note.row, speaker, day, text, labels, note.digest)


def _format_day(time_ms: int | None) -> str:
    if time_ms is None:
        return ""
    try:
        day = date(1970, 1, 1) + timedelta(time_ms // _DAY_MS)
    except OverflowError:
        return ""
    return f"{day.day} {_MONTHS.split()[day.month - 1]} {day.year}"


def _list_columns(thread: str | None, notes: Iterable[_Indexed]) -> Iterator[_Columns]:
    """The index's entries for consecutive notes: own terms, the previous note's, the other
    neighbours', and labels. Notes without a thread have no neighbours."""
    ordered = sorted(notes)
    texts = ["", "", *("" if thread is None else note.terms for note in ordered), "", ""]
    for i, note in enumerate(ordered):
        two_before, previous, _, following, two_after = texts[i : i + 5]
        near = f"{following} {two_before} {two_after}"
        yield note.row, f"{note.speaker} {note.day} {note.terms}", previous, near, note.labels


def _group(scored: Iterable[tuple[int, int, float]]) -> dict[int, list[tuple[int, float]]]:
    groups = defaultdict[int, list[tuple[int, float]]](list)
    for group, row, score in scored:
        groups[group].append((row, score))
    return groups
