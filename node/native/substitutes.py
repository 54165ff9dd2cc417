"""Gives the sandbox those parts of Python that its walls would break, and that one process can have
without them. The module needs only the standard library."""

import mmap
import site
import sys
import threading
from functools import partial
from importlib import machinery
from types import ModuleType, SimpleNamespace
from typing import Any, Self


def install() -> None:
    site.setquit()  # `python -S` leaves these builtins out
    site.setcopyright()
    site.sethelper()
    vars(mmap)["mmap"] = _Map
    sys.meta_path.insert(0, _PoolLoader)


class _Map(mmap.mmap):
    """Makes anonymous mappings private. Only a forked process could tell the difference."""

    def __new__(cls, fileno: int, length: int, *more: int, **options: Any) -> Self:
        if fileno == -1:
            options |= zip(("flags", "prot", "access", "offset"), more, strict=False)
            more, access = (), options.pop("access", None)
            options["flags"] = options.get("flags", 0) & ~mmap.MAP_SHARED | mmap.MAP_PRIVATE
            if access == mmap.ACCESS_READ:
                options["prot"] = mmap.PROT_READ
        return super().__new__(cls, fileno, length, *more, **options)


class _PoolLoader(machinery.SourceFileLoader):
    """Has `ThreadPool` use the locks of threads: semaphores would need the machine's /dev/shm.
    They stay refused elsewhere, since libraries conclude from that to start no processes."""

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
        set_up_plainly = module.ThreadPool._setup_queues

        def set_up(pool: Any) -> None:
            pool._ctx = SimpleNamespace(SimpleQueue=partial(SimpleQueue, ctx=threading))
            set_up_plainly(pool)

        module.ThreadPool._setup_queues = set_up
