"""Emulates truncating and moving files inside the sandbox, on older Linux kernels.

The sandbox uses Landlock, the kernel's access control for files. With Landlock 1 or 2 it has to
forbid those calls. This module replaces functions of `os` with ones that use only permitted system
calls. That is for compatibility, and enforces nothing. The module needs only the standard library.
"""

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from node.native.substitutes import substitute
from node.sandbox.confinement import MOVES_SINCE, TRUNCATION_SINCE

_original_rename = os.rename


def install(abi: int) -> None:
    if abi < TRUNCATION_SINCE:
        substitute("truncate", _truncate)
    if abi < MOVES_SINCE:
        substitute("rename", _move)
        substitute("replace", _move)


def _truncate(path: Any, length: int) -> None:
    descriptor = os.dup(path) if isinstance(path, int) else os.open(path, os.O_WRONLY)
    try:
        os.ftruncate(descriptor, length)
    finally:
        os.close(descriptor)


def _move(src: Any, dst: Any, **dir_fds: int | None) -> None:
    try:
        return _original_rename(src, dst, **dir_fds)
    except OSError as error:
        uses_dir_fd = any(descriptor is not None for descriptor in dir_fds.values())
        if error.errno != errno.EXDEV or uses_dir_fd or os.path.islink(src):
            raise
    _original_rename(src, src)  # fails unless the source may be removed
    source = os.fsdecode(src)
    target = os.fsdecode(dst)
    if _is_being_written(source):  # later writes would miss the copy
        reason = (
            "close the file first: before Linux 5.19 a worker moves it between folders by a copy"
        )
        raise OSError(errno.EXDEV, reason, source, None, target)
    return _move_by_copy(source, target)


def _move_by_copy(source: str, target: str) -> None:
    """Move a file or folder by copying and removing it. The target appears whole or not at all."""
    import shutil

    is_folder = os.path.isdir(source)
    remove: Callable[[str], None] = shutil.rmtree if is_folder else os.unlink
    temporary = os.path.join(os.path.dirname(target.rstrip("/")), f".{os.urandom(8).hex()}")
    try:
        (shutil.copytree if is_folder else shutil.copyfile)(source, temporary)
        _original_rename(temporary, target)
    except OSError:
        with suppress(OSError):
            remove(temporary)
        raise
    remove(source)


def _is_being_written(path: str) -> bool:
    """Whether this process has the file, or one below the folder, open for writing."""
    import fcntl

    nested = (os.path.join(top, name) for top, _, names in os.walk(path) for name in names)
    files = {(status.st_dev, status.st_ino) for status in map(os.stat, (path, *nested))}
    for descriptor in range(os.sysconf("SC_OPEN_MAX")):
        with suppress(OSError):
            status = os.fstat(descriptor)
            flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
            is_writable = flags & os.O_ACCMODE != os.O_RDONLY
            if is_writable and (status.st_dev, status.st_ino) in files:
                return True
    return False
