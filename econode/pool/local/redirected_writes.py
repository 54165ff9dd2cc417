"""Keeps a check's writes by absolute paths out of the program's folder.

A seller's container has its copy of the folder at the program's path. A check on this machine has
its copy elsewhere, so Python's functions for files are redirected. Compiled code and programs
are not: they write such a file in place, as the call would at home.
"""

import builtins
import io
import os
from collections.abc import Callable
from functools import update_wrapper
from typing import Any

from econode.runtime.sandbox import SANDBOX

_CHANGED_PATHS = {"remove": 1, "unlink": 1, "rmdir": 1, "truncate": 1, "rename": 2, "replace": 2}


class Redirection:
    """Patches this process for good."""

    def __init__(self) -> None:
        self._folder = self._copy = ""
        self._redirected: set[str] = set()
        vars(builtins)["open"] = vars(io)["open"] = self._wrap(io.open, _has_writing_mode)
        os.open = self._wrap(os.open, _has_writing_flags)
        os.stat = self._wrap(os.stat, lambda *_, **__: False)
        for name, count in _CHANGED_PATHS.items():
            setattr(os, name, self._wrap(getattr(os, name), lambda *_, **__: True, count))
        SANDBOX.redirect = self._locate

    def begin(self, folder: str, copy: str) -> None:
        self._folder = os.path.join(folder, "")
        self._copy = copy
        self._redirected = set()

    def end(self) -> None:
        self._folder = ""

    def _locate(self, given: Any, writes: bool = False) -> Any:
        if not (self._folder and isinstance(given, str | bytes | os.PathLike)):
            return given
        path = os.path.normpath(os.fsdecode(given))
        is_scratch = path.startswith(os.path.dirname(self._copy))
        if is_scratch or not path.startswith(self._folder) or path.startswith("/dev/"):
            return given
        if writes:
            self._redirected.add(path)
        twin = os.path.join(self._copy, path.removeprefix(self._folder))
        return twin if path in self._redirected else given

    def _wrap(self, function: Any, writes: Callable[..., bool], paths: int = 1) -> Any:
        def redirected(*args: Any, **options: Any) -> Any:
            is_writing = writes(*args[1:], **options)
            located = [self._locate(each, is_writing) for each in args[:paths]]
            return function(*located, *args[paths:], **options)

        # Like a built-in function, it must not become a method when a class holds it.
        wrapped = staticmethod(update_wrapper(redirected, function))
        for able in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            if function in able:
                able.add(wrapped)
        return wrapped


def _has_writing_mode(mode: str = "r", *_: object, **__: object) -> bool:
    return not set(mode).isdisjoint("wax+")


def _has_writing_flags(flags: int = 0, *_: object, **__: object) -> bool:
    return bool(flags & (os.O_WRONLY | os.O_RDWR))
