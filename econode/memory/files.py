"""Imports notes from folders of Markdown, and from the file of MCP's reference memory server.

Notes are the entries of a space, a shared memory. Each paragraph of a Markdown file becomes a note,
and so does each observation and relation in the memory server's graph of entities. A part is one
Markdown file or one entity, and a draft is a note that is yet to be written.

Each imported note has a key. Writing a note under a key replaces the note that was live (current)
under that key, so a second import changes only the notes that differ. A correction is a note by
which somebody replaced an imported one. To forget a note is to erase it.
"""

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import groupby
from pathlib import Path
from typing import Any

from econode.client.notes import IMPORTED_TAG, Note, to_ms
from econode.errors import Error, Refused
from econode.memory import wikis
from econode.memory.paragraphs import match_paragraphs
from econode.node import BlockingMemory
from econode.plain_text import NotText, decode

FILE_BYTES_MAX = 64 * 1024 * 1024
_TEXT_BYTES_MAX = 16 * 1024
_NAME_CHARS_MAX = 400
_LABEL_CHARS_MAX = 64
_LINKS_MAX = 64
_HEADINGS_CHARS_MAX = 512
_TAGS_MAX = 32
_COMPARED_FIELDS = ("key", "text", "value", "links", "tags", "valid_from")
"""A note is written again only if one of these fields changes. A change of the headings above its
paragraph is ignored."""

Draft = dict[str, Any]


@dataclass(slots=True)
class NoteSource:
    """The drafts that were read from a folder or a file, ready to be imported.

    Each draft's key consists of `prefix`, its part's name, `#`, and a number or digest.
    """

    prefix: str
    origin: Path
    drafts: list[Draft] = field(default_factory=list)
    parts: set[str] = field(default_factory=set)
    """The names of the files or entities that were read, including those that gave no note."""
    is_whole: bool = True
    """False if only one file of a folder was read, so that the other files must not count as
    deleted.
    """
    is_markdown: bool = False
    skipped: list[str] = field(default_factory=list)
    """The folders and files that were skipped because Obsidian or Logseq hides them."""


@dataclass(frozen=True, slots=True)
class ImportedNotes:
    """How many notes an import wrote, found unchanged, and forgot."""

    written: int
    unchanged: int
    forgotten: int


def read_source(path: Path, name: str | None = None) -> NoteSource:
    """Read a folder of Markdown, one such file, or a memory server's file. The keys begin with
    `name`, by default the folder's. Raises Error."""
    if name is not None:
        _check_name("--as", name, _LABEL_CHARS_MAX)
    if path.is_dir():
        files, skipped = wikis.list_pages(path)
        if not files:
            raise _make_file_error(str(path), "expected .md files in the folder, got none")
        return replace(_read_markdown(path, files, name), skipped=skipped)
    if path.suffix.lower() in wikis.SUFFIXES:
        return replace(_read_markdown(path.parent, [path], name), is_whole=False)
    return _read_graph(path, name)


def import_notes(
    memory: BlockingMemory, source: NoteSource, own: str, prune: bool, *, is_named: bool = False
) -> ImportedNotes:
    """Write the new and changed notes, but leave alone notes that somebody has corrected.

    Notes that the account `own` imported earlier are forgotten if their part no longer has them;
    with `prune`, also if the part is gone. Raises Error if the import would change notes from
    another path or account, unless the user named the source explicitly (`is_named`).
    """
    imported, corrected = _list_imported(memory, source.prefix)
    drafts = (
        _assign_paragraph_keys(source, imported, corrected) if source.is_markdown else source.drafts
    )
    imported_contents = {
        _make_content_key(
            note.key, note.text, note.value, note.links, note.tags, note.valid_from_ms
        )
        for note in imported
    }
    corrected_keys = {note.key for note in corrected}
    changed = [
        draft
        for draft in drafts
        if _make_content_key(*map(draft.get, _COMPARED_FIELDS)) not in imported_contents
    ]
    new = {draft["key"]: draft for draft in changed if draft["key"] not in corrected_keys}
    prune = prune and source.is_whole
    keys = {draft["key"] for draft in drafts}
    removed = [
        note
        for note in imported
        if note.author == own
        and note.key not in keys
        and (prune or _get_part_name(source, note.key) in source.parts)
    ]
    touched = [*removed, *(note for note in imported if note.key in new)]
    origin = f"import {_short_digest(own, str(source.origin))}"
    if not is_named:
        for note in touched:
            if not (note.source or "").startswith(origin):
                raise _make_conflict_error(source, note, own)
    # If a paragraph's text has changed or gone, erase its old note with its history. If only its
    # tags or links have changed, keep the old version, so that links to its id still lead to the
    # new one.
    same_text = {
        note.key: note for note in touched if note.key in new and note.text == new[note.key]["text"]
    }
    obsolete_ids = [note.id for note in touched if note.author == own and note.key not in same_text]
    try:
        ids = memory.remember_all(
            draft | {"source": f"{origin} {_short_digest(draft['text'])}"} for draft in new.values()
        )
    except Refused:  # a large import takes several requests, and the first may have succeeded
        live = {note.id for note in memory.notes(key_prefix=source.prefix)}
        memory.forget([id_ for id_ in obsolete_ids if id_ not in live])
        raise
    memory.useful(
        id_ for key, id_ in zip(new, ids, strict=True) if key in same_text and same_text[key].useful
    )
    memory.forget(obsolete_ids)
    return ImportedNotes(len(new), len(drafts) - len(new), len(removed))


def _list_imported(memory: BlockingMemory, prefix: str) -> tuple[list[Note], list[Note]]:
    """Return two lists of the notes under `prefix`.

    The first has the live notes that earlier imports wrote. The second has the imported notes that
    somebody has corrected, and those corrections; an import must not write to their keys.
    """
    live = [note for note in memory.notes(key_prefix=prefix) if note.trusted]
    imported = [note for note in live if _is_imported(note)]
    keys = {note.key for note in imported}
    replaced = memory.notes(key_prefix=prefix, tags=IMPORTED_TAG, replaced=True)
    others = [*(note for note in replaced if note.replaced and note.trusted), *live]
    return imported, [note for note in others if note.key not in keys]


def _is_imported(note: Note) -> bool:
    """Whether an import wrote the note.

    A correction does not count, even if it copied the tags and the `source` field: an imported
    note's `source` ends with a digest of its text, which a correction no longer matches. Notes that
    the first release of Econode imported lack that digest.
    """
    words = (note.source or "").split()  # "import ORIGIN_DIGEST TEXT_DIGEST"
    is_unchanged = words[:1] == ["import"] and words[2:] in ([], [_short_digest(note.text)])
    return IMPORTED_TAG in note.tags and (is_unchanged or not note.replaces)


def _get_part_name(source: NoteSource, key: str | None) -> str:
    return str(key).removeprefix(source.prefix).rpartition("#")[0]


def _assign_paragraph_keys(
    source: NoteSource, imported: list[Note], corrected: list[Note]
) -> list[Draft]:
    """Return the drafts with their final keys. A paragraph whose text is already in the space keeps
    that note's key, and any other gets a key that fits its position in the file."""
    live_by_part = defaultdict[str, list[Note]](list)
    corrected_by_part = defaultdict[str, list[Note]](list)
    for notes, by_part in ((imported, live_by_part), (corrected, corrected_by_part)):
        for note in notes:
            by_part[_get_part_name(source, note.key)].append(note)
    placed = []
    for part, group in groupby(source.drafts, lambda draft: _get_part_name(source, draft["key"])):
        drafts = list(group)
        matches = match_paragraphs(
            [draft["text"] for draft in drafts], live_by_part[part], corrected_by_part[part]
        )
        for draft, (number, match) in zip(drafts, matches, strict=True):
            key = match.key if match else f"{source.prefix}{part}#{number.normalize():f}"
            placed.append(draft | {"key": key})
    return placed


def _make_conflict_error(source: NoteSource, note: Note, own: str) -> Error:
    other = "another path" if note.author == own else note.author
    return Error(
        "name-taken",
        f"the import would replace or erase {note.key!r}, which came from {other}",
        where=str(source.origin),
        remedy=f"keep both with --as NEW_NAME, or replace it with --as {source.prefix[:-1]!r}",
    )


def _make_content_key(key: Any, text: Any, value: Any, links: Any, tags: Any, since: Any) -> str:
    """A comparison key for a draft or a note, from the fields in `_COMPARED_FIELDS`."""
    since_ms = since if isinstance(since, int) else to_ms("date", since)
    return json.dumps([key, text, value, sorted(links), sorted(tags), since_ms], sort_keys=True)


def _make_file_error(where: str, detail: str) -> Error:
    remedy = "correct it and import again: nothing was imported"
    return Error("unfit-file", detail, where=where, remedy=remedy)


def _read_text(path: Path, bytes_max: int | None = FILE_BYTES_MAX) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(-1 if bytes_max is None else bytes_max + 1)
    except OSError as error:
        raise _make_file_error(str(path), f"the file cannot be read: {error.strerror}") from None
    if bytes_max is not None and len(data) > bytes_max:
        raise _make_file_error(str(path), f"expected at most {bytes_max} bytes, got more")
    try:
        return decode(data)
    except NotText as error:
        raise _make_file_error(str(path), str(error)) from None


def _check_name(where: str, name: str, chars_max: int = _NAME_CHARS_MAX) -> str:
    if not 0 < len(name) <= chars_max:
        raise _make_file_error(
            where, f"expected a name of 1 to {chars_max} characters, got {len(name)}"
        )
    return _check_text(where, name)


def _check_text(where: str, text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise _make_file_error(where, f"expected Unicode text, got {text[:60]!a}") from None
    return text


def _make_draft(key: str, thread: str, text: str, **extra_fields: Any) -> Draft:
    draft = {"key": key, "thread": thread, "text": text, "tags": [IMPORTED_TAG]}
    return draft | {"value": None, "links": []} | extra_fields


def _split_long_text(text: str) -> Iterator[str]:
    """Split a text into pieces that fit into a note, preferably at a line's end or a space."""
    while len(text[: _TEXT_BYTES_MAX + 1].encode()) > _TEXT_BYTES_MAX:
        head = text[:_TEXT_BYTES_MAX].encode()[:_TEXT_BYTES_MAX].decode(errors="ignore")
        separator = "\n" if "\n" in head else " "
        end = head.rindex(separator) + 1 if separator in head else len(head)
        if text[:end].strip():
            yield text[:end].rstrip("\n")
        text = text[end:]
    if text.strip():
        yield text


def _read_markdown(folder: Path, files: list[Path], title: str | None) -> NoteSource:
    title = title or _check_text(str(folder), folder.resolve().name[:_LABEL_CHARS_MAX])
    source = NoteSource(f"{title}/", folder.resolve(), is_markdown=True)
    names = {file: _check_name(str(file), file.relative_to(folder).as_posix()) for file in files}
    threads = {file: name.rpartition(".")[0] or name for file, name in names.items()}
    texts = {file: _read_text(file) for file in files}
    properties = {threads[file]: wikis.read_properties(texts[file]) for file in files}
    links = wikis.LinkResolver(properties)
    for file, thread in threads.items():
        source.parts.add(names[file])
        page_tags = (tag for key in ("tags", "tag") for tag in properties[thread].get(key, ()))
        tags = list(dict.fromkeys([IMPORTED_TAG, *(tag[:_LABEL_CHARS_MAX] for tag in page_tags)]))
        date = wikis.read_date(properties[thread])
        paragraphs = wikis.list_paragraphs(texts[file])
        pieces = (
            (piece, headings)
            for paragraph, headings in paragraphs
            for piece in _split_long_text(paragraph)
        )
        for number, (text, headings) in enumerate(pieces, 1):
            targets = [
                target
                for target in links.list_targets(thread, text)
                if 0 < len(target) <= _NAME_CHARS_MAX
            ]
            extra_fields: Draft = {"links": [("related", to) for to in targets[:_LINKS_MAX]]}
            extra_fields["speaker"] = " > ".join(headings)[-_HEADINGS_CHARS_MAX:] or None
            extra_fields["valid_from"] = date
            key = f"{source.prefix}{names[file]}#{number}"
            source.drafts.append(
                _make_draft(key, thread, text, tags=tags[:_TAGS_MAX], **extra_fields)
            )
    return source


def _read_graph(path: Path, title: str | None) -> NoteSource:
    source = NoteSource(f"{title or 'entity'}/", path.resolve())
    drafts: dict[str, Draft] = {}
    for where, record in list_records(path):
        kind = record.get("type") if isinstance(record, dict) else type(record).__name__
        if kind not in ("entity", "relation"):
            raise _make_file_error(where, f'expected the "type" entity or relation, got {kind!r}')
        read = _read_entity if kind == "entity" else _read_relation
        for name, key_suffix, text, extra_fields in read(where, record):
            key = f"{source.prefix}{name}#{key_suffix}"
            drafts[key] = _make_draft(key, name, text, speaker=name, **extra_fields)
            # A relation alone does not show which of an entity's notes are gone.
            if kind == "entity":
                source.parts.add(name)
    if not drafts:
        raise _make_file_error(str(path), "expected entities or relations in the file, got none")
    source.drafts = list(drafts.values())
    return source


def list_records(path: Path, bytes_max: int | None = FILE_BYTES_MAX) -> Iterator[tuple[str, Any]]:
    """Read the records of a JSON file.

    The file has one record a line, one array of records, or the result of the memory server's
    `read_graph`.
    """
    text = _read_text(path, bytes_max)
    decoder = json.JSONDecoder()
    previous_end = 0
    line = 1
    gap = re.compile(r"[\s\ufeff\x1a]*")  # whitespace, byte order marks, DOS's end of file
    while (record_start := gap.match(text, previous_end).end()) < len(text):  # type: ignore[union-attr]
        line += text.count("\n", previous_end, record_start)
        where = f"{path}, line {line}"
        try:
            value, previous_end = decoder.raw_decode(text, record_start)
        except (ValueError, RecursionError) as error:
            detail = f"expected JSON of an MCP memory server, or a .md file: {error}"
            raise _make_file_error(where, detail) from None
        line += text.count("\n", record_start, previous_end)
        if isinstance(value, dict) and isinstance(value.get("entities"), list):
            relations = value.get("relations") or []
            for kind, records in (("entity", value["entities"]), ("relation", relations)):
                for record in _as_list(records):
                    typed = {"type": kind} | record if isinstance(record, dict) else record
                    yield where, typed
        else:
            yield from ((where, record) for record in _as_list(value))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _read_name_field(
    where: str, record: dict[str, Any], name: str, chars_max: int = _NAME_CHARS_MAX
) -> str:
    value = record.get(name)
    if not isinstance(value, str):
        raise _make_file_error(where, f'expected text as "{name}", got {json.dumps(value)[:60]}')
    return _check_name(f'{where}, "{name}"', value, chars_max)


def _short_digest(*texts: str) -> str:
    return hashlib.sha256(json.dumps(texts).encode()).hexdigest()[:16]


def _read_entity(where: str, record: dict[str, Any]) -> Iterator[tuple[str, str, str, Draft]]:
    name = _read_name_field(where, record, "name")
    kind = _read_name_field(where, record, "entityType")
    observations = record.get("observations")
    if not isinstance(observations, list) or not all(
        isinstance(text, str) for text in observations
    ):
        shown_value = json.dumps(observations)[:60]
        raise _make_file_error(
            where, f'expected a list of texts as "observations", got {shown_value}'
        )
    yield name, "type", f"{name}: {kind}", {"value": {"entityType": kind}}
    for observation in observations:
        for text in _split_long_text(_check_text(where, observation)):
            yield name, _short_digest(text), text, {}


def _read_relation(where: str, record: dict[str, Any]) -> Iterator[tuple[str, str, str, Draft]]:
    name, to, kind = (
        _read_name_field(where, record, field_name) for field_name in ("from", "to", "relationType")
    )
    extra_fields = {"value": {"relationType": kind}, "links": [(kind[:_LABEL_CHARS_MAX], to)]}
    yield name, _short_digest(kind, to), f"{name} {kind} {to}", extra_fields
