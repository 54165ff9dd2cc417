"""Reads and edits shared documents, which hold counters, sets, maps and texts.

A document is a set of operations, stored and replicated by a space: a shared memory that each of
its members holds whole. "Folding" merges those operations into the document's current content.
"""

import secrets
from collections import OrderedDict
from collections.abc import Iterator

import msgspec
import trio

from identity import schema
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.extras.documents import schemas
from node.extras.documents.changes import StoredDocumentChange, read_changes
from node.extras.documents.yjs import encode_yjs
from node.memory import finder, writer
from node.memory.schemas import NotesWritten
from node.memory.service import MemoryService, check_copies
from node.memory.tables import LocalSpace
from node.place import NodeContext
from node.problem import Problem
from node.service_set import Sample
from protocols.memory.documents import (
    PRESENT,
    CounterAddition,
    Operation,
    SharedDocument,
    count_parts,
    decode_operation,
    to_canonical_json,
)
from protocols.memory.notes import OPERATION_BYTES_MAX, DocumentChange

CACHED_MAX = 32
CACHED_BYTES_MAX = 64 * 1024 * 1024
FOLDED_BYTES_MAX = 512 * 1024 * 1024
_OPERATION_BYTES, _PART_BYTES = 1_000, 400
"""The approximate bytes of memory that a merged operation takes besides its content, and that each
of its parts adds.
"""


class _Folded:
    def __init__(self) -> None:
        self.seen: int | None = None
        """The space's change counter when the operations were read."""
        self.rows: set[int] = set()
        """The row numbers in the store of all operations that were read, including
        malformed ones.
        """
        self.size_bytes = 0
        self.document = SharedDocument()

    @property
    def is_too_large(self) -> bool:
        return self.size_bytes > FOLDED_BYTES_MAX

    def add(self, changes: list[StoredDocumentChange]) -> None:
        self.rows.update(each.row for each in changes)
        operations = []
        for change in changes:
            if self.is_too_large:
                break
            self.size_bytes += len(change.body) + _OPERATION_BYTES
            if (signed := change.decode()) is not None:
                self.size_bytes += _PART_BYTES * count_parts(signed.operation)
                operations.append(signed)
        if self.is_too_large:
            self.document = SharedDocument()
        else:
            self.document.add(operations)


class Documents:
    """Reads and edits documents. It folds them in a thread, and caches the most recently used."""

    def __init__(self, node: NodeContext) -> None:
        self._memory = node.services[MemoryService]
        self._cache = OrderedDict[tuple[int, str], _Folded]()
        self._turn = trio.Lock()
        """Held from reading a document to writing an edit, so each edit sees all earlier ones."""
        self._edits = 0

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_document_edits_total", (), self._edits

    async def list_names(self, space: str) -> list[str]:
        return await self._memory.store.run(finder.list_documents, self._memory.find(space))

    async def show(self, space: str, name: str, after: str | None) -> schemas.DocumentShown:
        found = self._memory.find(space)
        await self._memory.wait_for(found, after)
        async with self._turn:
            return await trio.to_thread.run_sync(_describe, name, await self._fold(found, name))

    async def show_yjs(self, space: str, name: str, after: str | None) -> bytes:
        return await trio.to_thread.run_sync(encode_yjs, await self.show(space, name, after))

    async def edit(self, space: str, name: str, order: schemas.DocumentEdit) -> NotesWritten:
        found = self._memory.find(space)
        check_copies(found, order.copies)
        needs_content = order.expected or not isinstance(order.edit, schemas.CounterEdit)
        async with self._turn:
            document = (
                (await self._fold(found, name)).document if needs_content else SharedDocument()
            )
            if order.expected is not None and order.expected != document.version.hex():
                raise Problem(
                    "document-changed",
                    f"expected the version {order.expected}, got {document.version.hex()}",
                    remedy="read the document again, and repeat the edit",
                    status=409,
                )
            data = await trio.to_thread.run_sync(_encode, document, order.edit)
            draft = writer.ValidatedNote(DocumentChange(secrets.token_bytes(16), name, data))
            sent = msgspec.json.encode((name, order))
            ids = (await self._memory.write(found, [draft], 0, 0, sent)).ids
        self._edits += 1
        copies = await self._memory.wait_copies(found, ids[0], order.copies, order.wait_ms)
        return NotesWritten(ids, copies)

    async def forget(self, space: str, name: str) -> NotesWritten:
        found = self._memory.find(space)
        async with self._turn:
            self._cache.pop((found.number, name), None)
            return await self._memory.change(found, 0, 0, writer.forget_document, name)

    async def _fold(self, space: LocalSpace, name: str) -> _Folded:
        """Return the document's merged content, after updating its cached copy from the store. The
        caller must hold the lock `_turn`. Raises Problem.
        """
        key = space.number, name
        folded = self._cache.get(key) or _Folded()
        read = await self._memory.store.run(read_changes, space, name, folded.seen, folded.rows)
        if read.is_whole:
            folded = _Folded()
        with trio.CancelScope(shield=True):  # a cancelled caller must not waste a long fold
            self._cache.pop(key, None)
            if read.changes:
                await trio.to_thread.run_sync(folded.add, read.changes)
            folded.seen, self._cache[key] = read.seen, folded
        while len(self._cache) > 1 and (
            len(self._cache) > CACHED_MAX
            or sum(each.size_bytes for each in self._cache.values()) > CACHED_BYTES_MAX
        ):
            self._cache.popitem(last=False)
        if folded.is_too_large:
            raise Problem(
                "document-too-large",
                f"the document is too large to read: expected changes that take at most"
                f" {FOLDED_BYTES_MAX} bytes of memory, got more",
                remedy="have the keeper close the account that flooded it, or forget the document",
                status=409,
            )
        return folded


def _encode(document: SharedDocument, edit: schemas.Edit) -> bytes:
    """Encode an edit as an operation on the document, and check that other members of the space can
    decode it. Raises Problem.
    """
    try:
        data = schema.encode(_resolve(document, edit))
        if len(data) > OPERATION_BYTES_MAX:
            raise Problem(
                "invalid-request",
                f"expected an edit of at most {OPERATION_BYTES_MAX} bytes, got {len(data)}",
                remedy="make several smaller edits",
            )
        decode_operation(data)
    except (InvalidBytes, IndexError, RecursionError) as error:
        remedy = "read the document, and correct the edit"
        raise Problem("invalid-request", str(error), where="edit", remedy=remedy) from None
    return data


def _resolve(document: SharedDocument, edit: schemas.Edit) -> Operation:
    values: dict[str, str | None]
    match edit:
        case schemas.CounterEdit():
            return CounterAddition(edit.field, edit.amount)
        case schemas.SetEdit():
            values = dict.fromkeys(map(to_canonical_json, edit.discard))
            values |= dict.fromkeys(map(to_canonical_json, edit.add), PRESENT)
            return document.make_put("set", edit.field, values)
        case schemas.MapEdit():
            values = dict.fromkeys(edit.delete)
            values |= {key: to_canonical_json(value) for key, value in edit.put.items()}
            return document.make_put("map", edit.field, values)
    text = document.get_text(edit.field)
    start = text.size - edit.delete if edit.at is None else edit.at
    return text.make_splice(start, edit.delete, edit.insert)


def _describe(name: str, folded: _Folded) -> schemas.DocumentShown:
    document = folded.document
    shown = schemas.DocumentShown(
        name=name,
        version=document.version.hex(),
        operations=document.operations,
        ignored=len(folded.rows) - document.operations,
        authors=tuple(sorted(map(compute_peer_id, document.authors))),
        counters=dict(sorted(document.counters.items())),
        sets={},
        maps={},
        conflicts={},
        texts={field: document.texts[field].value for field in sorted(document.texts)},
    )
    for (kind, field), keys in sorted(document.collections.items()):
        if kind == "set":
            shown.sets[field] = [msgspec.json.decode(member) for member in sorted(keys)]
            continue
        shown.maps[field] = {}
        for key in sorted(keys):
            texts = dict.fromkeys(text for _, text in sorted(keys[key].items()))
            values = [msgspec.json.decode(each) for each in texts]
            shown.maps[field][key] = values[0]
            if len(values) > 1:
                shown.conflicts.setdefault(field, {})[key] = values
    return shown
