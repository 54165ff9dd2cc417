"""Keeps the script's functions, classes and globals from call to call, as a pool's worker does.

The script is the buyer's `__main__`. Its parts travel by value, so unpickling a call would replace
them, and empty their caches. Here a part that this process already has stays as it is, provided
that the buyer sends it as it did the first time.
"""

import functools
import gc
import hashlib
import os
import threading
from collections.abc import Callable, Hashable
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any

from econode.runtime import loading
from econode.runtime.own_modules import MODULES

_PICKLER = "cloudpickle.cloudpickle"
_CACHE_WRAPPER_TYPE = type(functools.cache(int))
_LOCK_TYPES = (type(threading.Lock()), type(threading.RLock()))
_STATELESS_TYPES = (type(None), int, float, str, bytes, tuple, type, ModuleType, FunctionType)


class ScriptChanged(Exception):
    """The pickle does not fit the parts that this process has kept."""


class ScriptState:
    def __init__(self) -> None:
        self._functions: dict[CodeType, FunctionType] = {}
        self._caches: dict[tuple[FunctionType, str], Any] = {}
        self._digests: dict[Hashable, bytes] = {}
        """For each function, class and name of a global: a digest of its state on arrival."""
        self._last_function: tuple[bytes, FunctionType | None] = b"", None

    def load_function(self, data: bytes) -> Any:
        """Like `load`, and faster if the last call had the same function."""
        last_data, last_function = self._last_function
        is_repeated = data == last_data
        if is_repeated and last_function is not None:
            return last_function
        function = self.load(data, is_compared=not is_repeated)
        self._last_function = data, function if self._is_retained_function(function) else None
        return function

    def load(self, data: bytes, *, is_compared: bool = True) -> Any:
        """Unpickle a value. After any exception, such as ScriptChanged, drop this object."""
        unpickling = _Unpickling(self._functions, set(self._digests), self._make_cached)
        value = loading.load(data, unpickling.list_hooks())
        if unpickling.holds_dropped_copy():
            raise ScriptChanged
        if not is_compared:
            return value
        for (key, _), state in unpickling.states.items():
            digest = self._compute_digest(state, unpickling.files)
            if self._digests.setdefault(key, digest) != digest:
                raise ScriptChanged
        return value

    def _make_cached(self, make: Callable[..., Any], function: Any, parameters: Any) -> Any:
        cached = make(function, parameters)
        key = function, repr(parameters)
        if self._is_retained_function(function):
            return self._caches.setdefault(key, cached)
        return cached

    def _is_retained_function(self, value: Any) -> bool:
        return type(value) is FunctionType and self._functions.get(value.__code__) is value

    def _compute_digest(self, state: Any, files: dict[int, tuple[Any, str]]) -> bytes:
        import cloudpickle

        def find_substitute(part: Any) -> Any:
            if id(part) in files:
                _, path = files[id(part)]
                return path
            if type(part) in _LOCK_TYPES:
                return "lock"
            if type(part) is _CACHE_WRAPPER_TYPE:
                return part.__wrapped__
            if self._is_retained_function(part) or (
                isinstance(part, type) and part.__module__ == "__main__"
            ):
                return id(part)  # its state has a digest of its own
            if type(part) is FunctionType and _is_script_namespace(part.__globals__):
                defaults = part.__defaults__, part.__kwdefaults__
                return part.__code__, defaults, part.__closure__, vars(part)
            return None

        class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
            def reducer_override(self, part: Any) -> Any:
                substitute = find_substitute(part)
                if substitute is None:
                    return super().reducer_override(part)
                return (object, (), substitute)

        digest = hashlib.sha256()
        try:
            Pickler(SimpleNamespace(write=digest.update), protocol=5).dump(state)
        except Exception:  # the buyer's classes may raise anything; the next copy counts as changed
            return os.urandom(32)
        return digest.digest()


class _Unpickling:
    """The unpickling of one value. It takes the place of some of cloudpickle's functions."""

    def __init__(
        self,
        functions: dict[CodeType, FunctionType],
        known: set[Hashable],
        make_cached: Callable[..., Any],
    ) -> None:
        self._make_cached = make_cached
        self._functions = functions
        self._known = known
        self.states: dict[tuple[Hashable, int], Any] = {}
        self.files: dict[int, tuple[Any, str]] = {}
        """By id: the large values, each with the name of its file, which stands for its content."""
        self._dropped_ids: set[int] = set()
        self._referenced: list[Any] = []

    def list_hooks(self) -> loading.Hooks:
        return {
            (_PICKLER, "_make_function"): self._make_function,
            (_PICKLER, "_function_setstate"): self._fill_function,
            (_PICKLER, "_class_setstate"): self._fill_class,
            (loading.__name__, "make_cached"): self._make_cached,
            (loading.__name__, "load_file"): self._load_file,
        }

    def holds_dropped_copy(self) -> bool:
        """Whether a new function holds the copy of a global that has kept its earlier object."""
        with_state = (
            value for value in self._referenced if not isinstance(value, _STATELESS_TYPES)
        )
        return not self._dropped_ids.isdisjoint(map(id, with_state))

    def _record_and_check_new(self, key: Hashable, state: Any) -> bool:
        self.states[key, id(state)] = state
        if key in self._known:
            self._dropped_ids.add(id(state))
        return key not in self._known

    def _make_function(
        self,
        make: Callable[..., FunctionType],
        code: CodeType,
        namespace: dict[str, Any],
        *args: Any,
    ) -> FunctionType:
        function = make(code, namespace, *args)
        is_named = "<" not in code.co_qualname and _is_script_namespace(namespace)
        if is_named:
            return self._functions.setdefault(code, function)
        return function

    def _fill_function(self, fill: Callable[..., None], function: FunctionType, state: Any) -> None:
        attributes, slots = state
        if _is_script_namespace(function.__globals__):
            copies = slots["__globals__"].items()
            slots["__globals__"] = {
                name: copy for name, copy in copies if self._record_and_check_new(name, copy)
            }
        own_state = attributes, slots["__defaults__"], slots["__kwdefaults__"], slots["__closure__"]
        is_named = self._functions.get(function.__code__) is function
        if is_named and not self._record_and_check_new(function, own_state):
            function.__globals__.update(slots["__globals__"])
            return
        fill(function, state)
        self._referenced += function.__defaults__ or ()
        self._referenced += (function.__kwdefaults__ or {}).values()
        self._referenced += gc.get_referents(*function.__closure__ or ())

    def _fill_class(self, fill: Callable[..., None], kind: type, state: Any) -> None:
        if kind.__module__ != "__main__" or self._record_and_check_new(kind, state):
            fill(kind, state)
            self._referenced += state[0].values()

    def _load_file(self, load: Callable[..., Any], path: str, spans: Any) -> Any:
        value = load(path, spans, self.list_hooks())
        self.files[id(value)] = value, path
        return value


def _is_script_namespace(namespace: dict[str, Any]) -> bool:
    return namespace is MODULES.namespaces.get("__main__")
