"""Reads and writes the embedding vectors of notes, in the SQLite file that stores the notes.

These functions run in the store's thread. The search index adds an empty row to `search_vectors`
for each new note, and deletes that row with the note. A note belongs to a space: a shared memory.
"""

import json
from collections.abc import Sequence

from node.memory.finder import Filter, render_filter
from node.memory.fold import NOTES, load_body
from node.memory.tables import IN_LIST, LocalSpace, NoteTables
from protocols.memory.notes import Note

_BATCH_NOTES = 32
_BATCH_CHARS = 400
"""A batch of notes to embed ends once it has this many characters. Batches are kept small because a
search must wait until the worker has finished the current one.
"""
_NOTE_CHARS = 4_096
_PAGE_VECTORS = 10_000
_WITH_AUTHORS = "search_vectors v CROSS JOIN search_rows r ON r.row = v.row"


def adopt_model(tables: NoteTables, digest: str) -> None:
    """Record that the model `digest` is in use. If another model made the stored vectors, clear
    them, so that the notes are embedded again.
    """
    fingerprint = int(digest[:15], 16)
    if tables.get_setting("model") != fingerprint:
        with tables.change():
            tables.all("UPDATE search_vectors SET vector = NULL WHERE vector IS NOT NULL")
            tables.put_setting("model", fingerprint)


def list_waiting(tables: NoteTables) -> list[tuple[int, int, str]]:
    """The next notes to embed, as (vector's id, author's number, text)."""
    batch: list[tuple[int, int, str]] = []
    for id_, author, row in tables.all(
        f"SELECT id, author, v.row FROM {_WITH_AUTHORS} WHERE vector IS NULL ORDER BY id LIMIT ?",
        _BATCH_NOTES,
    ):
        note = load_body(tables.one("SELECT data FROM bodies WHERE row = ?", row))
        assert isinstance(note, Note)
        text = f"{note.speaker}: {note.text}" if note.speaker and note.text else note.text
        batch.append((id_, author, text[:_NOTE_CHARS]))
        if sum(len(text) for _, _, text in batch) >= _BATCH_CHARS:
            break
    return batch


def save(tables: NoteTables, rows: Sequence[tuple[int, int, bytes]]) -> None:
    with tables.change():
        tables.db.executemany(
            "UPDATE search_vectors SET vector = ? WHERE id = ?",
            ((vector, id_) for id_, _, vector in rows),
        )


def read_page(tables: NoteTables, after: int) -> list[tuple[int, int, bytes]]:
    """Read the next page of stored vectors with ids above `after`, as (id, author's number,
    vector).
    """
    select = f"SELECT id, author, vector FROM {_WITH_AUTHORS} WHERE id > ? AND vector IS NOT NULL"
    return tables.all(f"{select} ORDER BY id LIMIT ?", after, _PAGE_VECTORS)


def count_embedded_and_waiting(tables: NoteTables) -> tuple[int, int]:
    """Count the notes with a vector, and those without."""
    waiting = tables.one("SELECT count(*) FROM search_vectors WHERE vector IS NULL")
    return tables.one("SELECT count(*) FROM search_vectors") - waiting, waiting


def list_ids(tables: NoteTables) -> list[int]:
    return tables.column("SELECT id FROM search_vectors WHERE vector IS NOT NULL")


def list_authors(tables: NoteTables, space: LocalSpace) -> list[int]:
    return tables.column("SELECT id FROM search_authors WHERE space = ?", space.id)


def list_matching_ids(
    tables: NoteTables, space: LocalSpace, note_filter: Filter
) -> list[int] | None:
    """List the ids of the vectors whose notes match the tags and key prefix in `note_filter`; None
    if it has neither.

    The filter must apply before the comparison. In a large space, the nearest notes overall would
    seldom include the few that match.
    """
    if note_filter.key_prefix is None and not note_filter.tags:
        return None
    condition, values = render_filter(tables, space, note_filter)
    return tables.column(
        f"SELECT v.id FROM {NOTES} CROSS JOIN search_vectors v ON v.row = n.row"
        f" WHERE n.space = ? AND {condition}",
        space.number,
        *values,
    )


def find_rows(tables: NoteTables, nearest: Sequence[tuple[int, float]]) -> list[tuple[int, float]]:
    """Convert (vector id, similarity) pairs into (note's row number, similarity) pairs. Notes that
    have been deleted meanwhile are left out.
    """
    similarities = dict(nearest)
    select = f"SELECT id, row FROM search_vectors WHERE id {IN_LIST}"
    return [
        (row, similarities[id_]) for id_, row in tables.all(select, json.dumps(list(similarities)))
    ]
