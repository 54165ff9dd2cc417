"""Recognises values whose changes other processes must see: shared memory, and handles.

A pickle of such a value is a copy, so writes to it would be lost without an error. Process pools
share them in these ways, which the Executor's own processes follow:

- Globals and an initializer's arguments are inherited through the fork.
- A handle among a call's arguments, such as a pipe, is passed on by `multiprocessing`.
- An array among the arguments is copied. But joblib maps the file of a `numpy.memmap` again.
"""

import gc
import io
import mmap
import os
import sys
from collections.abc import Iterable, Iterator
from functools import lru_cache
from types import FrameType, FunctionType, ModuleType
from typing import Any

_NAMED_HANDLES = {
    "multiprocessing.managers.BaseProxy",
    "multiprocessing.shared_memory.SharedMemory",
    "multiprocessing.shared_memory.ShareableList",
}
"""The handles whose pickles reconnect to the original by its name, on the same machine."""
_OTHER_HANDLES = {
    "multiprocessing.connection.Connection",
    "multiprocessing.queues.Queue",
    "multiprocessing.queues.SimpleQueue",
    "multiprocessing.sharedctypes.SynchronizedBase",
    "multiprocessing.synchronize.SemLock",
    "socket.socket",
}
_ARRAY = "numpy.ndarray"
_C_DATA = "_ctypes._CData"
_TENSOR = "torch.Tensor"
_BUFFERS = {_ARRAY, _C_DATA, "builtins.memoryview", "mmap.mmap"}
_CANDIDATES = {*_NAMED_HANDLES, *_OTHER_HANDLES, *_BUFFERS, _TENSOR, "_io.TextIOWrapper"}


def explain(description: str) -> str:
    """Say why a function stays on this machine, and how its program can still use a partner."""
    remedy = "`econode exec -- python SCRIPT` runs the whole program on a partner"
    return f"shares state with other processes ({description}); {remedy}"


def _find_shareable_base_class(value: object) -> str:
    """Name the base class that may make a value shared state, without importing its library."""
    kind: type = type(value)
    return _search_bases(kind)


@lru_cache(1_024)
def _search_bases(kind: type) -> str:
    names = (f"{base.__module__}.{base.__name__}" for base in kind.__mro__)
    return next((name for name in names if name in _CANDIDATES), "")


def is_handle(value: Any) -> bool:
    base = _find_shareable_base_class(value)
    if base == _TENSOR:
        return str(value.layout) == "torch.strided" and value.is_cpu and bool(value.is_shared())
    if isinstance(value, io.TextIOWrapper):  # cloudpickle would copy a file's text
        return "+" in getattr(value, "mode", "") and value not in (sys.stdout, sys.stderr)
    return base in _NAMED_HANDLES or base in _OTHER_HANDLES


def is_named_handle(value: Any) -> bool:
    return _find_shareable_base_class(value) in _NAMED_HANDLES


def find_mapping(value: Any) -> mmap.mmap | None:
    """Return the shared, writable mapping that holds an array's or a buffer's memory, if any."""
    if _find_shareable_base_class(value) not in _BUFFERS:
        return None
    for base in _walk_memory_owners(value):
        if isinstance(base, mmap.mmap):
            # Python shows a mapping's access only in its text.
            is_shared = any(access in repr(base) for access in ("ACCESS_WRITE", "ACCESS_DEFAULT"))
            return base if is_shared else None
    return None


def get_shared_id(value: Any) -> int:
    """The id of a handle, or of the mapping behind a view of shared memory."""
    mapping = find_mapping(value)
    return id(value if mapping is None else mapping)


def _walk_memory_owners(value: Any) -> Iterator[Any]:
    """Yield a value, the object whose memory it views, and so on."""
    while value is not None:
        yield value
        if isinstance(value, memoryview):
            value = value.obj
        elif _find_shareable_base_class(value) == _C_DATA:
            value = _find_ctypes_owner(value)
        else:
            value = getattr(value, "base", None)


def _find_ctypes_owner(value: Any) -> Any:
    if value._b_base_ is not None:
        return value._b_base_
    referents = value._objects.values() if isinstance(value._objects, dict) else [value._objects]
    return next((referent for referent in referents if isinstance(referent, memoryview)), None)


def list_shared(values: Iterable[Any], *, with_object_arrays: bool = True) -> Iterator[Any]:
    """Yield the handles and the views of shared memory within these values, at any depth."""
    waiting = list(values)
    seen: set[int] = set()
    while waiting:
        value = waiting.pop()
        base = _find_shareable_base_class(value)
        if not (base or isinstance(value, dict | tuple) or gc.is_tracked(value)):
            continue
        if id(value) in seen or isinstance(value, type | ModuleType | FunctionType | FrameType):
            continue
        seen.add(id(value))
        if base and (is_handle(value) or find_mapping(value) is not None):
            yield value
        elif base == _ARRAY and value.dtype == object and with_object_arrays:
            waiting += value.flat
        else:
            waiting += gc.get_referents(value)


def find_memmap(value: Any) -> Any:
    """Return the `numpy.memmap` of a named file that an array views, or None."""
    if _find_shareable_base_class(value) != _ARRAY:
        return None
    memmaps = [base for base in _walk_memory_owners(value) if getattr(base, "filename", None)]
    if memmaps and os.path.exists(memmaps[-1].filename):
        return memmaps[-1]
    return None


def reduce_mapped(array: Any, memmap: Any) -> tuple[Any, ...]:
    """Pickle a view of `memmap` so that a process on this machine maps the same bytes."""
    start = array.ctypes.data - memmap.ctypes.data
    region = (memmap.filename, memmap.offset, memmap.nbytes)
    layout = (array.shape, array.dtype, start, array.strides)
    return _map_again, (type(array), region, layout)


def _map_again(kind: Any, region: tuple[Any, int, int], layout: tuple[Any, ...]) -> Any:
    import numpy

    path, offset, size = region
    shape, dtype, start, strides = layout
    whole = numpy.memmap(path, "u1", "r+", offset, size)
    array = numpy.ndarray.__new__(kind, shape, dtype, whole, start, strides)
    if isinstance(array, numpy.memmap):
        vars(array).update(vars(whole))
    return array
