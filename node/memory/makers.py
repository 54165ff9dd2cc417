"""Records which API token wrote each note, so that an agent changes only its own.

All of a node's notes are signed by one account, so their authors cannot tell them apart. A note
without a record is the owner's, or another account's. Everything here runs in the store's thread,
which inherits the request's token.
"""

import json
from collections.abc import Iterable

from node.grants.purse import ASKER, get_agent
from node.memory.tables import IN_LIST, LocalSpace, NoteTables
from node.problem import Problem


def note_written(tables: NoteTables, rows: Iterable[int]) -> None:
    if asker := ASKER.get():
        pairs = [(row, asker.grant.id) for row in rows]
        tables.db.executemany("INSERT OR REPLACE INTO makers VALUES (?, ?)", pairs)


def note_repeated(tables: NoteTables, space: LocalSpace, id_: bytes) -> None:
    """A repeated note is stored once. If another wrote it first, that one loses the right to it."""
    asker = ASKER.get()
    tables.all(
        "DELETE FROM makers WHERE token IS NOT ?"
        " AND row = (SELECT row FROM notes WHERE space = ? AND id = ?)",
        asker.grant.id if asker else None,
        space.number,
        id_,
    )


def filter_own(tables: NoteTables, rows: list[int]) -> list[int]:
    """Those of these notes that the request may change: all, unless it is an agent's."""
    if (agent := get_agent()) is None:
        return rows
    select = f"SELECT row FROM makers WHERE row {IN_LIST} AND token = ?"
    return tables.column(select, json.dumps(rows), agent.grant.id)


def check_own(tables: NoteTables, space: LocalSpace, rows: list[int], verb: str) -> None:
    """Raise Problem unless the request may change all of these notes."""
    if foreign := set(rows).difference(filter_own(tables, rows)):
        note = tables.one("SELECT id FROM notes WHERE row = ?", min(foreign)).hex()[:16]
        instead = "write a note with another key, or " if verb == "replace" else ""
        raise Problem(
            "not-own-work",
            f"an agent may {verb} only the notes that it wrote, and it did not write {note}",
            remedy=f"{instead}ask the node's owner to run:"
            f" econode memory forget {note} --space {space.name}",
            status=403,
        )
