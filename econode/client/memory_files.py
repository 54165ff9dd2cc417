"""Converts notes from and to folders of Markdown, and the file of MCP's reference memory server.

Each imported note has a key that follows from its place, so a second import changes only what
differs.
"""

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

from econode.client.notes import Note
from econode.errors import Error, Refused
from econode.node import BlockingMemory
from econode.plain_text import NotText, decode

FILE_BYTES_MAX = 64 * 1024 * 1024
_TEXT_BYTES_MAX = 16 * 1024
_NAME_CHARS_MAX = 400
_WORD_CHARS_MAX = 64
_LINKS_MAX = 64
_FILE_NAME_BYTES_MAX = 200
_TAG = "imported"
_SUFFIXES = (".md", ".markdown")
_WIKI_LINK = re.compile(r"\[\[([^\[\]|#\n]+)(?:[|#][^\[\]\n]*)?\]\]")
_FENCE = re.compile(r"\s*(`{3,}(?!.*`)|~{3,})")
_HEADING = re.compile(r" {0,3}#{1,6}\s")
_PARAGRAPH_KEY = re.compile(r".*#(\d{1,9})", re.DOTALL)
_UNFIT_IN_NAMES = re.compile(r'[\x00-\x1f\x7f\\:*?"<>|]|^\.')

Draft = dict[str, Any]


@dataclass(slots=True)
class Source:
    """The notes of a folder or file. Their keys are `prefix`, a part's name, `#` and a mark."""

    prefix: str
    origin: Path
    drafts: list[Draft] = field(default_factory=list)
    parts: set[str] = field(default_factory=set)
    """The files or entities that were read, also those without a note."""
    is_whole: bool = True
    """False for one file of a folder, which does not tell that the others are gone."""


@dataclass(frozen=True, slots=True)
class Imported:
    """How many notes an import wrote, found unchanged, and forgot."""

    written: int
    unchanged: int
    forgotten: int


def read_source(path: Path, name: str | None = None) -> Source:
    """Read a folder of Markdown, one such file, or a memory server's file. The keys begin with
    `name`, by default the folder's. Raises Error."""
    if name is not None:
        _check_name("--as", name, _WORD_CHARS_MAX)
    if path.is_dir():
        files = [
            each
            for each in sorted(path.rglob("*"))
            if each.suffix.lower() in _SUFFIXES
            and each.is_file()
            and not any(part.startswith(".") for part in each.relative_to(path).parts)
        ]
        if not files:
            raise _refuse(str(path), "expected .md files in the folder, got none")
        return _read_markdown(path, files, name)
    if path.suffix.lower() in _SUFFIXES:
        return replace(_read_markdown(path.parent, [path], name), is_whole=False)
    return _read_graph(path, name)


def import_notes(
    memory: BlockingMemory, source: Source, own: str, prune: bool, *, is_named: bool = False
) -> Imported:
    """Write what is new or changed. Forget what the account `own` imported from a part that no
    longer has it; with `prune`, also from parts that are gone. Raises Error before it would change
    what came from another path or account, unless the source `is_named` by its owner."""
    held = [x for x in memory.notes(key_prefix=source.prefix, tags=_TAG) if x.trusted]
    same = {_identify(x.key, x.text, x.value, x.links) for x in held}
    new = {
        x["key"]: x
        for x in source.drafts
        if _identify(x["key"], x["text"], x["value"], x["links"]) not in same
    }
    prune = prune and source.is_whole
    keys = {each["key"] for each in source.drafts}
    gone = [
        note
        for note in held
        if note.author == own
        and note.key not in keys
        and (prune or str(note.key).removeprefix(source.prefix).rpartition("#")[0] in source.parts)
    ]
    touched = [*gone, *(note for note in held if note.key in new)]
    origin = f"import {_mark(own, str(source.origin))}"
    for note in () if is_named else touched:
        if note.source != origin:
            raise _refuse_mixing(source, note, own)
    # A paragraph's number changes with its place, so a history could hide any former text.
    former = [note.id for note in touched if note.author == own]
    try:
        memory.remember_all(each | {"source": origin} for each in new.values())
    except Refused:  # a large import takes several requests, and the first may have succeeded
        live = {note.id for note in memory.notes(key_prefix=source.prefix)}
        memory.forget([id_ for id_ in former if id_ not in live])
        raise
    memory.forget(former)
    return Imported(len(new), len(source.drafts) - len(new), len(gone))


def _refuse_mixing(source: Source, note: Note, own: str) -> Error:
    other = "another path" if note.author == own else note.author
    return Error(
        "name-taken",
        f"the import would replace or erase {note.key!r}, which came from {other}",
        where=str(source.origin),
        remedy=f"keep both with --as NEW_NAME, or replace it with --as {source.prefix[:-1]!r}",
    )


def _identify(key: str | None, text: str, value: Any, links: Iterable[tuple[str, str]]) -> str:
    return json.dumps([key, text, value, sorted(links)], sort_keys=True)


def _refuse(where: str, detail: str) -> Error:
    remedy = "correct it and import again: nothing was imported"
    return Error("unfit-file", detail, where=where, remedy=remedy)


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise _refuse(str(path), f"the file cannot be read: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise _refuse(str(path), f"expected at most {FILE_BYTES_MAX} bytes, got more")
    try:
        return decode(data)
    except NotText as error:
        raise _refuse(str(path), str(error)) from None


def _check_name(where: str, name: str, most: int = _NAME_CHARS_MAX) -> str:
    if not 0 < len(name) <= most:
        raise _refuse(where, f"expected a name of 1 to {most} characters, got {len(name)}")
    return _check_text(where, name)


def _check_text(where: str, text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise _refuse(where, f"expected Unicode text, got {text[:60]!a}") from None
    return text


def _make_draft(key: str, thread: str, text: str, **more: Any) -> Draft:
    draft = {"key": key, "thread": thread, "text": text, "tags": [_TAG]}
    return draft | {"value": None, "links": []} | more


def _cut_long(text: str) -> Iterator[str]:
    """Pieces that fit into a note, cut at a line's end or a space where there is one."""
    while len(text[: _TEXT_BYTES_MAX + 1].encode()) > _TEXT_BYTES_MAX:
        head = text[:_TEXT_BYTES_MAX].encode()[:_TEXT_BYTES_MAX].decode(errors="ignore")
        end = head.rfind("\n") + 1 or head.rfind(" ") + 1 or len(head)
        if text[:end].strip():
            yield text[:end].rstrip("\n")
        text = text[end:]
    if text.strip():
        yield text


def _read_markdown(folder: Path, files: list[Path], title: str | None) -> Source:
    title = title or _check_text(str(folder), folder.resolve().name[:_WORD_CHARS_MAX])
    source = Source(f"{title}/", folder.resolve())
    names = {each: _check_name(str(each), each.relative_to(folder).as_posix()) for each in files}
    threads = {each: name.rpartition(".")[0] or name for each, name in names.items()}
    # As in wikis, a link may name a file without its folder, in any case.
    targets = {each.stem.casefold(): threads[each] for each in reversed(files)}
    targets |= {thread.casefold(): thread for thread in threads.values()}
    for file in files:
        source.parts.add(names[file])
        texts = (x for each in _list_paragraphs(_read_text(file)) for x in _cut_long(each))
        for number, text in enumerate(texts, 1):
            named = (name.strip().removesuffix(".md") for name in _WIKI_LINK.findall(text))
            found = dict.fromkeys(targets.get(name.casefold(), name) for name in named)
            links = [("related", to) for to in found if 0 < len(to) <= _NAME_CHARS_MAX]
            key = f"{source.prefix}{names[file]}#{number}"
            source.drafts.append(_make_draft(key, threads[file], text, links=links[:_LINKS_MAX]))
    return source


def _list_paragraphs(text: str) -> Iterator[str]:
    """Blank lines end a paragraph, but not inside fenced code, nor directly after a heading."""
    lines: list[str] = []
    fence, has_body = "", False
    for line in text.split("\n"):
        mark = _FENCE.match(line)
        if fence:
            is_end = mark and mark[1].startswith(fence) and line.strip() == mark[1]
            fence = "" if is_end else fence
        elif mark:
            fence, has_body = mark[1], True
        elif line.strip():
            has_body = has_body or not _HEADING.match(line)
        elif has_body or not lines:
            yield "\n".join(lines)
            lines, has_body = [], False
            continue
        lines.append(line)
    yield "\n".join(lines).rstrip("\n")


def _read_graph(path: Path, title: str | None) -> Source:
    source = Source(f"{title or 'entity'}/", path.resolve())
    drafts: dict[str, Draft] = {}
    for where, record in _list_records(path):
        kind = record.get("type") if isinstance(record, dict) else type(record).__name__
        if kind not in ("entity", "relation"):
            raise _refuse(where, f'expected the "type" entity or relation, got {kind!r}')
        read = _read_entity if kind == "entity" else _read_relation
        for name, mark, text, more in read(where, record):
            key = f"{source.prefix}{name}#{mark}"
            drafts[key] = _make_draft(key, name, text, speaker=name, **more)
            if kind == "entity":  # a relation alone does not tell what its entity no longer has
                source.parts.add(name)
    if not drafts:
        raise _refuse(str(path), "expected entities or relations in the file, got none")
    source.drafts = list(drafts.values())
    return source


def _list_records(path: Path) -> Iterator[tuple[str, Any]]:
    """One JSON value a line; or one array of them; or the result of the server's `read_graph`."""
    text, decoder = _read_text(path), json.JSONDecoder()
    start, line, gap = 0, 1, re.compile(r"[\s\ufeff\x1a]*")
    while (begin := gap.match(text, start).end()) < len(text):  # type: ignore[union-attr]
        line += text.count("\n", start, begin)
        where = f"{path}, line {line}"
        try:
            value, start = decoder.raw_decode(text, begin)
        except (ValueError, RecursionError) as error:
            detail = f"expected JSON of an MCP memory server, or a .md file: {error}"
            raise _refuse(where, detail) from None
        line += text.count("\n", begin, start)
        if isinstance(value, dict) and isinstance(value.get("entities"), list):
            relations = value.get("relations") or []
            for kind, records in (("entity", value["entities"]), ("relation", relations)):
                for each in records if isinstance(records, list) else [records]:
                    yield where, {"type": kind} | each if isinstance(each, dict) else each
        else:
            yield from ((where, x) for x in (value if isinstance(value, list) else [value]))


def _take(where: str, record: dict[str, Any], name: str, most: int = _NAME_CHARS_MAX) -> str:
    value = record.get(name)
    if not isinstance(value, str):
        raise _refuse(where, f'expected text as "{name}", got {json.dumps(value)[:60]}')
    return _check_name(f'{where}, "{name}"', value, most)


def _mark(*texts: str) -> str:
    return hashlib.sha256(json.dumps(texts).encode()).hexdigest()[:16]


def _read_entity(where: str, record: dict[str, Any]) -> Iterator[tuple[str, str, str, Draft]]:
    name, kind = _take(where, record, "name"), _take(where, record, "entityType")
    observations = record.get("observations")
    if not isinstance(observations, list) or not all(isinstance(x, str) for x in observations):
        got = json.dumps(observations)[:60]
        raise _refuse(where, f'expected a list of texts as "observations", got {got}')
    yield name, "type", f"{name}: {kind}", {"value": {"entityType": kind}}
    for observation in observations:
        for text in _cut_long(_check_text(where, observation)):
            yield name, _mark(text), text, {}


def _read_relation(where: str, record: dict[str, Any]) -> Iterator[tuple[str, str, str, Draft]]:
    name, to, kind = (_take(where, record, each) for each in ("from", "to", "relationType"))
    more = {"value": {"relationType": kind}, "links": [(kind[:_WORD_CHARS_MAX], to)]}
    yield name, _mark(kind, to), f"{name} {kind} {to}", more


def _group_threads(notes: Iterable[Note]) -> dict[str, list[Note]]:
    """Imported paragraphs come in their file's order, other notes after them as written."""

    def place(note: Note) -> tuple[int, int]:
        found = _PARAGRAPH_KEY.fullmatch(note.key or "") if _TAG in note.tags else None
        return (0, int(found[1])) if found else (1, note.written_ms)

    threads = defaultdict[str, list[Note]](list)
    for note in sorted(notes, key=place):
        threads[note.thread or "notes"].append(note)
    return threads


def _describe(note: Note) -> str:
    return note.text if note.text.strip() else json.dumps(note.value, ensure_ascii=False)


def render_markdown(notes: Iterable[Note], own: str) -> dict[PurePosixPath, str]:
    """A file for each thread. No path leaves the folder; notes of others are quoted."""
    files: dict[PurePosixPath, str] = {}
    taken: dict[str, int] = {}  # each path, and the last number given to another of its name
    for thread, some in _group_threads(notes).items():
        *folders, name = [_make_file_name(part) for part in thread.split("/")]
        folders = [f"{each}_" if each.lower().endswith(".md") else each for each in folders]
        path = PurePosixPath(*folders, f"{name}.md")
        wanted = str(path).casefold()
        while str(path).casefold() in taken:
            taken[wanted] += 1
            path = PurePosixPath(*folders, f"{name}-{taken[wanted]}.md")
        taken[str(path).casefold()] = 1
        files[path] = "\n\n".join(_render_paragraph(note, own) for note in some) + "\n"
    return files


def _make_file_name(part: str) -> str:
    fit = _UNFIT_IN_NAMES.sub("_", part) or "_"
    return fit.encode()[:_FILE_NAME_BYTES_MAX].decode(errors="ignore")


def _render_paragraph(note: Note, own: str) -> str:
    lines = [_describe(note)]
    if _TAG not in note.tags or note.value is not None:
        lines += [f"[[{to}]]" for _, to in note.links if f"[[{to}" not in note.text]
    if note.author != own:
        lines = [f"> {line}" for each in lines for line in each.splitlines()]
        lines.append(f"<!-- author: {note.author} -->")
    return "\n".join(lines)


def render_graph(notes: Iterable[Note]) -> str:
    """The lines of a memory server's file: an entity for each thread, a relation for each link."""
    threads = _group_threads(notes)
    thread_of = {x: name for name, some in threads.items() for n in some for x in (n.id, n.key)}
    entities, relations = [], dict[tuple[str, str, str], None]()
    for name, some in threads.items():
        kind, observations = "thread", []
        for note in some:
            told = note.value if _TAG in note.tags and isinstance(note.value, dict) else {}
            if isinstance(told.get("entityType"), str):
                kind = told["entityType"]
            elif "relationType" not in told:
                observations.append(_describe(note))
            for link, to in note.links:
                target = to if to in threads else thread_of.get(to, to)
                relations[name, target, str(told.get("relationType", link))] = None
        entities.append(
            {"type": "entity", "name": name, "entityType": kind, "observations": observations}
        )
    records = entities + [
        {"type": "relation", "from": name, "to": to, "relationType": kind}
        for name, to, kind in relations
    ]
    return "".join(json.dumps(each, ensure_ascii=False) + "\n" for each in records)
