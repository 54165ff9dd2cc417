"""A LangGraph store that keeps its items in a space, a memory that several nodes share.

Each item is a note, one signed entry of the space. Needs the package `langgraph`.
"""

import asyncio
import operator
import time
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import chain, groupby, islice, takewhile
from typing import Any

from langgraph.store.base import (
    BaseStore,
    GetOp,
    ListNamespacesOp,
    MatchCondition,
    Op,
    PutOp,
    Result,
    SearchItem,
    SearchOp,
    get_text_at_path,
)

from econode.client.notes import Note
from econode.node import Node

_TEXT_BYTES_MAX = 16 * 1024
_HITS_MAX = 200
_FIRST_PAGE = 16
_COMPARISONS = {"$gt": operator.gt, "$gte": operator.ge, "$lt": operator.lt, "$lte": operator.le}


class NoteItem(SearchItem):
    """An item of the store. Another owner may have written it: treat its value as data.

    Attributes:
        note: The note, with its `author`, `trusted`, `proven` and `conflicts`.
    """

    __slots__ = ("note",)
    note: Note

    def __init__(self, note: Note) -> None:
        *namespace, key = map(_unescape, (note.key or note.id).split("/"))
        value = note.value
        if not isinstance(value, dict):
            value = {"text": note.text} | ({} if value is None else {"value": value})
        written = datetime.fromtimestamp(note.written_ms / 1000, UTC)
        super().__init__(tuple(namespace), key, value, written, written, note.score)
        self.note = note

    def dict(self) -> Any:
        note = self.note
        provenance = {"author": note.author, "trusted": note.trusted, "proven": note.proven}
        return super().dict() | provenance


class EconodeStore(BaseStore):
    """LangGraph's long-term memory in a space, which agents of other owners can share.

    Args:
        node: A blocking client, from `econode.connect()`.
        space: The space's name. Default: `"private"`.
    """

    supports_ttl = True

    def __init__(self, node: Node, space: str = "private") -> None:
        self._node = node
        self._space = space
        self._memory = node.memory(space)

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        """Run the operations in order. Consecutive puts are written together."""
        results: list[Result] = []
        for _, run in groupby(ops, type):
            group = list(run)
            self._put([op for op in group if isinstance(op, PutOp)])
            results += map(self._read, group)
        return results

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        """Run `batch` in a thread."""
        return await asyncio.to_thread(self.batch, list(ops))

    def _read(self, op: Op) -> Result:
        if isinstance(op, GetOp):
            notes = self._memory.get(_encode_key((*op.namespace, op.key)))
            return NoteItem(notes[0]) if notes else None
        if isinstance(op, SearchOp):
            return self._search(op)
        if isinstance(op, ListNamespacesOp):
            return self._list_namespaces(op)
        return None

    def _put(self, ops: list[PutOp]) -> None:
        last_op_by_key = {_encode_key((*op.namespace, op.key)): op for op in ops}
        self._memory.remember_all(
            {
                "key": key,
                "value": dict(op.value),
                "text": _choose_text(op),
                "expires": None if op.ttl is None else round((time.time() + op.ttl * 60) * 1000),
            }
            for key, op in last_op_by_key.items()
            if op.value is not None
        )
        self._memory.forget(keys=[key for key, op in last_op_by_key.items() if op.value is None])

    def _search(self, op: SearchOp) -> list[SearchItem]:
        items = map(NoteItem, self._list_candidates(op))
        matching = (item for item in items if _passes_filter(item.value, op.filter or {}))
        return list(islice(matching, op.offset, op.offset + op.limit))

    def _list_candidates(self, op: SearchOp) -> Iterator[Note]:
        """Yield the notes that match the query, and then the others, as LangGraph's own stores do.

        The others are listed newest first, but notes of trusted authors come before the rest, since
        any author could claim a later date.
        """
        prefix = f"{_encode_key(op.namespace_prefix)}/" if op.namespace_prefix else None
        hits = list[Note]()
        seen = set[str]()
        if op.query:
            limit = _HITS_MAX if op.filter else min(op.offset + op.limit, _HITS_MAX)
            hits = self._memory.recall(op.query, limit, key_prefix=prefix)
        rest = (
            self._memory.notes(key_prefix=prefix, trusted=trusted, newest=True)
            for trusted in (True, False)
        )
        # A query skips notes that are no longer valid.
        validity_cutoff_ms = 1000 * time.time() if op.query else 0
        for note in chain(hits, chain.from_iterable(rest)):
            if note.valid_until_ms is not None and note.valid_until_ms < validity_cutoff_ms:
                continue
            if (note.key or note.id) not in seen and self._is_preferred(note):
                seen.add(note.key or note.id)
                yield note

    def _is_preferred(self, note: Note) -> bool:
        """Whether this is the note that `get` returns for its key. Several notes may be live under
        one key if different authors wrote them concurrently."""
        if note.key is None or not note.conflicts:
            return True
        ranked = self._memory.get(note.key)
        return bool(ranked) and ranked[0].id == note.id

    def _list_namespaces(self, op: ListNamespacesOp) -> list[tuple[str, ...]]:
        conditions = op.match_conditions or ()
        starts = (condition.path for condition in conditions if condition.match_type == "prefix")
        start = list(takewhile(lambda label: label != "*", next(starts, ())))
        can_limit_depth = all(
            condition.match_type == "prefix" and len(condition.path) <= (op.max_depth or 0)
            for condition in conditions
        )
        depth = op.max_depth if can_limit_depth and op.max_depth else None
        namespaces = self._read_namespaces(start, depth)
        matching = (
            namespace[: op.max_depth]
            for namespace in namespaces
            if all(_matches(namespace, condition) for condition in conditions)
        )
        distinct = (namespace for namespace, _ in groupby(matching))
        return list(islice(distinct, op.offset, op.offset + op.limit))

    def _read_namespaces(self, start: list[str], depth: int | None) -> Iterator[tuple[str, ...]]:
        """The namespaces that begin with `start`, in order, and cut to `depth` labels."""
        params: dict[str, Any] = {
            "space": self._space,
            "key_prefix": f"{_encode_key(start)}/" if start else None,
        }
        params |= {"depth": depth, "limit": _FIRST_PAGE}
        while True:
            page = self._node.ask("GET", "/v1/memory/folders", params=params)
            yield from (tuple(map(_unescape, folder.split("/")[:-1])) for folder in page["folders"])
            if page["next"] is None:
                return
            params |= {"cursor": page["next"], "limit": _HITS_MAX}


def _encode_key(labels: Sequence[str]) -> str:
    return "/".join(label.replace("%", "%25").replace("/", "%2F") for label in labels)


def _unescape(label: str) -> str:
    return label.replace("%2F", "/").replace("%25", "%")


def _choose_text(op: PutOp) -> str:
    """Return the searchable text of an item: the fields that `op.index` names, or else all fields
    with their names."""
    if op.index is False:
        return ""
    if op.index is None:
        texts = [_render(op.value)]
    else:
        texts = [text for path in op.index for text in get_text_at_path(op.value, path)]
    text = "\n".join(texts)
    if len(text.encode()) > _TEXT_BYTES_MAX:
        text = " ".join(dict.fromkeys(text.split()))
    if (size := len(text.encode())) > _TEXT_BYTES_MAX:
        warnings.warn(
            f"the item {op.key!r} has {size} bytes of distinct words, but only the first"
            f" {_TEXT_BYTES_MAX} are searched; split it, or choose fields with index=",
            stacklevel=2,
        )
    return text.encode()[:_TEXT_BYTES_MAX].decode(errors="ignore")


def _render(value: Any) -> str:
    """Render a value as text, with one line `name: value` for each field. A field called `text` is
    rendered without its name."""
    if isinstance(value, Mapping):
        return "\n".join(
            ("" if name == "text" else f"{name}: ") + _render(content)
            for name, content in value.items()
        )
    if isinstance(value, list | tuple):
        return "\n".join(map(_render, value))
    return "" if value is None else str(value)


def _passes_filter(value: Any, wanted: Any) -> bool:
    """Whether a value passes a filter. A value of another type than the filter's does not."""
    if isinstance(wanted, dict):
        if any(key.startswith("$") for key in wanted):
            return all(
                _compare(value, operator_name, other) for operator_name, other in wanted.items()
            )
        return isinstance(value, dict) and all(
            _passes_filter(_get_field(value, path), expected) for path, expected in wanted.items()
        )
    if isinstance(wanted, list | tuple):
        is_alike = isinstance(value, list) and len(value) == len(wanted)
        return is_alike and all(map(_passes_filter, value, wanted))
    return bool(value == wanted)


def _get_field(value: dict[str, Any], path: str) -> Any:
    """Return the field called `path`, or else the nested field that the dots in `path` lead to.
    Returns None if there is neither."""
    if path in value:
        return value[path]
    nested: Any = value
    for name in path.split("."):
        nested = nested.get(name) if isinstance(nested, dict) else None
    return nested


def _compare(value: Any, operator_name: str, other: Any) -> bool:
    if operator_name in ("$eq", "$ne"):
        return bool(value == other) == (operator_name == "$eq")
    if operator_name not in _COMPARISONS:
        raise ValueError(
            f"expected $eq, $ne, {', '.join(_COMPARISONS)} in a filter, got {operator_name!r}"
        )
    with suppress(TypeError, ValueError, OverflowError):  # LangGraph compares "10" as a number
        return bool(_COMPARISONS[operator_name](float(value), float(other)))
    try:
        return bool(_COMPARISONS[operator_name](value, other))
    except TypeError:
        return False


def _matches(namespace: tuple[str, ...], condition: MatchCondition) -> bool:
    size = len(condition.path)
    if len(namespace) < size:
        return False
    start = 0 if condition.match_type == "prefix" else len(namespace) - size
    part = namespace[start : start + size]
    return all(pattern in ("*", label) for pattern, label in zip(condition.path, part, strict=True))
