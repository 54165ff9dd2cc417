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

from econode.client.memory_files import Draft, Imported, list_records
from econode.client.notes import Note
from econode.errors import Error
from econode.node import BlockingMemory

_TYPE = "note"
_TEXTS = ("id", "text", "key", "thread", "speaker", "source")
_TIMES = ("valid_from", "valid_until", "expires")
_EPOCH = datetime.fromtimestamp(0, UTC)
_TIME_MS_MAX = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // timedelta(milliseconds=1)
_Record = dict[str, Any]


def render_archive(memory: BlockingMemory) -> tuple[str, int]:
    """Return the export file's text, and the number of live notes in it."""
    live = sorted(memory.notes(), key=lambda note: note.written_ms)
    known = {note.id: note for note in (*memory.notes(replaced=True), *live)}
    lines = (
        json.dumps({"type": _TYPE} | asdict(x), ensure_ascii=False) for x in _order(live, known)
    )
    return "".join(f"{line}\n" for line in lines), len(live)


def _order(live: list[Note], known: dict[str, Note]) -> Iterator[Note]:
    """Yield the live notes and their earlier versions, each after the notes that it refers to."""
    kept = {note.id for note in live}
    waiting = list(live)
    # Keep only ancestors of live notes: an import would make any other old version live.
    while waiting:
        earlier = [known[x] for x in waiting.pop().replaces if x in known and x not in kept]
        kept.update(note.id for note in earlier)
        waiting += earlier
    stack = [(note, False) for note in reversed(live)]
    while stack:
        note, is_ready = stack.pop()
        if is_ready:
            yield note
        elif note.id in kept:
            kept.remove(note.id)
            named = (*note.replaces, *(to for _, to in note.links))
            stack += [(note, True), *((known[x], False) for x in named if x in kept)]


def is_archive(path: Path) -> bool:
    """Whether a file's first line is that of an exported note."""
    try:
        with path.open("rb") as file:
            return file.read(64).removeprefix(b"\xef\xbb\xbf").startswith(b'{"type": "note"')
    except OSError:  # e.g. a folder; reading it again later reports real errors
        return False


def import_archive(
    memory: BlockingMemory, path: Path, now_ms: int, tell: Callable[[str], object]
) -> Imported:
    """Write the notes that the space lacks, except expired ones. `tell` gets warnings for the user.

    Raises Error if the import would replace a note that is not in the file.
    """
    records = _read_current(path, now_ms)
    live = list(memory.notes())
    held: dict[str, list[str]] = {}
    for note in sorted((*memory.notes(replaced=True), *live), key=lambda each: -each.written_ms):
        held.setdefault(_identify(asdict(note)), []).append(note.id)
    before = {id_ for same in held.values() for id_ in same}
    ids = {id_: same.pop() for id_, x in records.items() if (same := held.get(_identify(x)))}
    # Skip the notes that the space already has, and their earlier versions. An earlier version that
    # was erased would be written as a new note, and replace the current one under its key.
    known = _add_earlier(records, ids)
    new = [each for id_, each in records.items() if id_ not in known]
    keys = {each["key"] for each in new} - {None}
    matched = set(ids.values())
    if taken := next((x for x in live if x.key in keys and x.id not in matched), None):
        detail = f"the import would replace the note under the key {taken.key!r}"
        raise Error("name-taken", detail, where=str(path), remedy="import into a new space")
    batch: dict[str, _Record] = {}
    for record in new:
        if any(x in batch for x in (*record["replaces"], *(to for _, to in record["links"]))):
            _write(memory, batch, ids)
        batch[record["id"]] = record
    _write(memory, batch, ids)
    written = set(ids.values())
    current = [each for each in new if not each.get("replaced")]
    _restore_displaced(memory, current, ids, tell)
    memory.useful(ids[each["id"]] for each in current if each.get("useful"))
    count = len(written.union(ids.values()) - before)
    return Imported(count, len(records) - count, 0)


def _read_current(path: Path, now_ms: int) -> dict[str, _Record]:
    """Read an export file, and return the records of its live, unexpired notes and of their earlier
    versions, by id. Raises Error."""
    found = [_check(where, record) for where, record in list_records(path, bytes_max=None)]
    records = {x["id"]: x for x in found if x["expires_ms"] is None or x["expires_ms"] > now_ms}
    kept = _add_earlier(records, (id_ for id_, x in records.items() if not x.get("replaced")))
    return {id_: record for id_, record in records.items() if id_ in kept}


def _add_earlier(records: dict[str, _Record], ids: Iterable[str]) -> set[str]:
    """Return `ids` together with the ids of all earlier versions of those notes."""
    found = set(ids)
    waiting = list(found)
    while waiting:
        earlier = {x for x in records[waiting.pop()]["replaces"] if x in records} - found
        found |= earlier
        waiting += earlier
    return found


def _restore_displaced(
    memory: BlockingMemory,
    current: list[_Record],
    ids: dict[str, str],
    tell: Callable[[str], object],
) -> None:
    """Handle notes that were live in the file, but count as replaced after the import.

    This can happen because notes of several authors now all have the importing account as their
    author, and the space merges equal notes of one author.

    A note without a key may have been merged with an equal note that was replaced later. It is
    written again. Notes that were in conflict under one key have now replaced each other, and the
    user gets a warning.
    """
    live = {note.id for note in memory.notes()} if current else set()
    displaced = [each for each in current if ids[each["id"]] not in live]
    _write(memory, {each["id"]: each for each in displaced if each["key"] is None}, ids)
    for key in dict.fromkeys(each["key"] for each in displaced if each["key"] is not None):
        tell(f"several notes were live under the key {key!r}; all but the newest are history now")


def _write(memory: BlockingMemory, batch: dict[str, _Record], ids: dict[str, str]) -> None:
    """Write the batch's records as notes, and empty the batch. `ids` maps each record's id in the
    file to its note's new id, and is updated."""
    written = memory.remember_all(_make_draft(record, ids) for record in batch.values())
    ids.update(zip(batch, written, strict=True))
    batch.clear()


def _make_draft(record: _Record, ids: dict[str, str]) -> Draft:
    draft = {name: record[name] for name in (*_TEXTS[1:], "value", "tags")}
    times = {name: record[f"{name}_ms"] for name in _TIMES}
    draft |= {x: _EPOCH + timedelta(milliseconds=ms) for x, ms in times.items() if ms is not None}
    draft["links"] = [(kind, ids.get(to, to)) for kind, to in record["links"]]
    return draft | {"replaces": [ids[each] for each in record["replaces"] if each in ids]}


def _identify(record: _Record) -> str:
    """Return a comparison key that is equal for a record and the note imported from it.

    The targets of links are left out, since an import gives them new ids.
    """
    fields = [record[name] for name in (*_TEXTS[1:], "value", "tags")]
    fields += [record[f"{name}_ms"] for name in _TIMES]
    return json.dumps([fields, [kind for kind, _ in record["links"]]], sort_keys=True)


def _check(where: str, record: Any) -> _Record:
    def is_texts(value: Any, size: int | None = None) -> bool:
        is_list = isinstance(value, list) and size in (None, len(value))
        return is_list and all(isinstance(each, str) for each in value)

    def is_time(value: Any) -> bool:
        return value is None or (type(value) is int and 0 <= value <= _TIME_MS_MAX)

    fits: dict[str, Callable[[Any], bool]] = {
        name: lambda x: x is None or isinstance(x, str) for name in _TEXTS
    }
    fits |= {f"{name}_ms": is_time for name in _TIMES}
    fits |= {
        "type": lambda x: x == _TYPE,
        "id": lambda x: isinstance(x, str),
        "value": lambda _: True,
    }
    fits |= {"tags": is_texts, "replaces": is_texts}
    fits["links"] = lambda x: isinstance(x, list) and all(is_texts(each, 2) for each in x)
    for name, is_fit in fits.items():
        if not (isinstance(record, dict) and name in record and is_fit(record[name])):
            detail = f'expected an exported note, but its "{name}" is missing or of another type'
            remedy = "correct it and import again: nothing was imported"
            raise Error("unfit-file", detail, where=where, remedy=remedy)
    return dict(record)
