"""Keeps a container from the sockets and named pipes in folders that the owner lets it read.

A read-only mount does not: it still allows connecting to a socket, and writing to a pipe. An
overlay has inodes of its own, behind which nothing listens. Where no overlay can be mounted, the
folder must hold neither kind of file.
"""

import os
import re
import stat
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.project.secret_folders import walk_breadth_first
from node.sandbox.containers import launcher
from node.sandbox.containers.spec import Mount

_SCAN_PAUSE_S = 1.0
_SCAN_SHARE = 0.05
"""The share of the time that repeated scans may take."""
_STAMPED_FOLDERS, _STAMPED_ENTRIES = 2_000, 100_000


def can_overlay(folder: Path, empty: Path) -> bool:
    """Whether an overlay at the folder `empty` would show all of `folder`. Blocks."""
    if _has_mounts_inside(folder):
        return False
    trial = [
        sys.executable,
        "-IS",
        launcher.__file__,
        launcher.TRY_OVERLAY,
        str(folder),
        str(empty),
    ]
    return subprocess.run(trial, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0


def _has_mounts_inside(folder: Path) -> bool:
    escaped = re.sub(rb"[ \t\n\\]", lambda match: b"\\%03o" % ord(match[0]), bytes(folder))
    lines = Path("/proc/self/mounts").read_bytes().split(b"\n")
    return any(line.partition(b" ")[2].startswith(escaped + b"/") for line in lines)


def stamp(mounts: Iterable[Mount]) -> dict[str, int]:
    """The change times of these folders and of their subfolders, the upper ones first. Blocks.

    An overlay remembers each name that it has looked up, so it misses a later file of that name.
    """
    folders = []
    for mount in mounts:
        entries = islice(walk_breadth_first(mount.source), _STAMPED_ENTRIES)
        subfolders = (entry.path for entry in entries if entry.is_dir(follow_symlinks=False))
        folders += [str(mount.source), *islice(subfolders, _STAMPED_FOLDERS)]
    return {folder: _read_change_time(folder) for folder in folders}


def has_changed(stamps: Mapping[str, int]) -> bool:
    """Whether a file was added, replaced or deleted since `stamp`. Blocks."""
    return any(_read_change_time(folder) != time_ns for folder, time_ns in stamps.items())


def _read_change_time(folder: str) -> int:
    with suppress(OSError):
        return os.stat(folder).st_ctime_ns
    return 0


def check(mount: Mount) -> None:
    """Raise RunFailed if a folder may hold a socket or a pipe. Call it in a thread of trio."""
    pending = [str(mount.source)]
    while pending:
        trio.from_thread.check_cancelled()
        folder = pending.pop()
        try:
            with os.scandir(folder) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False):
                        pending.append(entry.path)
                    elif _is_socket_or_pipe(entry):
                        raise _make_failure(mount, entry.path, "is a socket or a named pipe")
        except FileNotFoundError, NotADirectoryError:
            continue  # it was removed meanwhile
        except PermissionError:
            if os.access(folder, os.X_OK):  # a known name in it can still be opened
                raise _make_failure(mount, folder, "cannot be searched for sockets") from None


def _is_socket_or_pipe(entry: os.DirEntry[str]) -> bool:
    if entry.is_file(follow_symlinks=False) or entry.is_symlink():  # these need no system call
        return False
    with suppress(FileNotFoundError):
        return stat.S_IFMT(os.lstat(entry).st_mode) in (stat.S_IFSOCK, stat.S_IFIFO)
    return False


def _make_failure(mount: Mount, path: str, flaw: str) -> RunFailed:
    shown = mount.target + path.removeprefix(str(mount.source))
    remedy = "the seller's owner can move it, or grant another folder"
    return RunFailed("crashed", f"{shown!r} {flaw}; {remedy}")


async def watch(mounts: Sequence[Mount]) -> None:
    """Repeat `check` until it raises RunFailed."""
    cost_s = 0.0
    while True:
        await trio.sleep(max(_SCAN_PAUSE_S, cost_s / _SCAN_SHARE))
        began_s = trio.current_time()
        for mount in mounts:
            await trio.to_thread.run_sync(check, mount)
        cost_s = trio.current_time() - began_s
