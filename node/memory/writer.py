"""This node's own writes to a space (a shared set of notes): adding notes and document operations,
forgetting them, and marking notes as useful.

A write appends items to this node's signed log in the space, and stores the notes' bodies (their
contents) apart. A note replaces the live notes under its key, which stay as its history; a note's
origin is its first version. A writer may replace and forget only its own notes, and an editor
anybody's. A row is a note's number in the database.
"""

import hashlib
import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from econode.client.notes import IMPORTED_TAG
from identity import schema
from identity.keys import compute_peer_id
from node.grants.purse import get_agent
from node.memory import finder, fold, logs, makers
from node.memory.schemas import NoteChoice
from node.memory.tables import IN_LIST, LocalSpace, NoteTables
from node.problem import Problem, not_found
from protocols.memory.entries import REPLACED_MAX, Add, Forget, Item, Useful
from protocols.memory.notes import BODY_BYTES_MAX, Body, Note, compute_id
from protocols.memory.roster import WRITING_ROLES

REQUESTS_KEPT_MAX = 256
"""The most writes that are remembered by their idempotency key, in case the node stops before it
responds."""
PROPOSALS_MAX = 16
_ID_BYTES = 32
_IN_ANY_STATE = "1"
"""An SQL condition that all notes meet."""


class ValidatedNote(NamedTuple):
    """A validated body to write, and the ids or id prefixes of the notes that it replaces."""

    body: Body
    replaces: Sequence[str] = ()
    citation: fold.Citation | None = None


class Written(NamedTuple):
    """The result of a write: the ids of the notes that were added, forgotten or marked, and this
    node's log afterwards.
    """

    ids: list[bytes]
    log: logs.LogRow


def add(
    tables: NoteTables,
    space: LocalSpace,
    drafts: Sequence[ValidatedNote],
    now_ms: int,
    request: str = "",
) -> Written:
    """Write all drafts or none. `request` identifies the API request; if it has been written
    before, the earlier ids are returned and nothing is written. Raises Problem.
    """
    with tables.change():
        log = _open_writable_log(tables, space, now_ms)
        if request and (
            packed_ids := tables.one("SELECT ids FROM requests WHERE key = ?", request)
        ):
            ids = [packed_ids[i : i + _ID_BYTES] for i in range(0, len(packed_ids), _ID_BYTES)]
            select_log = f"SELECT l.id FROM {fold.NOTES} WHERE n.space = ? AND n.id = ?"
            earlier_log_id = tables.one(select_log, space.number, ids[-1])
            return Written(ids, logs.find_log(tables, space, earlier_log_id) or log)
        items, bodies, ids = _make_log_items(tables, space, log, drafts, now_ms)
        if not items:
            return Written(ids, log)
        log = logs.write_items(tables, space, log, items)
        _check_quotas(tables, space, items)
        select = "SELECT row FROM notes WHERE space = ? AND id = ?"
        arrived = [
            fold.ReceivedBody(
                tables.one(select, space.number, id_), data, draft.body, draft.citation
            )
            for id_, (data, draft) in bodies.items()
        ]
        fold.store_bodies(tables, space, arrived)
        makers.note_written(tables, (body.row for body in arrived))
        if request:
            tables.all("INSERT INTO requests VALUES (?, ?)", request, b"".join(ids))
            tables.all(
                "DELETE FROM requests WHERE rowid <= last_insert_rowid() - ?", REQUESTS_KEPT_MAX
            )
        return Written(ids, log)


def _make_log_items(
    tables: NoteTables,
    space: LocalSpace,
    log: logs.LogRow,
    drafts: Sequence[ValidatedNote],
    now_ms: int,
) -> tuple[list[Item], dict[bytes, tuple[bytes, ValidatedNote]], list[bytes]]:
    """Turn drafts into log items. Returns the items, the encoded bodies by id, and the id for each
    draft. A draft that repeats a live note gets that note's id, and no item.
    """
    items: list[Item] = []
    bodies: dict[bytes, tuple[bytes, ValidatedNote]] = {}
    origins_by_key: dict[str, dict[bytes, bytes]] = {}
    ids = list[bytes]()
    duplicates = _DuplicateFinder(tables, space, log, now_ms)
    for body, replaced_ids, citation in drafts:
        origins: dict[bytes, bytes] = {}
        if isinstance(body, Note):
            body = _complete_links(tables, space, body)
            if not replaced_ids and (earlier := duplicates.find(body)) is not None:
                makers.note_repeated(tables, space, earlier)
                ids.append(earlier)
                continue
            rows = [finder.find_row(tables, space, prefix) for prefix in replaced_ids]
            _check_editable(tables, space, rows, "replace")
            if rows and body.key is None:
                body = replace(body, key=_inherit_key(tables, rows))
            if rows and body.thread is None:
                body = replace(body, thread=_inherit_file_thread(tables, rows[0]))
            if body.key is not None and body.key not in origins_by_key:
                _check_key(tables, space, body.key, "replace", now_ms)
                rows += _filter_editable(tables, space, finder.list_live(tables, space, body.key))
            select = f"SELECT id, coalesce(origin, id) FROM notes WHERE row {IN_LIST} LIMIT ?"
            if rows:
                origins = dict(tables.all(select, json.dumps(rows), REPLACED_MAX))
            origins = origins_by_key.get(body.key or "", {}) | origins
            if origins:
                body = replace(body, origin=min(origins.values()))
        data = schema.encode(body)
        if len(data) > BODY_BYTES_MAX:
            detail = f"expected a note of at most {BODY_BYTES_MAX} bytes in all, got {len(data)}"
            raise Problem("too-large", detail, remedy="split it", status=413)
        digest = hashlib.sha256(data).digest()
        id_ = compute_id(log.id, digest)
        items.append(Add(digest, len(data), tuple(origins)[:REPLACED_MAX]))
        bodies[id_] = (data, ValidatedNote(body, replaced_ids, citation))
        ids.append(id_)
        if isinstance(body, Note):
            duplicates.note(body, id_, origins)
            if body.key is not None:
                origins_by_key[body.key] = {id_: body.origin or id_}
    return items, bodies, ids


class _DuplicateFinder:
    """Detects duplicates: finds the live note in this node's log that a new note would repeat."""

    def __init__(
        self, tables: NoteTables, space: LocalSpace, log: logs.LogRow, now_ms: int
    ) -> None:
        self._tables = tables
        self._space = space
        self._log = log
        keep_ms = space.roster.keep_ms if space.roster else 0
        self._since_ms = now_ms - keep_ms // 2 if keep_ms else 0
        """Notes written before this time do not count as duplicates: they have used up half of the
        space's default lifetime, and would expire much sooner than the writer expects.
        """
        self._pending_ids_by_content: dict[bytes, bytes] = {}
        self._replaced: set[bytes] = set()

    def note(self, body: Note, id_: bytes, replaced: Iterable[bytes]) -> None:
        """Remember a note of the current request, which is not stored yet, so that later notes of
        the request are compared with it too.
        """
        self._pending_ids_by_content[fold.compute_content_digest(body)] = id_
        self._replaced.update(replaced)

    def find(self, body: Note) -> bytes | None:
        if body.thread is not None and body.speaker is not None:
            return None
        tables = self._tables
        content = fold.compute_content_digest(body)
        duplicate_id = self._pending_ids_by_content.get(content)
        if duplicate_id is None and (rows := tables.index.list_equal(content)):
            if body.key is not None and len(finder.list_live(tables, self._space, body.key, 2)) > 1:
                return None  # the key has several live notes, which this write replaces
            duplicate_id = tables.one(
                f"SELECT id FROM notes WHERE row {IN_LIST} AND +log = ? AND is_live"
                " AND written_ms >= ?",
                json.dumps(rows),
                self._log.number,
                self._since_ms,
            )
        return None if duplicate_id in self._replaced else duplicate_id


def _complete_links(tables: NoteTables, space: LocalSpace, note: Note) -> Note:
    """Replace each shortened id in the note's links with the whole id. Searches print short ids."""
    if not note.links:
        return note
    links = (replace(link, to=finder.complete_id(tables, space, link.to)) for link in note.links)
    return replace(note, links=tuple(links))


def _inherit_key(tables: NoteTables, rows: list[int]) -> str | None:
    """The key of the notes that a correction replaces. Raises Problem if they have several."""
    select = f"SELECT DISTINCT key FROM notes WHERE row {IN_LIST} AND key IS NOT NULL"
    keys: list[str] = tables.column(select, json.dumps(rows))
    if len(keys) > 1:
        detail = f"expected the replaced notes to have one key, got {keys[0]!r} and {keys[1]!r}"
        raise Problem("invalid-request", detail, where="replaces", remedy="give the new note a key")
    return keys[0] if keys else None


def _inherit_file_thread(tables: NoteTables, row: int) -> str | None:
    """The thread of the note in `row` if that was imported from a file; else None.

    The thread stands for the file, so a correction inherits it, and is found and exported with the
    file's other notes.
    """
    select = "SELECT thread FROM notes JOIN tags USING (row) WHERE row = ? AND tag = ?"
    thread: str | None = tables.one(select, row, IMPORTED_TAG)
    return thread


def forget(tables: NoteTables, space: LocalSpace, choice: NoteChoice, now_ms: int) -> Written:
    """Forget notes, and those earlier versions that this account may forget. Raises Problem."""
    rows = [finder.find_row(tables, space, prefix, _IN_ANY_STATE) for prefix in choice.ids]
    _check_editable(tables, space, rows, "forget")
    for key in choice.keys:
        _check_key(tables, space, key, "forget", now_ms)
        own = _filter_editable(tables, space, finder.list_all_versions(tables, space, key))
        if not own:
            _check_editable(tables, space, finder.list_live(tables, space, key), "forget")
        rows += own
    earlier = finder.list_earlier(tables, rows)
    if choice.history:
        earlier += _list_history(tables, space)
    return _mark(tables, space, _filter_editable(tables, space, earlier), Forget, now_ms)


def _list_history(tables: NoteTables, space: LocalSpace) -> list[int]:
    """The rows of this node's replaced notes, which `forget --history` erases.

    One kind is kept: a note that was imported from a file and then replaced by a correction. It
    tells the next import to leave that key alone; without it, the import would undo the correction.
    Once a later import is live under the key, the old note is no longer needed.
    """
    return tables.column(
        f"SELECT row FROM {fold.NOTES} WHERE n.space = ? AND author = ? AND is_replaced AND is_held"
        " AND (NOT EXISTS (SELECT 1 FROM tags t WHERE t.row = n.row AND tag = ?)"
        " OR EXISTS (SELECT 1 FROM notes o INDEXED BY notes_live_by_key CROSS JOIN tags t"
        " ON t.row = o.row WHERE o.space = n.space AND o.key = n.key AND o.is_live AND tag = ?))",
        space.number,
        tables.key.public,
        IMPORTED_TAG,
        IMPORTED_TAG,
    )


def forget_document(tables: NoteTables, space: LocalSpace, document: str, now_ms: int) -> Written:
    """Forget all operations on a document that are here. Raises Problem."""
    select = "SELECT row, is_counted FROM notes WHERE space = ? AND document = ?"
    is_counted_by_row = dict(tables.all(select, space.number, document))
    if not is_counted_by_row:
        raise not_found("document", document)
    _check_editable(
        tables, space, [row for row in is_counted_by_row if is_counted_by_row[row]], "forget"
    )
    return _mark(tables, space, _filter_editable(tables, space, is_counted_by_row), Forget, now_ms)


def mark_useful(tables: NoteTables, space: LocalSpace, choice: NoteChoice, now_ms: int) -> Written:
    """Mark the chosen notes as useful, unless this account has already. Raises Problem."""
    rows = [finder.find_row(tables, space, prefix) for prefix in choice.ids]
    rows += [row for key in choice.keys for row in finder.list_live(tables, space, key)]
    notes = tables.all(
        f"SELECT row, id, EXISTS (SELECT 1 FROM {fold.USEFUL} AND w.author = ?) FROM notes n"
        f" WHERE row {IN_LIST}",
        tables.key.public,
        json.dumps(rows),
    )
    unmarked = [row for row, _, is_marked in notes if not is_marked]
    return _mark(tables, space, unmarked, Useful, now_ms)._replace(ids=[id_ for _, id_, _ in notes])


def expire(tables: NoteTables, space: LocalSpace, now_ms: int, by_default: bool) -> None:
    """Erase the expired notes. For its own notes this node also logs a `Forget`, so that new
    members do not look for their bodies."""
    expired = fold.list_expired(tables, space, now_ms, by_default=by_default)
    me = tables.key.public
    if not expired:
        return
    own: list[Item] = [Forget(id_) for _, id_, author in expired if author == me]
    with tables.change():
        fold.erase(tables, space, [row for row, _, _ in expired], is_urgent=False)
        if own and not space.is_private:
            with suppress(Problem):  # the account cannot write; the notes expire anyway
                logs.write_items(tables, space, _open_writable_log(tables, space, now_ms), own)
        fold.apply_quotas(tables, space)


def propose_roster(tables: NoteTables, space: LocalSpace, data: bytes) -> None:
    """Store a proposed roster (list of members) before the committee records its digest, so that a
    crash in between cannot lose it.
    """
    with tables.change():
        row = (space.number, hashlib.sha256(data).digest(), data)
        tables.all("INSERT OR REPLACE INTO proposals VALUES (?, ?, ?)", *row)
        tables.all(
            "DELETE FROM proposals WHERE rowid IN (SELECT rowid FROM proposals WHERE space = ?"
            " ORDER BY rowid DESC LIMIT -1 OFFSET ?)",
            space.number,
            PROPOSALS_MAX,
        )


def _mark(
    tables: NoteTables, space: LocalSpace, rows: list[int], kind: type[Forget | Useful], now_ms: int
) -> Written:
    with tables.change():
        select = f"SELECT id FROM notes WHERE row {IN_LIST} AND NOT is_erased"
        ids = tables.column(select, json.dumps(rows))
        log = logs.write_items(
            tables, space, _open_writable_log(tables, space, now_ms), list(map(kind, ids))
        )
        fold.apply_quotas(tables, space)
        return Written(ids, log)


def _open_writable_log(tables: NoteTables, space: LocalSpace, now_ms: int) -> logs.LogRow:
    if tables.spaces.get(space.id) is not space or space.is_leaving:
        raise not_found("space", space.name, "this node has just left it")
    if space.is_left:
        raise Problem(
            "not-a-writer",
            f"{space.name} is the read-only copy of a space that this node has left",
            remedy="join it again: econode space join"
            f" {compute_peer_id(space.keeper)}/{space.title}",
            status=409,
        )
    role = space.get_role(tables.key.public)
    if role not in WRITING_ROLES:
        me = compute_peer_id(tables.key.public)
        raise Problem(
            "not-a-writer",
            f"expected this account to be a writer or editor of {space.name}, but "
            + (f"the roster lists it as {role}" if role else "no roster here names it"),
            remedy=f"ask the keeper to run: econode space allow {space.title} {me}",
            status=409,
        )
    return logs.open_own_log(tables, space, now_ms)


def _filter_editable(tables: NoteTables, space: LocalSpace, rows: Iterable[int]) -> list[int]:
    """Filter `rows` to the notes that this account may replace or forget: all for an editor, and
    otherwise only its own. An agent gets only those that it wrote.
    """
    me = tables.key.public
    chosen = makers.filter_own(tables, list(rows))
    if not chosen or space.get_role(me) == "editor":
        return chosen
    select = f"SELECT row FROM {fold.NOTES} WHERE row {IN_LIST} AND author = ?"
    return tables.column(select, json.dumps(chosen), me)


def _check_editable(tables: NoteTables, space: LocalSpace, rows: list[int], verb: str) -> None:
    makers.check_own(tables, space, rows, verb)
    if set(rows) != set(_filter_editable(tables, space, rows)):
        raise Problem(
            "not-an-editor",
            f"only an editor of {space.name} may {verb} what another account wrote",
            remedy="ask an editor, or mute the author: econode space mute",
            status=409,
        )


def _check_key(tables: NoteTables, space: LocalSpace, key: str, verb: str, now_ms: int) -> None:
    """Raise Problem if the key holds a live note of another account, which this account may not
    replace or forget because it is no editor. For an agent, each note that it did not write counts.
    """
    if get_agent():
        makers.check_own(tables, space, finder.list_live(tables, space, key), verb)
    me = tables.key.public
    if space.get_role(me) == "editor":
        return
    condition, values = finder.render_filter(tables, space, finder.Filter(now_ms=now_ms))
    other = tables.one(
        f"SELECT author FROM {fold.NOTES} WHERE row {IN_LIST} AND author != ? AND {condition}",
        json.dumps(finder.list_live(tables, space, key)),
        me,
        *values,
    )
    if other is not None:
        instead = "use another key" if verb == "replace" else "forget your own notes by their ids"
        raise Problem(
            "not-an-editor",
            f"the key {key!r} holds a note of {compute_peer_id(other)}, which only an editor of"
            f" {space.name} may {verb}",
            remedy=f"{instead}, or ask the keeper to run:"
            f" econode space allow {space.title} {compute_peer_id(me)} --as editor",
            status=409,
        )


def _check_quotas(tables: NoteTables, space: LocalSpace, written: Sequence[Item]) -> None:
    assert space.roster is not None
    notes, size = fold.count_used(tables, space, tables.key.public)
    if notes > space.roster.notes_max or size > space.roster.bytes_max:
        raise Problem(
            "quota-reached",
            f"an account may keep {space.roster.notes_max} notes and {space.roster.bytes_max} bytes"
            f" in {space.name}; this write would make it {notes} and {size}"
            + _describe_history_usage(tables, space, written),
            remedy="forget notes, or have the keeper raise the quota: econode space set",
            status=409,
        )
    if tables.is_full():
        raise Problem(
            "memory-full",
            f"the spaces here may take {tables.bytes_max} bytes, and take {tables.count_bytes()}"
            + _describe_history_usage(tables, space, written),
            remedy="forget notes, leave a space, or raise [storage] memory_bytes_max",
            status=409,
        )


def _describe_history_usage(tables: NoteTables, space: LocalSpace, written: Sequence[Item]) -> str:
    """A sentence to add to a quota error: it says how many of this node's notes are replaced
    versions, which use quota although listings hide them. Empty if there are none. Notes that only
    the refused write would have replaced are not counted.
    """
    select = f"SELECT id FROM notes WHERE row {IN_LIST}"
    history = set(tables.column(select, json.dumps(_list_history(tables, space))))
    replaced = (id_ for item in written if isinstance(item, Add) for id_ in item.replaces)
    if not (count := len(history.difference(replaced))):
        return ""
    command = f"econode memory forget --history --space {space.name}"
    return f". {count} of your notes are history, replaced by later ones: `{command}` erases them"
