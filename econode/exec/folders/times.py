"""Keeps files' times true for `make`: no result is newer than an edit that its run has not seen."""

import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from econode.exec.folders.baseline import Baseline
from econode.exec.folders.local_tree import LocalTree
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.project.filtering import judge_name

_STEP_NS = 1_000
_COARSEST_TICK_NS = 2_000_000_000
"""File systems round times down by at most this much."""


def find_edits(
    tree: LocalTree, baseline: Baseline, is_delivered: Callable[[bytes], bool], seeks_new: bool
) -> dict[bytes, int]:
    """The times of the files that have changed here since they were sent, or that are new."""
    recent_ns = baseline.terms.sent_ns - _COARSEST_TICK_NS
    edits = {}
    changed_folders = [b""]
    with _open_folder(tree.locate(b"")) as root:  # short paths are found sooner
        for path, entry in baseline.sent.items():
            try:
                modified_ns = os.lstat(tree.links.get(path, path), dir_fd=root).st_mtime_ns
            except OSError:
                edits[path] = time.time_ns()  # it is gone, which dates no result
                continue
            if modified_ns == entry.modified_ns:
                continue
            if entry.kind is EntryKind.FILE:
                edits[path] = modified_ns
            elif entry.kind is EntryKind.FOLDER and modified_ns >= recent_ns:
                changed_folders.append(path)
    for folder in changed_folders if seeks_new else ():
        with suppress(OSError):
            for name in os.listdir(tree.locate(folder)):
                path = os.path.join(folder, name)
                is_known = path in baseline.sent or path in baseline.terms.withheld
                if not is_known and judge_name(name) is None:
                    edits[path] = os.lstat(tree.locate(path)).st_mtime_ns
    return {
        path: edited_ns
        for path, edited_ns in edits.items()
        if edited_ns >= recent_ns and not is_delivered(path)
    }


@contextmanager
def _open_folder(location: bytes) -> Iterator[int]:
    descriptor = os.open(location, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def correct_times(
    entries: Collection[ManifestEntry], edits: Collection[int]
) -> list[ManifestEntry]:
    """Move the times that are too late to just before the first edit or now, in the same order."""
    limit_ns = min([time.time_ns(), *edits])
    corrected = {}
    for modified_ns in sorted({entry.modified_ns for entry in entries}, reverse=True):
        limit_ns = max(0, limit_ns - _STEP_NS)
        if modified_ns <= limit_ns:
            break
        corrected[modified_ns] = limit_ns
    return [
        replace(entry, modified_ns=corrected.get(entry.modified_ns, entry.modified_ns))
        for entry in entries
    ]
