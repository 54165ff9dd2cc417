"""Pickles a call's arguments so that a large value which other calls get too travels only once.

The pickler does that for arrays and tables. Here any other large value, such as a dict or a model,
becomes a file of its own, unless it shares an object with the other arguments: the function would
then get two copies of that object.
"""

import pickle
from enum import Enum
from functools import cached_property
from itertools import chain, combinations, islice
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any

from econode.formats.file_list import FILES_MAX
from econode.functions.pickling import LARGE_BYTES, Pickled, Seen, Shared, ValuePacker, is_plain

_SMALL_ITEMS = 16
_VISITS_MAX = 1_024
_PARTS_MAX = 8
_DEFINITIONS = (type, ModuleType, FunctionType, BuiltinFunctionType, CodeType)
_WITHOUT_IDENTITY = (str, bytes, tuple, frozenset, Enum, Shared, *_DEFINITIONS)


class _LargeValue:
    """A large value within a call's arguments."""

    def __init__(self, packer: ValuePacker, value: Any) -> None:
        self._packer = packer
        self.value = value

    @cached_property
    def objects(self) -> dict[int, Any]:
        return _list_objects(self._packer.dump_inline(self.value, None))


class ArgumentPacker:
    """Pickles the arguments of one function's calls.

    `seen` caches shared values by object id. With `is_steady`, arguments cannot change between
    calls, so their large parts are cached there too. With `is_chunked`, the only argument is a
    list of several calls' arguments.
    """

    def __init__(
        self, packer: ValuePacker, seen: Seen, *, is_chunked: bool, is_steady: bool
    ) -> None:
        self._is_steady = is_steady
        self._is_chunked = is_chunked
        self._packer = packer
        self._seen = seen
        self._last_had_large_parts = False
        self._ever_seen_ids = set(seen)
        self._seen_once_ids: set[int] = set()

    def pack(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Pickled:
        if all(map(_is_small_and_plain, chain(args, kwargs.values()))):
            data = pickle.dumps((args, kwargs), protocol=5)
            if len(data) < LARGE_BYTES and not self._packer.secrets.find(data):
                return Pickled(data)
        pickled = self._pack_large(args, kwargs)
        self._forget_unrepeated(pickled)
        return pickled

    def _forget_unrepeated(self, pickled: Pickled) -> None:
        """Forget the values that only the previous call has had, so that their files end with it.
        A value that comes again later is pickled once more, and then remembered."""
        for key in self._seen_once_ids & self._seen.keys():
            _, shared = self._seen[key]
            if shared._file not in pickled.paths:
                del self._seen[key]
        newest = islice(reversed(self._seen), FILES_MAX)
        self._seen_once_ids = {key for key in newest if key not in self._ever_seen_ids}
        self._ever_seen_ids |= self._seen_once_ids

    def _pack_large(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Pickled:
        if not (self._last_had_large_parts or any(map(_seems_large, chain(args, kwargs.values())))):
            whole = self._packer.dump_inline((args, kwargs), self._seen)
            if len(whole.data) < LARGE_BYTES:
                return whole
        parts = self._share_large_parts(
            [*args[0]] if self._is_chunked else [*args, *kwargs.values()]
        )
        if not parts:  # a small container may be large as a whole
            parts = self._share_large_parts([*args, *kwargs.values()], descends=False)
        self._last_had_large_parts = False
        if parts:
            stand_ins = {id(part.value): shared for part, shared in parts.items()}
            rest = self._packer.dump_inline((args, kwargs), self._seen, stand_ins=stand_ins)
            others = _list_objects(rest).keys() - {id(kwargs)}
            if len(rest.paths) < FILES_MAX // 2 and _share_no_objects(list(parts), others):
                self._last_had_large_parts = True
                return self._packer.spill_if_large(rest, self._seen)
        return self._packer.pack((args, kwargs), self._seen)

    def _share_large_parts(
        self, values: list[Any], *, descends: bool = True
    ) -> dict[_LargeValue, Shared]:
        """Find the large values, also within small containers, chunks and joblib's batches."""
        parts: dict[_LargeValue, Shared] = {}
        visited: set[int] = set()
        known = self._seen if self._is_steady else {}
        for value in islice(values, _VISITS_MAX):  # the list grows meanwhile
            if _is_small_and_plain(value) or id(value) in visited or len(parts) == _PARTS_MAX:
                continue
            visited.add(id(value))
            if type(value).__module__ == "joblib.parallel":
                values += getattr(value, "items", ())
            elif descends and id(value) not in known and _is_small_container(value):
                values += value.values() if type(value) is dict else value
            elif entry := known.get(id(value)) or self._share_if_large(value):
                part, shared = entry
                if isinstance(part, _LargeValue):  # else it is an array, which the pickler shares
                    known[id(value)] = entry
                    parts[part] = shared
        return parts

    def _share_if_large(self, value: Any) -> tuple[_LargeValue, Shared] | None:
        if isinstance(value, type | FunctionType) or hasattr(value, "__array_interface__"):
            return None
        pickled = self._packer.dump_inline(value, self._seen)
        if len(pickled.data) < LARGE_BYTES or pickled.obstacle or pickled.has_mappings:
            return None
        pickled.pickler = None
        return _LargeValue(self._packer, value), self._packer.share_pickle(pickled)


def _is_small_and_plain(value: Any) -> bool:
    return is_plain(value) and (type(value) not in (str, bytes) or len(value) < LARGE_BYTES)


def _seems_large(value: Any) -> bool:
    return type(value) in (tuple, list, dict, set) and len(value) >= LARGE_BYTES // 8


def _is_small_container(value: Any) -> bool:
    return type(value) in (tuple, list, dict) and len(value) <= _SMALL_ITEMS


def _list_objects(pickled: Pickled) -> dict[int, Any]:
    """The objects in a pickle for which it matters whether they are the same or copies, by id."""
    return {
        id(value): value
        for value in pickled.pickler.list_pickled()
        if not isinstance(value, _WITHOUT_IDENTITY) and type(value).__module__ != "numpy.dtypes"
    }


def _share_no_objects(parts: list[_LargeValue], others: set[int]) -> bool:
    if others and not all(part.objects.keys().isdisjoint(others) for part in parts):
        return False
    return all(
        first.objects.keys().isdisjoint(second.objects.keys())
        for first, second in combinations(parts, 2)
    )
