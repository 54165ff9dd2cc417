"""Reads the notes of a space (a shared set of notes): by id, key, words, links and history.

A note can be replaced by a newer version. A key is a name that a note's versions share, and a
note's origin is its first version. A note is live unless it was replaced, withdrawn or erased. It
is in conflict if another live note has the same key or the same origin.

A note may state the period in which its statement is valid. A note's body (its content) arrives
separately from the log entry that lists it. A row is a note's number in the database.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from typing import Any

import msgspec
from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.memory import fold, schemas
from node.memory.fold import NOTES
from node.memory.schemas import AGENT_TAG
from node.memory.tables import IN_LIST, MISSING, LocalSpace, NoteTables
from node.problem import Problem, not_found
from protocols.memory.notes import Note

WALKED_MAX = 200
"""The most notes that one walk along links or through history returns."""
CONFLICTS_MAX = 16
"""The most conflicting notes that are listed with one note."""
VALUE_DEPTH_MAX = 64
_READABLE = "is_counted AND is_held AND document IS NULL"
_HEX_ID = re.compile("[0-9a-f]{8,64}")
_CONFLICTING_NOTES_SQL = tuple(
    f"notes r {index} WHERE r.space = n.space AND {same} AND r.is_live AND r.row != n.row"
    for index, same in (
        ("INDEXED BY notes_live_by_key", "r.key = n.key"),
        ("INDEXED BY notes_live_by_origin", "r.origin = coalesce(n.origin, n.id)"),
        ("", "r.id = n.origin"),
    )
)
_IN_CONFLICT = (
    f"({' OR '.join(f'EXISTS (SELECT 1 FROM {rivals})' for rivals in _CONFLICTING_NOTES_SQL)})"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter:
    """The conditions on the notes to read.

    With `at_ms`, an earlier version stands in for a live note that is not valid at that time.
    Without it, a search leaves out the notes whose validity has ended.
    """

    now_ms: int
    key: str | None = None
    key_prefix: str | None = None
    thread: str | None = None
    tags: Sequence[str] = ()
    author: bytes | None = None
    at_ms: int | None = None
    conflicts: bool = False
    since_ms: int | None = None
    before_ms: int | None = None
    trusted: bool | None = None
    replaced: bool = False
    """Select the replaced notes instead of the live ones."""


def render_filter(
    tables: NoteTables, space: LocalSpace, note_filter: Filter
) -> tuple[str, list[object]]:
    """Translate a filter into an SQL condition on `NOTES`, and its parameters."""
    parts = ["coalesce(expires_ms > ?, 1)", "is_live"]
    values: list[object] = [note_filter.now_ms]
    if note_filter.replaced:
        parts[-1] = f"is_replaced AND {_READABLE}"
    elif note_filter.at_ms is not None and not note_filter.conflicts:
        parts[-1] = f"(is_live OR n.row {IN_LIST})"
        values.append(json.dumps(_list_versions_valid_at(tables, space, note_filter.at_ms)))
    if note_filter.trusted is not None:
        parts.append(f"(hex(author) {IN_LIST}) = ?")
        values += [_encode_trusted(tables, space), note_filter.trusted]
    muted = [key for key, regard in space.regards.items() if regard == "muted"]
    prefix = note_filter.key_prefix
    for condition, value in (
        ("key = ?", note_filter.key),
        ("key >= ?", prefix),
        ("key < ? || x'ff'", prefix),
        ("thread = ?", note_filter.thread),
        ("author = ?", note_filter.author),
        ("written_ms >= ?", note_filter.since_ms),
        ("written_ms < ?", note_filter.before_ms),
        ("coalesce(from_ms <= ?, 1)", note_filter.at_ms),
        ("coalesce(until_ms > ?, 1)", note_filter.at_ms),
        *(
            ("EXISTS (SELECT 1 FROM tags t WHERE t.row = n.row AND tag = ?)", tag)
            for tag in note_filter.tags
        ),
        *(("author != ?", key) for key in muted),
    ):
        if value is not None:
            parts.append(condition)
            values.append(value)
    if note_filter.conflicts:
        parts.append(_IN_CONFLICT)
    return " AND ".join(parts), values


def _encode_trusted(tables: NoteTables, space: LocalSpace) -> str:
    """The trusted accounts as a JSON list, to compare with `hex(author)` in SQL."""
    return json.dumps([key.hex().upper() for key in fold.list_trusted(tables, space)])


def _list_versions_valid_at(tables: NoteTables, space: LocalSpace, at_ms: int) -> list[int]:
    """Find the earlier versions that were valid at the time `at_ms`. For each live note that was
    not valid then, returns the rows of its latest earlier versions that were.
    """
    invalid_then = "coalesce(n.from_ms > ?2 OR n.until_ms <= ?2, 0)"
    return tables.column(
        f"WITH RECURSIVE s (row, id, misses) AS (SELECT row, id, 1 FROM notes n"
        " INDEXED BY notes_live_by_origin WHERE space = ?1 AND is_live AND origin IS NOT NULL"
        f" AND {invalid_then} UNION SELECT n.row, n.id, {invalid_then} FROM s"
        " CROSS JOIN successors m"
        " INDEXED BY successors_by_id ON m.successor = s.id"
        " CROSS JOIN notes n ON n.space = ?1 AND n.id = m.target"
        " JOIN logs l ON l.number = n.log JOIN logs w ON w.number = m.log"
        f" WHERE s.misses AND {fold.VALID_MARK} AND {_READABLE})"
        " SELECT row FROM s WHERE NOT misses",
        space.number,
        at_ms,
    )


def _list_by_prefix(
    tables: NoteTables, space: LocalSpace, prefix: str, condition: str
) -> list[int]:
    low, high = (bytes.fromhex(prefix.ljust(64, digit)) for digit in "0f")
    select = f"SELECT row FROM notes WHERE space = ? AND id BETWEEN ? AND ? AND {condition} LIMIT 2"
    return tables.column(select, space.number, low, high)


def complete_id(tables: NoteTables, space: LocalSpace, text: str) -> str:
    """The whole id of the note whose id begins with `text`. A key, a thread, or a text that begins
    no id is returned as it is. Raises Problem if it begins several."""
    if not (_HEX_ID.fullmatch(text) and _list_by_prefix(tables, space, text, _READABLE)):
        return text
    named = "SELECT 1 FROM notes WHERE space = ?1 AND (key = ?2 OR thread = ?2) LIMIT 1"
    if len(text) == 64 or tables.one(named, space.number, text):
        return text
    full_id: bytes = tables.one("SELECT id FROM notes WHERE row = ?", find_row(tables, space, text))
    return full_id.hex()


def find_row(tables: NoteTables, space: LocalSpace, prefix: str, condition: str = _READABLE) -> int:
    """The row of the note whose id begins with `prefix`. Raises Problem."""
    rows = _list_by_prefix(tables, space, prefix.strip(), condition)
    if not rows:
        raise not_found("note", prefix, f"it is forgotten, or not in the space {space.name}")
    if len(rows) > 1:
        raise Problem("ambiguous", f"several ids begin with {prefix}", remedy="give more digits")
    return rows[0]


def has_arrived(tables: NoteTables, space: LocalSpace, prefix: str) -> bool:
    """Whether the write with this id prefix has arrived: its body is here or was erased, and no
    other body of its log entry is missing."""
    if rows := _list_by_prefix(tables, space, prefix, "(is_held OR is_erased)"):
        return not tables.one(
            "SELECT 1 FROM notes n CROSS JOIN notes e INDEXED BY notes_missing WHERE n.row = ? AND"
            " e.space = n.space AND e.is_counted AND NOT e.is_held AND NOT e.is_erased"
            " AND e.log = n.log AND e.position = n.position LIMIT 1",
            rows[0],
        )
    return False


def lacks_successor(tables: NoteTables, space: LocalSpace, key: str) -> bool:
    """Whether this key has no live note only because the replacing note's body has yet to
    arrive."""
    return not list_live(tables, space, key, 1) and bool(
        tables.one(
            "SELECT 1 FROM notes n INDEXED BY notes_by_key CROSS JOIN successors m"
            " ON m.space = n.space AND m.target = n.id JOIN logs l ON l.number = n.log"
            " JOIN logs w ON w.number = m.log WHERE n.space = ?1 AND key = ?2"
            f" AND {fold.VALID_MARK} AND EXISTS"
            f" (SELECT 1 FROM notes WHERE space = ?1 AND id = m.successor AND {MISSING}) LIMIT 1",
            space.number,
            key,
        )
    )


def list_live(tables: NoteTables, space: LocalSpace, key: str, limit: int = -1) -> list[int]:
    """The rows of the live notes under a key. The query uses an index of live notes, so its cost
    does not grow with the number of replaced versions.
    """
    select = "SELECT row FROM notes INDEXED BY notes_live_by_key WHERE space = ? AND key = ?"
    return tables.column(f"{select} AND is_live LIMIT ?", space.number, key, limit)


def list_all_versions(tables: NoteTables, space: LocalSpace, key: str) -> list[int]:
    """The rows of all notes under a key, including replaced and withdrawn versions."""
    return tables.column("SELECT row FROM notes WHERE space = ? AND key = ?", space.number, key)


def show(tables: NoteTables, space: LocalSpace, prefix: str) -> schemas.NoteShown:
    """Describe the note whose id begins with `prefix`. Raises Problem."""
    return describe(tables, space, [find_row(tables, space, prefix)])[0]


def search(
    tables: NoteTables,
    space: LocalSpace,
    question: str,
    limit: int,
    note_filter: Filter,
    scores: Mapping[bytes, int],
    near: Sequence[tuple[int, float]] = (),
) -> schemas.Notes:
    """Find the notes that best match a question.

    Authors who are not trusted get only a limited share of the results. They take turns in the
    order of their reputations, which are in `scores`. `near` holds rows with the similarity of
    their embeddings to the question's.
    """
    condition, values = render_filter(tables, space, note_filter)
    if note_filter.at_ms is None:
        condition = f"{condition} AND coalesce(until_ms > ?, 1)"
        values = [*values, note_filter.now_ms]

    def filter_rows(rows: list[int]) -> list[int]:
        select = f"SELECT row FROM {NOTES} WHERE row {IN_LIST} AND {condition}"
        return tables.column(select, json.dumps(rows), *values)

    others = [key for key in space.members if space.regards.get(key) != "muted"]
    others.sort(key=lambda key: -scores.get(key, 0))
    hits = tables.index.search(space.id, question, limit, others, filter_rows, near)
    notes = describe(tables, space, [hit.row for hit in hits])
    similarities = dict(near)
    return schemas.Notes(
        tuple(
            replace(
                note, score=hit.score, coverage=hit.coverage, similarity=similarities.get(hit.row)
            )
            for note, hit in zip(notes, hits, strict=True)
        )
    )


def _find_rows_by_id(tables: NoteTables, space: LocalSpace, start: str) -> list[int]:
    is_id = _HEX_ID.fullmatch(start) and _list_by_prefix(tables, space, start, _READABLE)
    return [find_row(tables, space, start)] if is_id else []


def list_related(
    tables: NoteTables, space: LocalSpace, start: str, steps: int, kind: str | None, now_ms: int
) -> schemas.Notes:
    """The live notes within `steps` links of `start`, in either direction.

    `start` is a note's id, or a name (a key or thread), whose notes are 0 steps away. If there are
    too many notes at one distance, those of trusted authors are kept.
    """
    trusted = _encode_trusted(tables, space)
    condition, values = render_filter(tables, space, Filter(now_ms=now_ms))

    def select(subquery: str, *parameters: object) -> list[int]:
        sql = f"SELECT row FROM {NOTES} WHERE row IN ({subquery}) AND +n.space = ? AND {condition}"
        order = f"ORDER BY hex(author) {IN_LIST} DESC, row LIMIT {WALKED_MAX}"
        return tables.column(f"{sql} {order}", *parameters, space.number, *values, trusted)

    def resolve(name: str) -> list[int]:
        id_ = bytes.fromhex(name) if len(name) == 64 and _HEX_ID.fullmatch(name) else None
        origin_query = "SELECT origin FROM notes WHERE space = ? AND id = ? AND is_replaced"
        origin = id_ and (tables.one(origin_query, space.number, id_) or id_)
        pairs = {"key": name, "thread": name, "id": id_, "origin": origin}
        union = " UNION ".join(
            f"SELECT row FROM notes WHERE space = ? AND {column} = ?" for column in pairs
        )
        parameters: list[object] = []
        for value in pairs.values():
            parameters += [space.number, value]
        return select(union, *parameters)

    start_rows = _find_rows_by_id(tables, space, start)
    distances = dict.fromkeys(start_rows or resolve(start), 0)
    frontier = list(distances)
    names = set() if start_rows else {start}
    of_kind = "coalesce(kind = ?, 1)"
    for step in range(1, steps + 1):
        frontier_json = json.dumps(frontier)
        for id_, origin, *labels in tables.all(
            f"SELECT id, origin, key, thread FROM notes WHERE row {IN_LIST}", frontier_json
        ):
            names.update(filter(None, (id_.hex(), origin and origin.hex(), *labels)))
        outward = f"SELECT DISTINCT target FROM links WHERE row {IN_LIST} AND {of_kind} LIMIT ?"
        targets = tables.column(outward, frontier_json, kind, WALKED_MAX)
        linked = [row for target in targets for row in resolve(target)]
        inward = f"SELECT row FROM links WHERE target {IN_LIST} AND {of_kind}"
        linked += select(inward, json.dumps(sorted(names)), kind)
        new = [row for row in linked if row not in distances]
        frontier = select("SELECT value FROM json_each(?)", json.dumps(new))
        frontier = frontier[: WALKED_MAX + len(start_rows) - len(distances)]
        names = set()
        distances |= dict.fromkeys(frontier, step)
    rows = [row for row in distances if row not in start_rows]
    notes = describe(tables, space, rows)
    return schemas.Notes(
        tuple(replace(note, steps=distances[row]) for note, row in zip(notes, rows, strict=True))
    )


_VERSIONS = (
    "SELECT s.row, n.row FROM notes {start} CROSS JOIN successors m ON {first} CROSS JOIN"
    " notes {other} ON {other}.space = m.space AND {second} JOIN logs l ON l.number = n.log"
    f" JOIN logs w ON w.number = m.log WHERE {{start}}.row {IN_LIST} AND {fold.VALID_MARK}"
)
"""Selects pairs of a successor `s` and the note `n` that it replaced, starting from either side."""
_EARLIER = _VERSIONS.format(
    start="s", other="n", first="m.successor = s.id", second="n.id = m.target"
)
_LATER = _VERSIONS.format(
    start="n", other="s", first="m.space = n.space AND m.target = n.id", second="s.id = m.successor"
)


def _walk_versions(tables: NoteTables, rows: Iterable[int], *queries: str) -> dict[int, set[int]]:
    """Find the other versions of the notes in `rows`, by repeating the queries in `queries` (for
    earlier or later versions). Returns a map from each row found to the rows that it replaced.
    """
    replaced: dict[int, set[int]] = {row: set() for row in rows}
    frontier = list(replaced)
    while frontier:
        pairs = [pair for query in queries for pair in tables.all(query, json.dumps(frontier))]
        frontier = list({row for pair in pairs for row in pair if row not in replaced})
        replaced |= {row: set() for row in frontier}
        for later, earlier in pairs:
            replaced[later].add(earlier)
    return replaced


def list_earlier(tables: NoteTables, rows: Iterable[int]) -> list[int]:
    """The rows of these notes, and of all earlier versions that they replaced."""
    return list(_walk_versions(tables, rows, _EARLIER))


def list_history(tables: NoteTables, space: LocalSpace, start: str) -> schemas.Notes:
    """List the versions of the note or key `start`, oldest first; only the last WALKED_MAX if there
    are more. Raises Problem.
    """
    keyed = f"SELECT row FROM notes WHERE space = ? AND key = ? AND {_READABLE}"
    rows = _find_rows_by_id(tables, space, start) or tables.column(keyed, space.number, start)
    if not rows:
        raise not_found("note or key", start, "find one with `econode memory search`")
    replaced = _walk_versions(tables, rows, _EARLIER, _LATER)
    try:
        ordered = list(TopologicalSorter(replaced).static_order())
    except CycleError:  # only a dishonest author makes a cycle
        ordered = sorted(replaced)
    select = f"SELECT row FROM notes WHERE row {IN_LIST} AND {_READABLE}"
    readable = set(tables.column(select, json.dumps(ordered)))
    return schemas.Notes(
        describe(tables, space, [row for row in ordered if row in readable][-WALKED_MAX:])
    )


def describe(
    tables: NoteTables, space: LocalSpace, rows: list[int]
) -> tuple[schemas.NoteShown, ...]:
    trusted = fold.list_trusted(tables, space)
    records = tables.all(
        "SELECT n.row, n.id, author, is_replaced, data, citation,"
        f" (SELECT count(DISTINCT w.author) FROM {fold.USEFUL}), is_live AND {_IN_CONFLICT}"
        f" FROM {NOTES} JOIN bodies b ON b.row = n.row WHERE n.row {IN_LIST}",
        json.dumps(rows),
    )
    by_row = {}
    for columns in records:
        row, _, author, *_ = columns
        by_row[row] = _describe(tables, space, columns, author in trusted)
    return tuple(by_row[row] for row in rows)


def _describe(
    tables: NoteTables, space: LocalSpace, columns: Any, is_trusted: bool
) -> schemas.NoteShown:
    row, id_, author, is_replaced, data, cited, useful, is_in_conflict = columns
    note = fold.load_body(data)
    assert isinstance(note, Note)
    citation = msgspec.json.decode(cited, type=fold.Citation) if cited else None
    replaces = tables.column("SELECT target FROM successors WHERE successor = ?", id_)
    linked = [
        bytes.fromhex(link.to)
        for link in note.links
        if len(link.to) == 64 and _HEX_ID.fullmatch(link.to)
    ]
    by_id = f"SELECT author FROM {NOTES} WHERE n.space = ? AND n.id = ?"
    authors = (tables.one(by_id, space.number, target) for target in replaces + linked)
    return schemas.NoteShown(
        id=id_.hex(),
        author=compute_peer_id(author),
        text=note.text,
        value=_decode_value(note.value),
        key=note.key,
        thread=note.thread,
        speaker=note.speaker,
        tags=note.tags,
        written_ms=note.written_ms,
        valid_from_ms=note.valid_from_ms,
        valid_until_ms=note.valid_until_ms,
        expires_ms=note.expires_ms,
        links=tuple(schemas.NoteLink(link.to, link.kind) for link in note.links),
        replaces=tuple(target.hex() for target in replaces),
        source=note.source,
        task=citation.task if citation else None,
        proven=bool(citation and citation.is_proven),
        trusted=is_trusted,
        replaced=bool(is_replaced),
        conflicts=_list_conflicting(tables, row) if is_in_conflict else (),
        cites_closed=any(space.get_role(account) == "closed" for account in authors),
        useful=useful,
        agent=next((tag[len(AGENT_TAG) :] for tag in note.tags if tag.startswith(AGENT_TAG)), None),
    )


def _list_conflicting(tables: NoteTables, row: int) -> tuple[str, ...]:
    selects = (
        f"SELECT r.id FROM notes n CROSS JOIN {rivals} AND n.row = ? LIMIT ?"
        for rivals in _CONFLICTING_NOTES_SQL
    )
    ids = {id_ for select in selects for id_ in tables.column(select, row, CONFLICTS_MAX)}
    return tuple(id_.hex() for id_ in sorted(ids)[:CONFLICTS_MAX])


def _decode_value(text: str | None) -> Any:
    """Decode a note's JSON value. Invalid or too deeply nested JSON is returned as text."""
    try:
        value = None if text is None else msgspec.json.decode(text)
    except ValueError, RecursionError:
        return text
    return text if measure_depth(value) > VALUE_DEPTH_MAX else value


def measure_depth(value: Any) -> int:
    depth = 0
    level = [value]
    while nested := [item for item in level if isinstance(item, dict | list)]:
        depth += 1
        level = [
            child
            for item in nested
            for child in (item.values() if isinstance(item, dict) else item)
        ]
    return depth


def count_notes(tables: NoteTables, space: LocalSpace) -> tuple[int, int, int]:
    """How many notes are live, how many bodies are missing, and how many notes are in conflict."""
    count = "SELECT count(*) FROM notes n INDEXED BY notes_{} WHERE space = ? AND {}".format
    in_conflict = f"is_live AND {_IN_CONFLICT}"
    live, missing, *conflicts = (
        tables.one(query, space.number)
        for query in (
            count("live", "is_live"),
            count("missing", MISSING),
            count("live_by_key", f"key IS NOT NULL AND {in_conflict}"),
            count("live_by_origin", f"origin IS NOT NULL AND key IS NULL AND {in_conflict}"),
        )
    )
    return live, missing, sum(conflicts)


def list_documents(tables: NoteTables, space: LocalSpace) -> list[str]:
    select = "SELECT DISTINCT document FROM notes WHERE space = ? AND document IS NOT NULL"
    return tables.column(f"{select} AND is_counted ORDER BY 1", space.number)
