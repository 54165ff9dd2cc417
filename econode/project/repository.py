"""Finds the git repository around a folder, and the paths that it tracks."""

import os
import subprocess
from functools import cache

from econode.exec.formats.manifest import list_parents


def find_repository(folder: bytes) -> bytes:
    """The top of the innermost work tree around a folder; empty if there is none."""
    lineage = (folder, *list_parents(folder))
    return next((path for path in lineage if os.path.exists(path + b"/.git")), b"")


class TrackedPaths:
    """The absolute paths of tracked files, and of the folders above them.

    git runs once for each repository that is asked about. If it cannot, nothing counts as tracked:
    such files then stay at home, and are named.
    """

    def __init__(self) -> None:
        self._find_top = cache(find_repository)
        self._list = cache(_list_tracked)

    def __contains__(self, path: bytes) -> bool:
        top = self._find_top(os.path.dirname(path))
        return bool(top) and path[len(top) + 1 :] in self._list(top)


def _list_tracked(top: bytes) -> set[bytes]:
    # An unpacked archive may bring a git configuration, whose monitor would run any command.
    command = ["git", "-c", "core.fsmonitor=", "ls-files", "-z"]
    try:
        listing = subprocess.run(command, cwd=top, stdin=subprocess.DEVNULL, capture_output=True)
    except OSError:
        return set()
    files = set(listing.stdout.split(b"\0"))
    folders = {path.rpartition(b"/")[0] for path in files}
    return files.union(folders, *map(list_parents, folders))
