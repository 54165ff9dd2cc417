"""Tells which edits can be written into a folder in which a buyer's processes are running.

It only looks, and follows no link. The container does the writing, so a process that changes the
folder meanwhile can mislead only its own container.
"""

import os
import stat
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents


@dataclass
class Writing:
    """How to write edits. The `blocked` ones are left out, such as those in a read-only folder."""

    edits: list[ManifestEntry] = field(default_factory=list)
    blocked: list[bytes] = field(default_factory=list)
    removed: set[bytes] = field(default_factory=set)
    """The paths that must go first. None lies behind a link."""
    folder_modes: dict[bytes, int] = field(default_factory=dict)
    """Those of the existing folders on the way, which a copy would otherwise reset."""


def _open(folder: Path, path: bytes, opened: ExitStack) -> int:
    """Raises OSError if the way leads through anything but folders that can be entered."""
    descriptor = None
    for name in (os.fsencode(folder), *filter(None, path.split(b"/"))):
        descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=descriptor)
        opened.callback(os.close, descriptor)
    assert descriptor is not None
    return descriptor


def _read_status(folder: Path, path: bytes) -> os.stat_result | None:
    with suppress(OSError), ExitStack() as opened:
        return os.fstat(_open(folder, path, opened))
    return None


def _can_empty(folder: Path, path: bytes) -> bool:
    def refuse(error: OSError) -> None:
        raise error

    with suppress(OSError, RecursionError), ExitStack() as opened:
        walk = os.fwalk(onerror=refuse, dir_fd=_open(folder, path, opened))
        modes = (os.fstat(each).st_mode for _, folders, files, each in walk if folders or files)
        return all(mode & stat.S_IRWXU == stat.S_IRWXU for mode in modes)
    return False


def plan_writing(
    folder: Path, edits: Iterable[ManifestEntry], mounted: Collection[bytes]
) -> Writing:
    """Blocks. The `mounted` paths and their folders cannot be removed."""
    read = cache(partial(_read_status, folder))
    fixed = {*mounted, *(parent for path in mounted for parent in list_parents(path))}
    writing = Writing()
    for edit in edits:
        modes = {}
        for place in (b"", *reversed(list_parents(edit.path))):
            if (status := read(place)) is None or not stat.S_ISDIR(status.st_mode):
                break
            modes[place] = status.st_mode & 0o777
        else:
            status = read(place := edit.path)
        # `place` is now the first path that must change, and the last of `modes` is its folder's.
        is_reached = place == edit.path
        is_folder = status is not None and stat.S_ISDIR(status.st_mode)
        if edit.kind is EntryKind.DELETED:
            is_done = not (is_reached and status)
        else:
            is_done = edit.kind is EntryKind.FOLDER and is_folder
        is_open = bool(modes) and all(mode & stat.S_IXUSR for mode in modes.values())
        may_change = is_open and modes[max(modes)] & stat.S_IWUSR and place not in fixed
        # A folder goes whole or not at all, since the buyer keeps its results only if it has gone.
        if may_change and is_folder and not is_done:
            may_change = _can_empty(folder, place)
        if not (may_change or (is_open and is_done)):
            writing.blocked.append(edit.path)
            continue
        writing.edits.append(edit)
        writing.folder_modes |= modes
        if is_done and status and is_folder:
            writing.folder_modes[place] = status.st_mode & 0o777
        if not is_done and (status or (is_reached and edit.kind is not EntryKind.FOLDER)):
            writing.removed.add(place)
    return writing


def keep_modes(copy: Path, writing: Writing, entries: Mapping[bytes, ManifestEntry]) -> None:
    """Give the folders of a `copy` with these `entries` the present modes. Raises OSError."""
    for path, mode in writing.folder_modes.items():
        if not path or (path in entries and entries[path].kind is EntryKind.FOLDER):
            (copy / os.fsdecode(path)).chmod(mode | stat.S_IRUSR | stat.S_IXUSR)


def list_unwritten(folder: Path, copy: Path, edits: Iterable[ManifestEntry]) -> list[bytes]:
    """The edits for which `folder` differs from the `copy` that was written over it. Blocks."""

    def describe(top: Path, entry: ManifestEntry) -> tuple[int, ...]:
        if (status := _read_status(top, entry.path)) is None:
            return ()
        facts = stat.S_IFMT(status.st_mode), status.st_size, status.st_mtime_ns
        return facts[: {EntryKind.FILE: 3, EntryKind.LINK: 2}.get(entry.kind, 1)]

    return [edit.path for edit in edits if describe(folder, edit) != describe(copy, edit)]
