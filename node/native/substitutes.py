"""Patches the parts of Python that the sandbox would break, such as `mmap` and `ThreadPool`.

The substitutes work within one process, without shared memory. The module needs only the standard
library.
"""

import errno
import mmap
import os
import posix
import sys
import threading
from collections.abc import Callable
from functools import partial, update_wrapper
from importlib import machinery
from types import ModuleType, SimpleNamespace
from typing import Any, Self
from weakref import WeakSet

_original_fork = os.fork
_unshared: WeakSet[mmap.mmap] = WeakSet()
"""The memory mappings that their creator wanted to share with forks, but that were made private."""


def install() -> None:
    vars(mmap)["mmap"] = _PrivateMmap
    sys.meta_path.insert(0, _PoolLoader)
    substitute("fork", _fork)


def substitute(name: str, function: Callable[..., object]) -> None:
    """Replace a function in `os`, and in `posix`, the module by which pickles refer to it."""
    # `partial` makes a new object, which can take the original's name.
    replacement = update_wrapper(partial(function), getattr(os, name))
    vars(os)[name] = replacement
    vars(posix)[name] = replacement


def _fork() -> int:
    """Like `os.fork`, but raise PermissionError while a mapping in `_unshared` is open.

    The child's writes to that mapping would be lost without any error.
    """
    if any(not mapping.closed for mapping in _unshared):
        raise PermissionError(
            errno.EPERM, "a worker's sandbox shares no anonymous memory with forks"
        )
    return _original_fork()


class _PrivateMmap(mmap.mmap):
    """Makes anonymous mappings private. Only a forked process could tell the difference."""

    def __new__(cls, fileno: int, length: int, *positional: int, **options: Any) -> Self:
        is_meant_shared = False
        if fileno == -1:  # an anonymous mapping
            options |= zip(("flags", "prot", "access", "offset"), positional, strict=False)
            positional = ()
            access = options.pop("access", None)
            is_shared = options.get("flags", mmap.MAP_SHARED) & mmap.MAP_SHARED
            is_meant_shared = is_shared and access not in (mmap.ACCESS_READ, mmap.ACCESS_COPY)
            options["flags"] = options.get("flags", 0) & ~mmap.MAP_SHARED | mmap.MAP_PRIVATE
            if access == mmap.ACCESS_READ:
                options["prot"] = mmap.PROT_READ
        mapping = super().__new__(cls, fileno, length, *positional, **options)
        if is_meant_shared:
            _unshared.add(mapping)
        return mapping


class _PoolLoader(machinery.SourceFileLoader):
    """Patches `ThreadPool` to use thread locks: semaphores would need the machine's /dev/shm.

    Other uses of semaphores are left to fail, because libraries take that failure as a sign not to
    start processes.
    """

    @classmethod
    def find_spec(cls, name: str, path: Any, target: object = None) -> machinery.ModuleSpec | None:
        if name != "multiprocessing.pool":
            return None
        if (spec := machinery.PathFinder.find_spec(name, path)) and spec.origin:
            spec.loader = cls(name, spec.origin)
        return spec

    def exec_module(self, module: ModuleType) -> None:
        from multiprocessing.queues import SimpleQueue

        super().exec_module(module)
        original_set_up = module.ThreadPool._setup_queues

        def set_up(pool: Any) -> None:
            pool._ctx = SimpleNamespace(SimpleQueue=partial(SimpleQueue, ctx=threading))
            original_set_up(pool)

        module.ThreadPool._setup_queues = set_up
