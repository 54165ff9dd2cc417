"""The spaces that never leave this node: `private`, that of agents, and those with rescued notes.

If an editor forgets a note of this account, `fold` sets its body aside. It then stays for a week in
a space `NAME-forgotten`, which only the node's owner can open. Everything here blocks.
"""

from itertools import count

from msgspec.structs import replace

from identity import schema
from node.memory import fold, writer
from node.memory.tables import FORGOTTEN_PREFIX, LocalSpace, NoteTables
from protocols.memory.notes import Note
from protocols.memory.roster import Roster, RosterMember, compute_space_id

FORGOTTEN_KEPT_MS = 7 * 86_400_000
_UNLIMITED = 1 << 50
_STEM_CHARS_MAX = 48
"""With a suffix and a number, a name must still have at most 64 characters."""
_RESCUED_AT_ONCE = 1_000


def choose_name(tables: NoteTables, name: str) -> str:
    """This name, with a number if a space has it."""
    taken = {space.name for space in tables.spaces.values()}
    if name not in taken:
        return name
    return next(free for number in count(2) if (free := f"{name}-{number}") not in taken)


def add_suffix(name: str, suffix: str) -> str:
    return f"{name[:_STEM_CHARS_MAX]}-{suffix}"


def open_local(
    tables: NoteTables, network: bytes, title: str, name: str, keep_ms: int = 0
) -> LocalSpace:
    """The local space with this title. It is made if it is missing."""
    for space in tables.spaces.values():
        if space.is_private and space.title == title:
            return space
    me = tables.key.public
    id_ = compute_space_id(network, me, title)
    members = (RosterMember(me, "editor"),)
    roster = Roster(id_, bytes(16), False, _UNLIMITED, _UNLIMITED, keep_ms, members)
    with tables.change():
        space = tables.add_space(id_, choose_name(tables, name), me, title)
        fold.adopt_roster(tables, space, schema.encode(roster))
    return space


def file_rescued(tables: NoteTables, network: bytes, now_ms: int) -> None:
    """Move rescued notes into their spaces, and drop such spaces once they are empty.

    Raises Problem if the file is full. The notes then wait.
    """
    for space in tables.spaces.values():
        if space.is_for_forgotten and not fold.count_used(tables, space, tables.key.public)[0]:
            tables.drop_space(space)
    select = "SELECT rowid, name, data FROM rescued ORDER BY rowid LIMIT ?"
    while rows := tables.all(select, _RESCUED_AT_ONCE):
        with tables.change():
            for name in dict.fromkeys(name for _, name, _ in rows):
                title = FORGOTTEN_PREFIX + name
                own_name = add_suffix(name, "forgotten")
                space = open_local(tables, network, title, own_name, FORGOTTEN_KEPT_MS)
                drafts = [_make_draft(data, now_ms) for _, of, data in rows if of == name]
                writer.add(tables, space, drafts, now_ms)
            tables.all("DELETE FROM rescued WHERE rowid <= ?", rows[-1][0])


def _make_draft(data: bytes, now_ms: int) -> writer.ValidatedNote:
    """A copy counts as written now, so that its space's `keep_ms` ends it. An expiry time of its
    own would also end a note that the owner has restored from it."""
    note = fold.load_body(data)
    assert isinstance(note, Note)
    expires_ms = note.expires_ms and min(note.expires_ms, now_ms + FORGOTTEN_KEPT_MS)
    return writer.ValidatedNote(
        replace(note, written_ms=now_ms, expires_ms=expires_ms, origin=None)
    )
