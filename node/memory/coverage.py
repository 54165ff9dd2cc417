"""Measures how much of a question a note contains, by the FTS5 tables of the search index."""

import json
import math
import sqlite3
from collections.abc import Iterable, Sequence

from node.memory import terms
from node.memory.ranking import Overlap

_COMMON_NOTES = 10_000
"""Words in this many notes or more all weigh the same, since counting further takes time."""


class Coverage:
    """Compares notes with one question. Only insiders' notes decide a word's weight, and repeating
    a word adds nothing. Insiders are the authors whose share of the results is not capped.

    `tables` has each word table's number, whether it is the insiders', and its count of notes.
    """

    def __init__(self, db: sqlite3.Connection, tables: Sequence[tuple[int, bool, int]]) -> None:
        self._db = db
        self._tables = tables
        self._weights: dict[str, float] = {}

    def measure(self, words: Iterable[str], rows: list[int]) -> dict[int, Overlap]:
        """For each row, the overlap of its note's own words and labels with `words`."""
        weights_by_row: dict[int, list[float]] = {row: [] for row in rows}
        weights = []
        for word in sorted(set(words)) if rows else ():
            expression = f"{{own labels}}: {terms.match_any([word])}"
            if word not in self._weights:
                self._weights[word] = self._compute_idf(expression)
            weights.append(self._weights[word])
            for row in self._list_matching(expression, rows):
                weights_by_row[row].append(self._weights[word])
        total = sum(weights) or 1.0
        return {
            row: Overlap(len(matched), sum(matched) / total)
            for row, matched in weights_by_row.items()
        }

    def _compute_idf(self, expression: str) -> float:
        for table, is_insider, notes in self._tables:
            if is_insider:
                count = count_matches(self._db, table, expression, _COMMON_NOTES)
                return math.log(1 + (notes + 1) / (count + 0.5))
        return 1.0

    def _list_matching(self, expression: str, rows: list[int]) -> Iterable[int]:
        for table, _, _ in self._tables:
            name = f"search_words_{table}"
            in_rows = "rowid IN (SELECT value FROM json_each(?))"
            select = f"SELECT rowid FROM {name} WHERE {name} MATCH ? AND {in_rows}"
            yield from (row for (row,) in self._db.execute(select, (expression, json.dumps(rows))))


def count_matches(db: sqlite3.Connection, table: int, expression: str, limit: int) -> int:
    """Count the notes of a word table that match an FTS5 query, up to `limit`."""
    name = f"search_words_{table}"
    select = f"SELECT count(*) FROM (SELECT 1 FROM {name} WHERE {name} MATCH ? LIMIT ?)"
    return int(db.execute(select, (expression, limit)).fetchone()[0])
