"""Finds what keeps a whole part of the system at home: a closed folder, or an ignore file above."""

import os
import stat
from contextlib import suppress

from econode.exec.formats.manifest import list_parents
from econode.project.ignoring import IGNORE_FILE

_CLOSED_BY_TOOLS = (b".local", b".local/share", b".config", b".cache")
"""Whichever program first needs such a folder of the home directory makes it with mode 700."""


def is_public(status: os.stat_result) -> bool:
    needed = stat.S_IROTH | (stat.S_IXOTH if stat.S_ISDIR(status.st_mode) else 0)
    return status.st_mode & needed == needed


def find_closed_folder(top: bytes) -> bytes:
    """The folder, `top` or one above it, that keeps other users out of `top`; empty if none does.

    Folders that come closed do not count, since their mode says nothing about one installation:
    the home directory, one with its name such as /scratch/ann, and one that `mktemp` has made.
    """
    home = os.path.realpath(os.path.expanduser(b"~"))
    usual = {home, *list_parents(home)}
    usual.update(os.path.realpath(os.path.join(home, name)) for name in _CLOSED_BY_TOOLS)
    with suppress(FileNotFoundError):  # it has nothing to send
        if not is_public(os.stat(top)):
            return top
        for folder in filter(None, list_parents(top)):
            if os.stat(folder).st_mode & stat.S_IXOTH or folder in usual:
                continue
            parent, name = os.path.split(folder)
            if name != os.path.basename(home) and not os.stat(parent).st_mode & stat.S_ISVTX:
                return folder
    return b""


def list_ignore_files_above(top: bytes) -> list[bytes]:
    """Where they would be. A listing is outdated when one appears."""
    return [os.path.join(x, IGNORE_FILE.encode()) for x in list_parents(top) if x]
