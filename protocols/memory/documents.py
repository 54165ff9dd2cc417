"""Shared documents as CRDTs: counters, sets, maps and texts, computed from a set of operations.

The result depends only on which operations are valid, not on their order, and no operation waits
for another. So replicas agree even if some of them never saw the operations of an account whose
writes were later revoked.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Literal

import msgspec

from identity import schema
from identity.errors import InvalidSchema
from identity.schema import Digest
from protocols.memory.documents_text import AuthoredSplice, Splice, Text
from protocols.memory.notes import OPERATION_BYTES_MAX, Label

AMOUNT_MAX = (1 << 53) - 1
NESTING_MAX = 32
Collection = Literal["set", "map"]
PRESENT = "true"
"""A set is stored as a map: its members' JSON texts are the keys, and each has this value."""


class _Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    pass


class CounterAddition(_Part, frozen=True, tag="count"):
    """Adds to a counter."""

    field: Label
    amount: Annotated[int, msgspec.Meta(ge=-AMOUNT_MAX, le=AMOUNT_MAX)]


class MapEntry(_Part, frozen=True):
    """A key's new JSON value, or None to delete it. It supersedes the values that the operations
    with the ids in `replaces` wrote.
    """

    key: str
    value: str | None
    replaces: tuple[Digest, ...]


class Put(_Part, frozen=True, tag="put"):
    """Changes keys of a map, or members of a set."""

    field: Label
    kind: Collection
    entries: tuple[MapEntry, ...]


Operation = CounterAddition | Put | Splice


@dataclass(frozen=True, slots=True)
class AuthoredOperation:
    """An operation, with its id and its author as recorded in the author's signed log."""

    id: bytes
    author: bytes
    operation: Operation


def decode_operation(data: bytes) -> Operation:
    """Decode and validate an operation on a document. Raises InvalidBytes."""
    decoded: Operation = schema.decode(data, Operation, size_max=OPERATION_BYTES_MAX)  # type: ignore[arg-type]
    if isinstance(decoded, Put):
        for entry in decoded.entries:
            if decoded.kind == "set" and to_canonical_json(_parse_json(entry.key)) != entry.key:
                raise InvalidSchema("expected a set's member as compact JSON with sorted keys")
            if entry.value is not None:
                _parse_json(entry.value)
    return decoded


def count_parts(operation: Operation) -> int:
    """The number of keys, ids and deleted ranges in an operation, as a measure of its
    memory use.
    """
    if isinstance(operation, Put):
        return sum(1 + len(entry.replaces) for entry in operation.entries)
    return len(operation.deleted) if isinstance(operation, Splice) else 0


def to_canonical_json(value: Any) -> str:
    """The canonical JSON text of a value: compact, with sorted keys."""
    return msgspec.json.encode(value, order="sorted").decode()


def _parse_json(text: str) -> Any:
    try:
        value = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidSchema(f"expected a JSON value: {error}") from None
    level = [value]
    for _ in range(NESTING_MAX + 1):
        level = [
            inner
            for outer in level
            if isinstance(outer, list | dict)
            for inner in (outer.values() if isinstance(outer, dict) else outer)
        ]
        if not level:
            return value
    raise InvalidSchema(f"expected a JSON value of at most {NESTING_MAX} levels, got more")


class SharedDocument:
    """The content that a set of operations yields. Each kind of field has its own namespace."""

    def __init__(self, operations: Iterable[AuthoredOperation] = ()) -> None:
        self.counters: dict[str, int] = {}
        self.collections: dict[tuple[Collection, str], dict[str, dict[bytes, str]]] = {}
        """For each key, its concurrent values by the ids of their operations."""
        self.texts: dict[str, Text] = {}
        self.authors: set[bytes] = set()
        self.operations = 0
        self._replaced: set[tuple[Collection, str, str, bytes]] = set()
        self._ids = defaultdict[int, set[bytes]](set)
        """The operations' ids, grouped by first byte, so that `version` rehashes only changed
        groups.
        """
        self._digests: dict[int, bytes] = {}
        self.add(operations)

    @property
    def version(self) -> bytes:
        """A digest that is equal on two replicas exactly if they hold the same operations."""
        for first_byte in self._ids.keys() - self._digests.keys():
            self._digests[first_byte] = hashlib.sha256(
                b"".join(sorted(self._ids[first_byte]))
            ).digest()
        return hashlib.sha256(
            b"".join(self._digests[group] for group in sorted(self._ids))
        ).digest()

    def add(self, operations: Iterable[AuthoredOperation]) -> None:
        """Take in more operations, in any order. Known ones are skipped. None can be taken out."""
        splices = defaultdict[str, list[AuthoredSplice]](list)
        for signed in operations:
            ids = self._ids[signed.id[0]]
            if signed.id in ids:
                continue
            ids.add(signed.id)
            self._digests.pop(signed.id[0], None)
            self.authors.add(signed.author)
            self.operations += 1
            match signed.operation:
                case CounterAddition(field, amount):
                    self.counters[field] = self.counters.get(field, 0) + amount
                case Put() as put:
                    self._put(signed.id, put)
                case Splice() as splice:
                    splices[splice.field].append((signed.id, signed.author, splice))
        for field, field_splices in splices.items():
            self.texts[field] = self.get_text(field)
            self.texts[field].add(field_splices)

    def _put(self, id_: bytes, put: Put) -> None:
        keys = self.collections.setdefault((put.kind, put.field), {})
        for entry in put.entries:
            values = keys.pop(entry.key, {})
            for replaced_id in entry.replaces:
                self._replaced.add((put.kind, put.field, entry.key, replaced_id))
                values.pop(replaced_id, None)
            is_replaced = (put.kind, put.field, entry.key, id_) in self._replaced
            if entry.value is not None and not is_replaced:
                values[id_] = entry.value
            if values:
                keys[entry.key] = values

    def make_put(self, kind: Collection, field: str, values: Mapping[str, str | None]) -> Put:
        """The operation that sets these keys, replacing every value that this replica has for them.
        A value of None deletes the key, but a concurrently written value survives that.
        """
        keys = self.collections.get((kind, field), {})
        entries = (MapEntry(key, value, tuple(keys.get(key, ()))) for key, value in values.items())
        return Put(field, kind, tuple(entries))

    def get_text(self, field: str) -> Text:
        return self.texts.get(field) or Text(field)
