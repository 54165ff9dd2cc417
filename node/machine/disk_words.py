"""Explains errors of disks and database files, and says what to do about them."""

import contextlib
import errno
import os
import shutil
import sqlite3
from pathlib import Path

from node.problem import Problem

FULL_BYTES = 1 << 20
"""A disk with less free space counts as full: SQLite's auxiliary files no longer fit."""

_USER = f"{os.geteuid()}:{os.getegid()}"
"""As numbers, since a container's user has no name on its host."""
_KIND_BY_ERRNO = {
    errno.ENOSPC: "full",
    errno.EDQUOT: "full",
    errno.EROFS: "read-only",
    errno.EACCES: "forbidden",
    errno.EPERM: "forbidden",
    errno.EIO: "failing",
}
_KIND_BY_SQLITE_CODE = {
    sqlite3.SQLITE_FULL: "full",
    sqlite3.SQLITE_READONLY: "forbidden",
    sqlite3.SQLITE_PERM: "forbidden",
    sqlite3.SQLITE_CANTOPEN: "forbidden",
    sqlite3.SQLITE_IOERR: "failing",
    sqlite3.SQLITE_CORRUPT: "damaged",
    sqlite3.SQLITE_NOTADB: "damaged",
}
_REASON_AND_REMEDY = {
    "full": ("the disk is full", "make room there and repeat it; nothing was lost"),
    "read-only": (
        "the disk is read-only",
        "the system log says why; make it writable again (mount -o remount,rw)",
    ),
    "forbidden": (
        "permission denied",
        f"run it as the owner of the home, or give the files to this user (chown -R {_USER})",
    ),
    "failing": ("the disk fails", "look at the system log, and copy the home to another disk"),
    "damaged": ("the file is damaged", ""),
}
_DAMAGE_REMEDIES = {
    "ledger": "move it away with its -wal and -shm and start: the node fetches it again from its "
    "peers",
    "votes": "do not start this node: restore a backup into a new home",
}
"""The remedy for a damaged database, by its file name without the extension."""


def explain(error: OSError | sqlite3.Error, path: Path) -> tuple[str, str]:
    """Return the reason and the remedy for an error on the file `path` or its disk.

    For an unfamiliar error, the reason is the system's message and the remedy is empty.
    """
    kind = _classify(error, path)
    if kind is None:
        system_message = error.strerror if isinstance(error, OSError) else None
        return system_message or str(error), ""
    reason, remedy = _REASON_AND_REMEDY[kind]
    if kind == "damaged":
        reason = f"{reason} ({error})"
        remedy = _DAMAGE_REMEDIES.get(path.name.split(".")[0], "")
    return reason, remedy


def describe(error: OSError | sqlite3.Error, path: Path) -> str:
    """The reason and the remedy from `explain`, in one line."""
    return ": ".join(filter(None, explain(error, path)))


def _classify(error: OSError | sqlite3.Error, path: Path) -> str | None:
    if isinstance(error, OSError):
        return _KIND_BY_ERRNO.get(error.errno or 0)
    # The low byte is SQLite's primary result code; the rest only refines it.
    kind = _KIND_BY_SQLITE_CODE.get((getattr(error, "sqlite_errorcode", None) or 0) & 0xFF)
    if kind in ("failing", "forbidden"):
        with contextlib.suppress(OSError):
            disk = os.statvfs(path.parent)
            if is_read_only(path):
                return "read-only"
            if disk.f_bavail * disk.f_frsize < FULL_BYTES:
                return "full"
    return kind


def find_remedy(error: BaseException) -> str:
    """The remedy for an error that a disk or a database file caused; empty for any other."""
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, OSError | sqlite3.Error):
        cause = cause.__cause__ or cause.__context__
    return "" if cause is None else explain(cause, Path.cwd())[1]


def check_writable(folder: Path) -> None:
    """Raise Problem if the disk of `folder` is read-only or full."""
    any_file = folder / "any"  # it need not exist: only its disk is examined
    if is_read_only(any_file):
        code = errno.EROFS
    elif shutil.disk_usage(folder).free < FULL_BYTES:
        code = errno.ENOSPC
    else:
        return
    reason, remedy = explain(OSError(code, ""), any_file)
    raise Problem(
        "disk-full" if code == errno.ENOSPC else "unwritable",
        reason,
        where=str(folder),
        remedy=remedy,
    )


def is_read_only(path: Path) -> bool:
    """Whether the file's disk is mounted read-only."""
    return bool(os.statvfs(path.parent).f_flag & os.ST_RDONLY)
