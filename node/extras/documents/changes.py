"""Reads a shared document's operations (its edits) from the store, incrementally if possible.

A document belongs to a space: a shared memory that each of its members holds whole.
"""

import json
from itertools import islice
from typing import NamedTuple

from identity.errors import InvalidBytes
from node.memory.fold import NOTES, load_body
from node.memory.tables import IN_LIST, LocalSpace, NoteTables
from protocols.memory.documents import AuthoredOperation, decode_operation
from protocols.memory.notes import DocumentChange

_LIVE = (
    f"SELECT n.row, n.id, author, data FROM {NOTES} JOIN bodies b ON b.row = n.row WHERE is_counted"
)


class StoredDocumentChange(NamedTuple):
    """One stored operation on a document, not yet decoded from the body of its record."""

    row: int
    id: bytes
    author: bytes
    body: bytes

    def decode(self) -> AuthoredOperation | None:
        """Decode the operation; None if it is malformed."""
        body = load_body(self.body)
        assert isinstance(body, DocumentChange)
        try:
            return AuthoredOperation(self.id, self.author, decode_operation(body.data))
        except InvalidBytes:
            return None


class StoredChanges(NamedTuple):
    """The operations that were read from the store. `seen` is the value of the space's counter of
    changes at that time, to be passed to the next read.

    If `is_whole`, the operations replace all that were known so far; otherwise they add to them.
    """

    seen: int
    changes: list[StoredDocumentChange]
    is_whole: bool


def read_changes(
    tables: NoteTables, space: LocalSpace, name: str, seen: int | None, known: set[int]
) -> StoredChanges:
    """Read the operations that a document has gained since the space's change counter was `seen`.

    `known` holds the store's row numbers of the operations that the caller already has. All
    operations are read instead if `seen` is None or too old, or if a known one may have been
    removed.
    """
    if seen is not None and space.changes - seen <= len(space.touched):
        touched = set(islice(reversed(space.touched), space.changes - seen))
        select = f"{_LIVE} AND n.row {IN_LIST} AND +document = ?"
        live = [
            StoredDocumentChange(*each)
            for each in tables.all(select, json.dumps(list(touched)), name)
        ]
        if known.isdisjoint(touched - {each.row for each in live}):
            return StoredChanges(
                space.changes, [each for each in live if each.row not in known], False
            )
    found = tables.all(f"{_LIVE} AND n.space = ? AND document = ?", space.number, name)
    return StoredChanges(space.changes, [StoredDocumentChange(*each) for each in found], True)
