"""Unpickles the buyer's functions and values in a worker. The pickles call these helpers.

A worker is a process that runs an Executor's calls, in a seller's sandbox or on the buyer's
machine. A shared value is a large argument that travels once, as a file. The script is the buyer's
`__main__`.
"""

import functools
import gc
import io
import mmap
import pickle
import sys
import threading
import weakref
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

_MAPS_MAX = 64
"""Garbage is collected once there are more memory maps than this, as each keeps a file open."""
_maps: "weakref.WeakSet[mmap.mmap]" = weakref.WeakSet()


SHARED: dict[str, str] = {}
"""Maps each shared file's path in a sandbox to its path on the buyer's machine. It is filled only
in the buyer's local workers."""
INHERITED: dict[str, Any] = {}
"""The script's global variables as they were when this process started. It is filled only in the
buyer's local workers."""


Hooks = Mapping[tuple[str, str], Callable[..., Any]]
"""Replacements for the functions that a pickle names. Each gets the original as first argument."""


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: Any, hooks: Hooks | None, buffers: Sequence[memoryview] = ()) -> None:
        super().__init__(file, buffers=buffers)
        self._hooks = hooks or {}

    def find_class(self, module: str, name: str) -> Any:
        original = super().find_class(module, name)
        hook = self._hooks.get((module, name))
        return original if hook is None else functools.partial(hook, original)

    def persistent_load(self, pid: Any) -> Any:
        """Return a set, which arrives as the persistent id itself.

        The buyer's pickler writes the elements of sets in sorted order. It does so in
        `persistent_id`, because pickle calls no other hook for sets.
        """
        return pid


def load(data: bytes, hooks: Hooks | None = None) -> Any:
    return _Unpickler(io.BytesIO(data), hooks).load()


def load_file(path: str, spans: Sequence[tuple[int, int]], hooks: Hooks | None = None) -> Any:
    """Unpickle a shared value from its file.

    `spans` are the byte ranges of the value's large buffers in the file. They are mapped
    copy-on-write, so each call has its own copy, and uses memory only for the pages that it
    touches.
    """
    with open(find_shared(path), "rb") as file:
        if not spans:
            return _Unpickler(file, hooks).load()
        if len(_maps) > _MAPS_MAX:
            gc.collect()
        mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)
        _maps.add(mapped)
        view = memoryview(mapped)
        return _Unpickler(file, hooks, [view[start:end] for start, end in spans]).load()


def find_shared(path: str) -> Path:
    return Path(SHARED.get(path, path))


def get_inherited(name: str) -> Any:
    return INHERITED[name]


def get_main_globals(defaults: dict[str, Any]) -> dict[str, Any]:
    """Return the globals of `__main__`, after adding those entries of `defaults` (such as
    `__file__`) that they lack."""
    namespace = vars(sys.modules["__main__"])
    namespace.update(defaults | namespace)
    return namespace


def keep(value: Any) -> Any:
    """The identity function, by which a pickle replaces a wrapper with its value."""
    return value


def make_lock(is_reentrant: bool) -> Any:
    return threading.RLock() if is_reentrant else threading.Lock()


def make_cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def register_all(dispatcher: Any, registry: dict[type, Callable[..., Any]]) -> None:
    for kind, function in registry.items():
        dispatcher.register(kind, function)
