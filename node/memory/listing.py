"""Lists the notes of a space (a shared set of notes), and the folders in their slash-separated
keys, a page at a time.

A page costs about as much in a large space as in a small one.
"""

from node.memory import finder, schemas
from node.memory.finder import Filter
from node.memory.tables import FOLDER, LocalSpace, NoteTables

_SORTED_MAX = 1_000
"""If at most this many notes have a key prefix, they are fetched through the index of keys and then
sorted. If there are more, it is faster to scan the space in the listing's order and skip the other
notes.
"""


def list_notes(
    tables: NoteTables,
    space: LocalSpace,
    note_filter: Filter,
    cursor: str,
    limit: int,
    *,
    newest: bool = False,
) -> schemas.Notes:
    """A page of notes in the order of arrival, or with `newest` by the authors' clocks, newest
    first. A cursor is the last note's row, or `TIME-ROW` with `newest`."""
    condition, values = finder.render_filter(tables, space, note_filter)
    time_ms, _, row = cursor.rpartition("-")
    if not newest:
        condition = f"{condition} AND row > ?"
        order = "row"
        values.append(int(row or 0))
    else:
        order = "written_ms DESC, row DESC"
        if cursor:
            condition += " AND (written_ms, row) < (?, ?)"
            values += [int(time_ms or 0), int(row)]
    matches = tables.all(
        f"SELECT row, written_ms FROM notes n {_choose_index(tables, space, note_filter, newest)}"
        f" CROSS JOIN logs l ON l.number = n.log WHERE n.space = ? AND {condition}"
        f" ORDER BY {order} LIMIT ?",
        space.number,
        *values,
        limit + 1,
    )
    next_cursor = None
    if len(matches) > limit:
        last, written_ms = matches[limit - 1]
        next_cursor = f"{written_ms}-{last}" if newest else str(last)
    page_rows = [number for number, _ in matches[:limit]]
    return schemas.Notes(finder.describe(tables, space, page_rows), next_cursor)


def _choose_index(tables: NoteTables, space: LocalSpace, note_filter: Filter, newest: bool) -> str:
    if note_filter.at_ms is not None or note_filter.replaced:
        return ""
    if note_filter.key is not None or (
        note_filter.key_prefix and _has_few_notes_under(tables, space, note_filter.key_prefix)
    ):
        return "INDEXED BY notes_live_by_key"
    if note_filter.thread is not None:
        return "INDEXED BY notes_by_thread"
    return f"INDEXED BY notes_{'live_by_time' if newest else 'live'}"


def _has_few_notes_under(tables: NoteTables, space: LocalSpace, prefix: str) -> bool:
    return not tables.one(
        "SELECT 1 FROM notes INDEXED BY notes_live_by_key WHERE space = ?1 AND is_live"
        " AND key >= ?2 AND key < ?2 || x'ff' LIMIT 1 OFFSET ?3",
        space.number,
        prefix,
        _SORTED_MAX,
    )


def list_folders(
    tables: NoteTables,
    space: LocalSpace,
    note_filter: Filter,
    depth: int | None,
    cursor: str,
    limit: int,
) -> schemas.Folders:
    """List a page of the folders whose names begin with `note_filter.key_prefix`, each cut to
    `depth` levels. The page begins after the folder `cursor`.
    """
    condition, values = finder.render_filter(tables, space, Filter(now_ms=note_filter.now_ms))
    select = (
        "SELECT key FROM notes n INDEXED BY notes_live_by_folder CROSS JOIN logs l"
        f" ON l.number = n.log WHERE n.space = ? AND key IS NOT NULL AND {FOLDER} >= ?"
        f" AND {FOLDER} < ? || x'ff' AND {condition}"
        # SQLite's functions end a text at a zero byte, so the loop could never step past such a
        # key.
        f" AND NOT instr(CAST(key AS BLOB), x'00') ORDER BY {FOLDER} LIMIT 1"
    )
    sort_prefix = _make_sortable(note_filter.key_prefix or "")
    folders = list[str]()
    start = max(sort_prefix, _step_over(cursor, depth))
    while len(folders) <= limit and (
        key := tables.one(select, space.number, start, sort_prefix, *values)
    ):
        folder_names = key.split("/")[:-1]
        folders.append("".join(f"{name}/" for name in folder_names[:depth]))
        start = _step_over(folders[-1], depth)
    next_cursor = folders[limit - 1] if len(folders) > limit else None
    return schemas.Folders(tuple(folders[:limit]), next_cursor)


def _make_sortable(folder: str) -> str:
    """Convert a folder's name to its sort key, as the SQL expression `FOLDER` does."""
    return folder.replace("/", "\x01").replace("%2F", "/").replace("%25", "%")


def _step_over(folder: str, depth: int | None) -> str:
    """The sort key at which a listing continues after `folder`. If `folder` is already `depth`
    levels deep, its subfolders are skipped too.
    """
    sortable = _make_sortable(folder)
    if folder.count("/") == depth:
        # \x01 stands for a slash, so \x02 in its place sorts after all subfolders.
        return f"{sortable[:-1]}\x02"
    return f"{sortable}\x01"
