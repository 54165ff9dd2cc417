"""Writes the output files that a user names with options such as --out.

A new or regular file is written atomically, and keeps its mode, its owner and the links to it. A
pipe, a device or a file that another program holds open is written in place, as `cp` would, and is
never replaced.
"""

import contextlib
import os
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from econode.machine.syncing import open_atomic
from node.machine.files import PUBLIC_MODE
from node.problem import Problem

_OPEN_ELSEWHERE_FOLDERS = ("/dev/", "/proc/")
"""Paths below these folders refer to files that are open elsewhere, such as /dev/stdout."""


def write_output(path: Path, data: bytes) -> None:
    """Write `data` to the file, pipe or device at `path`. Raises Problem."""
    with open_output(path) as file:
        file.write(data)


@contextlib.contextmanager
def open_output(path: Path) -> Iterator[BinaryIO]:
    """Open the file, pipe or device at `path` for writing. Raises Problem if that fails."""
    try:
        if is_replaced(path):
            target = path.resolve()
            former = target.stat() if target.exists() else None
            mode = PUBLIC_MODE if former is None else stat.S_IMODE(former.st_mode)
            with open_atomic(target, mode=mode) as file:
                if former is not None:
                    _copy_owner_and_mode(file.fileno(), former)
                yield file
        else:
            flags = os.O_WRONLY | (os.O_APPEND if _is_open_elsewhere(path) else os.O_TRUNC)
            with open(os.open(path, flags), "wb") as file:
                yield file
    except BrokenPipeError:
        raise
    except OSError as error:
        if error.filename is None and error.strerror is None:
            raise
        raise Problem(
            "unwritable",
            f"cannot write the output file: {error.strerror}",
            where=str(path),
            remedy="name another file",
        ) from None


class OutputFolder:
    """A folder that the user named for many output files.

    No file is written outside it, even through a link. An existing file is overwritten only if it
    is a regular file and `replaces` is set.
    """

    def __init__(self, path: Path, *, replaces: bool) -> None:
        self._path = path
        self._may_overwrite = replaces

    def check(self, name: Path) -> None:
        """Raise Problem if no file of this name may be written now."""
        target = self._path / name
        if ".." in name.parts or not target.parent.resolve().is_relative_to(self._path.resolve()):
            raise _make_unwritable_problem(target, "the file would be written outside the folder")
        ancestor = next(parent for parent in target.parents if os.path.lexists(parent))
        if not ancestor.is_dir() or not os.access(ancestor, os.W_OK | os.X_OK):
            raise _make_unwritable_problem(ancestor, "this is not a writable folder")
        if not os.path.lexists(target):
            return
        status = target.lstat()
        if not stat.S_ISREG(status.st_mode) or status.st_nlink > 1:
            raise _make_unwritable_problem(target, "the path is a link, a device or a folder")
        if not self._may_overwrite:
            remedy = "name another folder, or add --force; finished tasks are paid again if rerun"
            raise _make_unwritable_problem(target, "the file already exists", remedy)

    def write(self, name: Path, data: bytes | Path) -> Path:
        """Write these bytes, or a copy of this file, as `name`.

        Returns the path. Raises Problem.
        """
        target = self.prepare(name)
        with open_output(target) as file:
            if isinstance(data, Path):
                with data.open("rb") as source:
                    shutil.copyfileobj(source, file)
            else:
                file.write(data)
        return target

    def prepare(self, name: Path) -> Path:
        """Check a file's name, create its folder, and return its path. Raises Problem."""
        self.check(name)
        target = self._path / name
        try:
            target.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise _make_unwritable_problem(
                target.parent, f"cannot make the folder: {error.strerror}"
            ) from None
        return target


def _make_unwritable_problem(
    target: Path, detail: str, remedy: str = "name another folder"
) -> Problem:
    return Problem("unwritable", detail, where=str(target), remedy=remedy)


def is_replaced(path: Path) -> bool:
    """Whether `path` can be replaced atomically by a new file, rather than written in place.

    A writable file may be in a folder in which no new file can be created.
    """
    try:
        status = path.stat()
    except FileNotFoundError:
        return True
    return (
        stat.S_ISREG(status.st_mode)
        and status.st_nlink == 1
        and not _is_open_elsewhere(path)
        and os.access(path.resolve().parent, os.W_OK)
    )


def _is_open_elsewhere(path: Path) -> bool:
    return str(path.absolute()).startswith(_OPEN_ELSEWHERE_FOLDERS)


def _copy_owner_and_mode(descriptor: int, former: os.stat_result) -> None:
    """Give the open file the mode and the owner of `former`, as far as this user may."""
    with contextlib.suppress(PermissionError):
        os.fchown(descriptor, former.st_uid, former.st_gid)
    os.fchmod(descriptor, stat.S_IMODE(former.st_mode))
