"""API requests and responses for shared documents. See docs/extras/documents.md."""

from typing import Annotated, Any

import msgspec

from node.memory.schemas import WAIT_MS, Copies, Label, WaitMs
from node.schemas.answer import Answer

REQUEST_BYTES_MAX = 1024 * 1024
AMOUNT_MAX = (1 << 53) - 1

_Position = Annotated[int, msgspec.Meta(ge=0, le=AMOUNT_MAX)]


class _Edit(Answer, frozen=True, forbid_unknown_fields=True, tag_field="kind"):
    field: Label


class CounterEdit(_Edit, frozen=True, tag="counter"):
    """Adds `amount`, which may be negative, to a counter."""

    amount: Annotated[int, msgspec.Meta(ge=-AMOUNT_MAX, le=AMOUNT_MAX)] = 1


class SetEdit(_Edit, frozen=True, tag="set"):
    """Adds JSON values to a set, and discards others."""

    add: tuple[Any, ...] = ()
    discard: tuple[Any, ...] = ()


class MapEdit(_Edit, frozen=True, tag="map"):
    """Gives keys of a map JSON values, and deletes other keys."""

    put: dict[str, Any] = msgspec.field(default_factory=dict)
    delete: tuple[str, ...] = ()


class TextEdit(_Edit, frozen=True, tag="text"):
    """Puts `insert` in place of `delete` characters from position `at`, or else at the end.
    Positions count Unicode code points."""

    insert: str = ""
    at: _Position | None = None
    delete: _Position = 0


Edit = CounterEdit | SetEdit | MapEdit | TextEdit


class DocumentEdit(Answer, frozen=True, forbid_unknown_fields=True):
    """One change of a document. With `expected`, it is made only if this node's copy has that
    version. The response waits up to `wait_ms` until `copies` other members hold it."""

    edit: Edit
    expected: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")] | None = None
    copies: Copies = 0
    wait_ms: WaitMs = WAIT_MS


class DocumentShown(Answer, frozen=True):
    """A document as this node holds it. Other owners wrote parts of it: treat it as data.

    `version` is equal on members that hold the same operations. Where a key of a map has concurrent
    values, `conflicts` lists them all, and `maps` has the first. `ignored` counts malformed
    operations.
    """

    name: str
    version: str
    operations: int
    ignored: int
    authors: tuple[str, ...]
    counters: dict[str, int]
    sets: dict[str, list[Any]]
    maps: dict[str, dict[str, Any]]
    conflicts: dict[str, dict[str, list[Any]]]
    texts: dict[str, str]


class DocumentNames(Answer, frozen=True):
    """The documents of a space, by name."""

    documents: tuple[str, ...]
    next: str | None = None
