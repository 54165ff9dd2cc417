"""Derives from a space's logs and roster which notes count, are replaced, or are erased.

A space is a shared set of notes, and its roster lists the members and their roles. A log entry
lists notes, whose bodies arrive separately, and marks: statements that a note is forgotten,
replaced or useful. A note counts if its author was allowed to write it and is within its quota.

The outcome depends on which entries are held, not on their order of arrival. Only erasure is never
undone. Each function runs in its caller's transaction.

A note is live if it counts, its body is here, and no successor has replaced it. A regard is this
owner's local choice to trust, distrust or mute an author. Logs also list operations on shared
documents, which are stored like notes.
"""

import hashlib
import json
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from identity import cbor, schema
from node.memory import terms
from node.memory.index import IndexRow
from node.memory.schemas import NoteTask
from node.memory.tables import IN_LIST, LocalSpace, NoteTables
from protocols.memory.notes import BODY_BYTES_MAX, Body, DocumentChange, Note
from protocols.memory.roster import ALL_ENTRIES

EXPIRED_MAX = 2_000
"""The most notes that expire in one step."""
_BATCH_ROWS = 5_000
_CONTENT_DIGEST_BYTES = 16
VALID_MARK = (
    "m.position < min(w.writes, w.length) AND (w.author = l.author OR m.position < w.edits)"
)
"""SQL: whether the mark `m`, from the log `w`, may change a note in the log `l`. The mark's entry
must be valid, and its author must be the note's author or have been an editor.
"""
MARKS = "marks m JOIN logs w ON w.number = m.log WHERE m.space = n.space AND m.target = n.id"
USEFUL = f"{MARKS} AND m.kind = 'useful' AND m.position < min(w.writes, w.length)"
NOTES = "notes n CROSS JOIN logs l ON l.number = n.log"
_SEARCHABLE = (
    "(is_live OR is_replaced AND is_counted AND is_held AND document IS NULL AND EXISTS"
    " (SELECT 1 FROM successors m CROSS JOIN logs w ON w.number = m.log CROSS JOIN notes s"
    " ON s.space = m.space AND s.id = m.successor WHERE m.space = n.space AND m.target = n.id"
    f" AND {VALID_MARK} AND coalesce(s.from_ms, s.until_ms) IS NOT NULL))"
)
"""SQL: whether a note belongs in the search index. Live notes do. So does a replaced note whose
successor is valid only for a period, since a search may ask about another time.
"""


class Citation(msgspec.Struct, frozen=True):
    """The outcome of checking a proof, attached to a note, that a task was run: the task, and
    whether the note's text is that task's verified result.
    """

    task: NoteTask
    is_proven: bool


class ReceivedBody(NamedTuple):
    """A body that has been validated and is ready to be stored for the note in the database row
    `row`.
    """

    row: int
    data: bytes
    body: Body
    citation: Citation | None


def load_body(data: bytes) -> Body:
    """Decode a stored body, which was checked before it was stored."""
    body: Body = schema.convert(cbor.load(data, BODY_BYTES_MAX), Body)  # type: ignore[arg-type]
    return body


def store_bodies(tables: NoteTables, space: LocalSpace, arrived: Collection[ReceivedBody]) -> None:
    db = tables.db
    notes = {item.row: item.body for item in arrived if isinstance(item.body, Note)}
    db.executemany(
        "INSERT INTO bodies VALUES (?, ?, ?)",
        [
            (item.row, item.data, item.citation and msgspec.json.encode(item.citation))
            for item in arrived
        ],
    )
    db.executemany(
        "UPDATE notes SET is_held = 1, key = ?, thread = ?, origin = ?, written_ms = ?,"
        " from_ms = ?, until_ms = ?, expires_ms = ? WHERE row = ?",
        [
            (note.key, note.thread, note.origin, note.written_ms, *_get_times(note), row)
            for row, note in notes.items()
        ],
    )
    changes = [
        (item.body.document, item.row) for item in arrived if isinstance(item.body, DocumentChange)
    ]
    db.executemany("UPDATE notes SET is_held = 1, document = ? WHERE row = ?", changes)
    db.executemany(
        "INSERT OR IGNORE INTO tags VALUES (?, ?)",
        [(row, tag) for row, note in notes.items() for tag in note.tags],
    )
    db.executemany(
        "INSERT INTO links VALUES (?, ?, ?)",
        [(row, link.kind, link.to) for row, note in notes.items() for link in note.links],
    )
    settle(tables, space, [item.row for item in arrived], notes)
    dated = [
        row
        for row, note in notes.items()
        if note.valid_from_ms is not None or note.valid_until_ms is not None
    ]
    if dated:
        earlier = tables.column(
            "SELECT n.row FROM notes s CROSS JOIN successors m ON m.successor = s.id CROSS JOIN"
            f" notes n ON n.space = m.space AND n.id = m.target WHERE s.row {IN_LIST}",
            json.dumps(dated),
        )
        _index(tables, space, earlier, notes)
    space.record_document_changes([row for _, row in changes])


def _get_times(note: Note) -> tuple[int | None, ...]:
    return note.valid_from_ms, note.valid_until_ms, note.expires_ms


def settle(
    tables: NoteTables,
    space: LocalSpace,
    rows: Iterable[int],
    decoded: dict[int, Note] | None = None,
) -> None:
    """Recompute the state of these notes, and update the search index. `decoded` holds decoded
    bodies by row, which need not be read again."""
    space.version += 1
    ordered = sorted(rows)
    for start in range(0, len(ordered), _BATCH_ROWS):
        _recompute_batch(tables, space, ordered[start : start + _BATCH_ROWS], decoded or {})


def _recompute_batch(
    tables: NoteTables, space: LocalSpace, rows: list[int], decoded: dict[int, Note]
) -> None:
    states = tables.all(
        "SELECT row, is_counted, is_replaced, is_live, is_held, document IS NOT NULL,"
        " n.position < min(l.writes, l.length) AND NOT is_over,"
        f" (SELECT max(m.kind = 'forget') FROM {MARKS} AND m.kind != 'useful' AND {VALID_MARK})"
        f" FROM {NOTES} WHERE row {IN_LIST} AND NOT is_erased",
        json.dumps(rows),
    )
    changed = []
    forgotten = []
    to_index = list[int]()
    to_unindex = list[int]()
    for (
        row,
        was_counted,
        was_replaced,
        was_live,
        is_held,
        is_document_change,
        is_counted,
        mark,
    ) in states:
        # The query gives 1 for a mark that forgets, 0 for one that replaces, and None for neither.
        is_forgotten = mark == 1
        is_replaced = mark == 0
        is_live = bool(is_counted and is_held and not is_document_change and not is_replaced)
        if is_forgotten:
            forgotten.append(row)
        elif (is_counted, is_replaced, is_live) != (was_counted, was_replaced, was_live):
            changed.append((is_counted, is_replaced, is_live, row))
            if was_live or was_replaced:
                to_unindex.append(row)
            if is_document_change:
                space.record_document_changes([row])
        became_live = is_live and not was_live
        if is_held and not is_forgotten and (is_replaced or became_live):
            to_index.append(row)
    tables.db.executemany(
        "UPDATE notes SET is_counted = ?, is_replaced = ?, is_live = ? WHERE row = ?", changed
    )
    if to_unindex:
        tables.index.remove(space.id, to_unindex)
    if to_index:
        _index(tables, space, to_index, decoded)
    _rescue_own(tables, space, forgotten)
    erase(tables, space, forgotten)


def _rescue_own(tables: NoteTables, space: LocalSpace, forgotten: list[int]) -> None:
    """Set aside those of these notes that this account has written, and only others forgotten."""
    if forgotten:
        tables.all(
            f"INSERT INTO rescued SELECT ?1, data FROM {NOTES} CROSS JOIN bodies b ON b.row = n.row"
            " WHERE n.row IN (SELECT value FROM json_each(?2)) AND l.author = ?3"
            f" AND document IS NULL AND NOT EXISTS (SELECT 1 FROM {MARKS} AND m.kind = 'forget'"
            " AND w.author = ?3) ORDER BY n.row",
            space.name,
            json.dumps(forgotten),
            tables.key.public,
        )


def _index(
    tables: NoteTables, space: LocalSpace, rows: list[int], decoded: dict[int, Note]
) -> None:
    """Add those of the notes in `rows` that are searchable to the search index.

    A live note is also found by the words of its neighbours in its thread (its conversation or
    page). A replaced note is indexed with its own words only.
    """
    indexed = []
    for row, author, is_live in tables.all(
        f"SELECT row, author, is_live FROM {NOTES} WHERE row {IN_LIST} AND {_SEARCHABLE}",
        json.dumps(rows),
    ):
        note = decoded.get(row) or load_body(
            tables.one("SELECT data FROM bodies WHERE row = ?", row)
        )
        assert isinstance(note, Note)
        time_ms = note.written_ms if note.valid_from_ms is None else note.valid_from_ms
        thread = note.thread if is_live else None
        context = (thread, note.written_ms, note.speaker, time_ms)
        labels = (note.thread or "", *note.tags)
        indexed.append(
            IndexRow(row, author, note.text, *context, labels, compute_content_digest(note))
        )
    tables.index.add(space.id, indexed)


def compute_content_digest(note: Note) -> bytes:
    """A digest of a note's content, without its salt, time of writing and origin."""
    content = replace(note, salt=b"", written_ms=0, origin=None)
    return hashlib.sha256(msgspec.msgpack.encode(content)).digest()[:_CONTENT_DIGEST_BYTES]


def renew_index(tables: NoteTables) -> None:
    """Rebuild the search index if it was built with another version of `terms.py`, which splits
    texts into words.
    """
    if tables.get_setting("terms") == terms.VERSION:
        return
    with tables.change():
        for space in tables.spaces.values():
            tables.index.set_insiders(space.id, list_insiders(tables, space))
            rows = tables.column("SELECT row FROM notes WHERE space = ? AND is_held", space.number)
            for start in range(0, len(rows), _BATCH_ROWS):
                _index(tables, space, rows[start : start + _BATCH_ROWS], {})
        # Notes may have been erased since an earlier attempt failed.
        tables.all("DELETE FROM search_vectors WHERE row NOT IN (SELECT row FROM search_rows)")
        tables.put_setting("terms", terms.VERSION)


def erase(
    tables: NoteTables, space: LocalSpace, rows: list[int], *, is_urgent: bool = True
) -> None:
    """Delete these notes' bodies, and all data derived from them. They are never fetched again."""
    if not rows:
        return
    space.version += 1
    rows_json = json.dumps(rows)
    tables.index.remove(space.id, rows)
    for log, count, size, changes, stored_bodies in tables.all(
        "SELECT log, count(*), sum(size), count(document), sum(is_held) FROM notes"
        f" WHERE row {IN_LIST} AND NOT is_erased GROUP BY log",
        rows_json,
    ):
        tables.all(
            "UPDATE logs SET notes = notes - ?, bytes = bytes - ?, is_changed = 1 WHERE number = ?",
            count,
            size,
            log,
        )
        if changes:
            space.record_document_changes(rows)
        if stored_bodies:
            tables.put_setting("must_scrub" if is_urgent else "should_scrub", 1)
    for table in ("bodies", "tags", "links"):
        tables.all(f"DELETE FROM {table} WHERE row {IN_LIST}", rows_json)
    tables.all(
        "UPDATE notes SET is_erased = 1, is_held = 0, is_live = 0, is_over = 0, key = NULL,"
        " thread = NULL, origin = NULL, document = NULL, written_ms = NULL, from_ms = NULL,"
        f" until_ms = NULL, expires_ms = NULL WHERE row {IN_LIST}",
        rows_json,
    )
    if space.is_private:  # no peer can send private notes again, so delete their rows too
        if not is_urgent:  # keep expired successors: `forget` follows them to earlier versions
            select = f"SELECT row FROM notes n WHERE row {IN_LIST} AND NOT EXISTS"
            first_versions = f"{select} (SELECT 1 FROM successors WHERE successor = n.id)"
            rows_json = json.dumps(tables.column(first_versions, rows_json))
        targets_rows = f"space = ? AND target IN (SELECT id FROM notes WHERE row {IN_LIST})"
        for table in ("marks", "successors"):
            tables.all(f"DELETE FROM {table} WHERE {targets_rows}", space.number, rows_json)
        for table in ("makers", "notes"):
            tables.all(f"DELETE FROM {table} WHERE row {IN_LIST}", rows_json)


def count_used(tables: NoteTables, space: LocalSpace, author: bytes) -> tuple[int, int]:
    """The number and the total size of an account's bodies that are not erased: the part of its
    quota that it uses.
    """
    sums = "SELECT total(notes), total(bytes) FROM logs WHERE space = ? AND author = ?"
    ((notes, size),) = tables.all(sums, space.number, author)
    return int(notes), int(size)


def apply_quotas(tables: NoteTables, space: LocalSpace) -> None:
    """Mark the notes that exceed their author's quota, so that they do not count, and unmark those
    that fit again. Only accounts whose logs have changed are examined, and each only up to its
    quota.
    """
    assert space.roster is not None
    for author in tables.column(
        "SELECT author FROM logs l WHERE space = ? GROUP BY author HAVING max(is_changed)"
        " AND (sum(notes) > ? OR sum(bytes) > ?"
        " OR max(EXISTS (SELECT 1 FROM notes WHERE log = l.number AND is_over)))",
        space.number,
        space.roster.notes_max,
        space.roster.bytes_max,
    ):
        counted = tables.column(
            "SELECT row FROM logs l CROSS JOIN notes n INDEXED BY notes_within ON n.log = l.number"
            " WHERE l.space = ? AND author = ? AND NOT is_over AND NOT is_erased"
            " AND position < min(writes, length)",
            space.number,
            author,
        )
        if changed := set(counted) ^ set(_list_within_quota(tables, space, author)):
            flip = f"UPDATE notes SET is_over = NOT is_over WHERE row {IN_LIST}"
            tables.all(flip, json.dumps(list(changed)))
            settle(tables, space, changed)
    tables.all("UPDATE logs SET is_changed = 0 WHERE space = ? AND is_changed", space.number)


def _list_within_quota(tables: NoteTables, space: LocalSpace, author: bytes) -> Iterator[int]:
    """The rows of an account's bodies in log order, until its quota is used up."""
    assert space.roster is not None
    notes_left = space.roster.notes_max
    bytes_left = space.roster.bytes_max
    logs = "SELECT number, min(writes, length) FROM logs WHERE space = ? AND author = ?"
    for log, length in tables.all(f"{logs} ORDER BY nonce", space.number, author):
        for row, note_bytes in tables.all(
            "SELECT row, size FROM notes WHERE log = ? AND position < ? AND NOT is_erased"
            " ORDER BY position, row LIMIT ?",
            log,
            length,
            notes_left,
        ):
            notes_left = notes_left - 1
            bytes_left = bytes_left - note_bytes
            if bytes_left < 0:
                return
            yield row


def recompute_entries(
    tables: NoteTables, space: LocalSpace, log: int, start: int, end: int
) -> None:
    """Recompute the notes that a log's entries from `start` up to `end` list or mark, after those
    entries have begun or ceased to count."""
    in_range = "m.log = ?1 AND m.position >= ?2 AND m.position < ?3"
    rows = tables.column(
        f"SELECT row FROM notes m WHERE {in_range} UNION SELECT row FROM marks m CROSS JOIN"
        f" notes n ON n.space = m.space AND n.id = m.target WHERE {in_range}",
        log,
        start,
        end,
    )
    settle(tables, space, rows)


def adopt_roster(tables: NoteTables, space: LocalSpace, data: bytes) -> None:
    """Store a new roster, and recompute the notes that it affects. Raises InvalidBytes."""
    with tables.change():
        space.set_roster(data)
        update = "UPDATE spaces SET roster = ?, revision = ? WHERE number = ?"
        tables.all(update, data, space.revision, space.number)
        changed = []
        for number, id_, author, *old_counts in tables.all(
            "SELECT number, id, author, writes, edits FROM logs WHERE space = ?", space.number
        ):
            valid_counts = (
                space.members[author].count_valid(id_) if author in space.members else (0, 0)
            )
            if list(valid_counts) != old_counts:
                tables.all(
                    "UPDATE logs SET writes = ?, edits = ? WHERE number = ?", *valid_counts, number
                )
                changed.append(number)
        for number in changed:
            recompute_entries(tables, space, number, 0, ALL_ENTRIES)
        tables.all("UPDATE logs SET is_changed = 1 WHERE space = ?", space.number)
        apply_quotas(tables, space)
        space.version += 1
        tables.index.set_insiders(space.id, list_insiders(tables, space))


def set_regard(tables: NoteTables, space: LocalSpace, account: bytes, regard: str) -> None:
    with tables.change():
        tables.all("DELETE FROM regards WHERE space = ? AND account = ?", space.number, account)
        if regard != "neutral":
            tables.all("INSERT INTO regards VALUES (?, ?, ?)", space.number, account, regard)
        regards = "SELECT account, regard FROM regards WHERE space = ?"
        space.regards = dict(tables.all(regards, space.number))
        tables.index.set_insiders(space.id, list_insiders(tables, space))
        space.version += 1


def list_trusted(tables: NoteTables, space: LocalSpace) -> set[bytes]:
    """The trusted accounts: this node, the editors, and those whom the owner trusts; but nobody
    whom the owner distrusts or has muted."""
    editors = {key for key, member in space.members.items() if member.role == "editor"}
    trusted_by_owner = {key for key, regard in space.regards.items() if regard == "trusted"}
    return {tables.key.public} | trusted_by_owner | (editors - space.regards.keys())


def list_insiders(tables: NoteTables, space: LocalSpace) -> set[bytes]:
    """The accounts whose notes are ranked in searches like this node's own: the trusted accounts,
    and the writers of a space that is not public. The writers of a public space are left out,
    because they may be strangers to its readers.
    """
    is_group = space.roster is not None and not space.roster.is_public
    writers = {key for key, member in space.members.items() if is_group and member.role == "writer"}
    return list_trusted(tables, space) | (writers - space.regards.keys())


def list_expired(
    tables: NoteTables, space: LocalSpace, now_ms: int, *, by_default: bool
) -> list[tuple[int, bytes, bytes]]:
    """The row, id and author of each note that is past its own expiry time.

    With `by_default`, also of notes without an expiry time that are older than the space's
    `keep_ms`, unless they are marked useful.
    """
    select = f"SELECT row, n.id, author FROM {NOTES} WHERE n.space = ? AND"
    expired = tables.all(f"{select} expires_ms <= ? LIMIT ?", space.number, now_ms, EXPIRED_MAX)
    if by_default and space.roster is not None and space.roster.keep_ms:
        expired += tables.all(
            f"{select} written_ms <= ? AND expires_ms IS NULL"
            f" AND NOT EXISTS (SELECT 1 FROM {USEFUL}) LIMIT ?",
            space.number,
            now_ms - space.roster.keep_ms,
            EXPIRED_MAX,
        )
    return expired
