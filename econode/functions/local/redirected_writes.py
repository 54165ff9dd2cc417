"""Redirects absolute paths in the program's folder to a copy while a call is rerun as a check.

A seller's container has its copy of the folder at the program's path. A check on this machine has
its copy elsewhere, so Python's functions for files are redirected. Compiled code and programs
are not: they write such a file in place, as the call would at home.
"""

import builtins
import io
import os
import stat
import sys
from collections.abc import Callable, Iterable
from functools import update_wrapper
from typing import Any

from econode.runtime.sandbox import SANDBOX

_READING = ("stat", "lstat", "access", "listdir", "scandir", "chdir", "listxattr", "getxattr")
_CHANGING = ("remove", "unlink", "mkdir", "rmdir", "truncate", "chmod", "utime", "setxattr")
_CHANGING_TWO_PATHS = ("rename", "replace", "link", "symlink")
_unpatched_stat = os.stat


class Redirection:
    """Patches this process's file functions permanently. Between `begin` and `end`, they write to
    a copy of the program's folder."""

    def __init__(self) -> None:
        self._folder = self._copy = ""
        self._redirected: set[str] = set()
        self._exempt: tuple[str, ...] = ()
        vars(builtins)["open"] = vars(io)["open"] = self._wrap(io.open, _has_writing_mode)
        os.open = self._wrap(os.open, _may_write_through)
        self._patch(_READING, writes=False)
        self._patch(_CHANGING, writes=True)
        self._patch(_CHANGING_TWO_PATHS, writes=True, paths=2)
        SANDBOX.redirect = self._redirect_path

    def begin(self, folder: str, copy: str) -> None:
        self._folder = os.path.join(folder, "")
        self._copy = copy
        self._redirected = set()
        # A seller keeps packages and their caches outside the folder.
        package_prefixes = {f"{sys.prefix}/", os.path.expanduser("~/.")} - {self._folder}
        inside = (prefix for prefix in package_prefixes if prefix.startswith(self._folder))
        self._exempt = (os.path.dirname(copy), "/dev/", *inside)

    def end(self) -> None:
        self._folder = ""

    def _redirect_path(self, original: Any, writes: bool = False) -> Any:
        if not (self._folder and isinstance(original, str | bytes | os.PathLike)):
            return original
        path = os.path.normpath(os.fsdecode(original))
        if path.startswith(self._exempt) or not f"{path}/".startswith(self._folder):
            return original
        name = path[len(self._folder) :]
        if writes:
            self._redirected.add(name)
        copy_path = os.path.join(self._copy, name)
        if not (self._is_redirected(name) or _is_folder(copy_path)):
            return original
        return os.fsencode(copy_path) if isinstance(original, bytes) else copy_path

    def _is_redirected(self, name: str) -> bool:
        while name and name not in self._redirected:
            name = os.path.dirname(name)
        return bool(name)

    def _patch(self, names: Iterable[str], *, writes: bool, paths: int = 1) -> None:
        for name in vars(os).keys() & names:
            setattr(os, name, self._wrap(getattr(os, name), lambda *_, **__: writes, paths))

    def _wrap(self, function: Any, writes: Callable[..., bool], paths: int = 1) -> Any:
        def redirected(*args: Any, **options: Any) -> Any:
            is_writing = writes(*args, **options)
            located = [self._redirect_path(path, is_writing) for path in args[:paths]]
            return function(*located, *args[paths:], **options)

        # Like a built-in function, it must not become a method when a class holds it.
        wrapped = staticmethod(update_wrapper(redirected, function))
        for supporting in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            if function in supporting:
                supporting.add(wrapped)
        return wrapped


def _has_writing_mode(file: object, mode: str = "r", *_: object, **__: object) -> bool:
    return not set(mode).isdisjoint("wax+")


def _may_write_through(path: Any, flags: int = 0, *_: object, **__: object) -> bool:
    """Whether this `os.open` call allows writes.

    Opening a folder counts, since `shutil.rmtree` deletes through its descriptor.
    """
    return bool(flags & (os.O_WRONLY | os.O_RDWR)) or _is_folder(path)


def _is_folder(path: Any) -> bool:
    try:
        return stat.S_ISDIR(_unpatched_stat(path).st_mode)
    except (OSError, ValueError):
        return False
