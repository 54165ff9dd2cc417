"""Exports the notes of a space (a shared memory) with all fields and versions, and imports them.

Each line of the file is one note as JSON, after the notes that it replaces or links to. A note is
live until a later version replaces it.

A new version lists the ids of the notes that it `replaces`. A note may also have a key, and then
replaces the live notes under that key. An import writes each record (line) as a new note of this
account, with a new id.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from econode.client.notes import Note
from econode.errors import Error
from econode.memory.files import Draft, ImportedNotes, list_records
from econode.node import BlockingMemory
from econode.plain_text import to_utf8

_TYPE = "note"
_CONTENT_TEXT_FIELDS = ("text", "key", "thread", "speaker", "source")
_TEXT_FIELDS = ("id", *_CONTENT_TEXT_FIELDS)
_TIME_FIELDS = ("valid_from", "valid_until", "expires")
_EPOCH = datetime.fromtimestamp(0, UTC)
_TIME_MS_MAX = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // timedelta(milliseconds=1)
_Record = dict[str, Any]


def render_archive(memory: BlockingMemory) -> tuple[str, int]:
    """Return the export file's text, and the number of live notes in it."""
    live = sorted(memory.notes(), key=lambda note: note.written_ms)
    known = {note.id: note for note in (*memory.notes(replaced=True), *live)}
    lines = (
        json.dumps({"type": _TYPE} | asdict(note), ensure_ascii=False)
        for note in _sort_topologically(live, known)
    )
    return "".join(f"{line}\n" for line in lines), len(live)


def _sort_topologically(live: list[Note], notes_by_id: dict[str, Note]) -> Iterator[Note]:
    """Yield the live notes and their earlier versions, each after the notes that it refers to."""
    to_export = {note.id for note in live}
    waiting = list(live)
    # Keep only ancestors of live notes: an import would make any other old version live.
    while waiting:
        earlier = [
            notes_by_id[id_]
            for id_ in waiting.pop().replaces
            if id_ in notes_by_id and id_ not in to_export
        ]
        to_export.update(note.id for note in earlier)
        waiting += earlier
    # Depth-first. The flag says that the note's references have been visited.
    stack = [(note, False) for note in reversed(live)]
    while stack:
        note, is_ready = stack.pop()
        if is_ready:
            yield note
        elif note.id in to_export:
            to_export.remove(note.id)
            referenced = (*note.replaces, *(to for _, to in note.links))
            stack += [
                (note, True),
                *((notes_by_id[id_], False) for id_ in referenced if id_ in to_export),
            ]


def is_archive(path: Path) -> bool:
    """Whether a file's first line is that of an exported note."""
    try:
        with path.open("rb") as file:
            return to_utf8(file.read(128)).startswith(b'{"type": "note"')
    except OSError:  # e.g. a folder; reading it again later reports real errors
        return False


def import_archive(
    memory: BlockingMemory, path: Path, now_ms: int, tell: Callable[[str], object]
) -> ImportedNotes:
    """Write the notes that the space lacks, except expired ones. `tell` gets warnings for the user.

    Raises Error if the import would replace a note that is not in the file.
    """
    records = _read_current(path, now_ms)
    live = list(memory.notes())
    ids_by_content: dict[str, list[str]] = {}
    for note in sorted((*memory.notes(replaced=True), *live), key=lambda note: -note.written_ms):
        ids_by_content.setdefault(_make_content_key(asdict(note)), []).append(note.id)
    existing_ids = {id_ for equal_ids in ids_by_content.values() for id_ in equal_ids}
    note_id_by_record: dict[str, str] = {}
    for id_, record in records.items():
        if equal_ids := ids_by_content.get(_make_content_key(record)):
            note_id_by_record[id_] = equal_ids.pop()
    # Skip the notes that the space already has, and their earlier versions. An earlier version that
    # was erased would be written as a new note, and replace the current one under its key.
    skipped_ids = _include_earlier_versions(records, note_id_by_record)
    new = [record for id_, record in records.items() if id_ not in skipped_ids]
    keys = {record["key"] for record in new} - {None}
    matched = set(note_id_by_record.values())
    if conflicting := next(
        (note for note in live if note.key in keys and note.id not in matched), None
    ):
        detail = f"the import would replace the note under the key {conflicting.key!r}"
        raise Error("name-taken", detail, where=str(path), remedy="import into a new space")
    batch: dict[str, _Record] = {}
    for record in new:
        referenced = (*record["replaces"], *(to for _, to in record["links"]))
        if any(id_ in batch for id_ in referenced):
            _flush_batch(memory, batch, note_id_by_record)
        batch[record["id"]] = record
    _flush_batch(memory, batch, note_id_by_record)
    written = set(note_id_by_record.values())
    current = [record for record in new if not record.get("replaced")]
    _restore_displaced(memory, current, note_id_by_record, tell)
    memory.useful(note_id_by_record[record["id"]] for record in current if record.get("useful"))
    written_count = len(written.union(note_id_by_record.values()) - existing_ids)
    return ImportedNotes(written_count, len(records) - written_count, 0)


def _read_current(path: Path, now_ms: int) -> dict[str, _Record]:
    """Read an export file, and return the records of its live, unexpired notes and of their earlier
    versions, by id. Raises Error."""
    checked = [
        _validate_record(where, record) for where, record in list_records(path, bytes_max=None)
    ]
    records = {
        record["id"]: record
        for record in checked
        if record["expires_ms"] is None or record["expires_ms"] > now_ms
    }
    needed_ids = _include_earlier_versions(
        records, (id_ for id_, record in records.items() if not record.get("replaced"))
    )
    return {id_: record for id_, record in records.items() if id_ in needed_ids}


def _include_earlier_versions(records: dict[str, _Record], ids: Iterable[str]) -> set[str]:
    """Return `ids` together with the ids of all earlier versions of those notes."""
    all_ids = set(ids)
    waiting = list(all_ids)
    while waiting:
        earlier = {id_ for id_ in records[waiting.pop()]["replaces"] if id_ in records} - all_ids
        all_ids |= earlier
        waiting += earlier
    return all_ids


def _restore_displaced(
    memory: BlockingMemory,
    current: list[_Record],
    ids: dict[str, str],
    warn: Callable[[str], object],
) -> None:
    """Handle notes that were live in the file, but count as replaced after the import.

    This can happen because notes of several authors now all have the importing account as their
    author, and the space merges equal notes of one author.

    A note without a key may have been merged with an equal note that was replaced later. It is
    written again. Notes that were in conflict under one key have now replaced each other, and the
    user gets a warning.
    """
    live = {note.id for note in memory.notes()} if current else set()
    displaced = [record for record in current if ids[record["id"]] not in live]
    _flush_batch(
        memory, {record["id"]: record for record in displaced if record["key"] is None}, ids
    )
    for key in dict.fromkeys(record["key"] for record in displaced if record["key"] is not None):
        warn(f"several notes were live under the key {key!r}; all but the newest are history now")


def _flush_batch(memory: BlockingMemory, batch: dict[str, _Record], ids: dict[str, str]) -> None:
    """Write the batch's records as notes, and empty the batch. `ids` maps each record's id in the
    file to its note's new id, and is updated."""
    written = memory.remember_all(_make_draft(record, ids) for record in batch.values())
    ids.update(zip(batch, written, strict=True))
    batch.clear()


def _make_draft(record: _Record, ids: dict[str, str]) -> Draft:
    draft = {name: record[name] for name in (*_CONTENT_TEXT_FIELDS, "value", "tags")}
    times = {name: record[f"{name}_ms"] for name in _TIME_FIELDS}
    draft |= {
        name: _EPOCH + timedelta(milliseconds=ms) for name, ms in times.items() if ms is not None
    }
    draft["links"] = [(kind, ids.get(to, to)) for kind, to in record["links"]]
    return draft | {"replaces": [ids[id_] for id_ in record["replaces"] if id_ in ids]}


def _make_content_key(record: _Record) -> str:
    """Return a comparison key that is equal for a record and the note imported from it.

    The targets of links are left out, since an import gives them new ids.
    """
    fields = [record[name] for name in (*_CONTENT_TEXT_FIELDS, "value", "tags")]
    fields += [record[f"{name}_ms"] for name in _TIME_FIELDS]
    return json.dumps([fields, [kind for kind, _ in record["links"]]], sort_keys=True)


def _validate_record(where: str, record: Any) -> _Record:
    def is_texts(value: Any, size: int | None = None) -> bool:
        is_list = isinstance(value, list) and size in (None, len(value))
        return is_list and all(isinstance(element, str) for element in value)

    def is_time(value: Any) -> bool:
        return value is None or (type(value) is int and 0 <= value <= _TIME_MS_MAX)

    validators: dict[str, Callable[[Any], bool]] = {
        name: lambda value: value is None or isinstance(value, str) for name in _TEXT_FIELDS
    }
    validators |= {f"{name}_ms": is_time for name in _TIME_FIELDS}
    validators |= {
        "type": lambda value: value == _TYPE,
        "id": lambda value: isinstance(value, str),
        "value": lambda _: True,
    }
    validators |= {"tags": is_texts, "replaces": is_texts}
    validators["links"] = lambda value: (
        isinstance(value, list) and all(is_texts(element, 2) for element in value)
    )
    for name, is_valid in validators.items():
        if not (isinstance(record, dict) and name in record and is_valid(record[name])):
            detail = f'expected an exported note, but its "{name}" is missing or of another type'
            remedy = "correct it and import again: nothing was imported"
            raise Error("unfit-file", detail, where=where, remedy=remedy)
    return dict(record)
