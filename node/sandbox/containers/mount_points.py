"""Makes and removes mount points in untrusted folders.

bubblewrap follows links while the host's files are still in its reach, so it must meet none.
"""

import os
import stat
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path, PurePosixPath

from econode.agents.calling import RunFailed
from econode.machine.folder_layout import open_below
from node.sandbox.containers.spec import Mount, get_container_uid_gid


def chown_to_container(path: Path) -> None:
    """Make the container's user the owner of `path`."""
    if owner := get_container_uid_gid():
        os.chown(path, *owner, follow_symlinks=False)


def prepare_mount_point(
    target: str, is_of_folder: bool, outer: Mount, cleanup: ExitStack | None
) -> None:
    """Check the place of a mount at `target` inside `outer`. Raises RunFailed and OSError.

    Missing parts are created, and removed by `cleanup`. Without it, `outer` is never changed.
    """
    names = PurePosixPath(target).relative_to(outer.target).parts
    for depth in range(1, len(names) + 1):
        path = outer.source.joinpath(*names[:depth])
        is_folder = depth < len(names) or is_of_folder
        if cleanup is not None and not os.path.lexists(path):
            if is_folder:
                path.mkdir()
            else:
                path.touch(exist_ok=False)
            cleanup.callback(_remove_if_empty, outer.source, names[:depth])
            chown_to_container(path)
        expected = "a folder" if is_folder else "a file"
        actual = _describe_file_type(path)
        if actual != expected:
            location = "/".join((outer.target, *names[:depth]))
            detail = f"cannot mount {target!r}: expected {expected} at {location!r}, got {actual}"
            raise RunFailed("crashed", f"{detail}; move one of the two")


def _describe_file_type(path: Path) -> str:
    if not os.path.lexists(path):
        return "nothing"
    kinds = {stat.S_IFDIR: "a folder", stat.S_IFREG: "a file", stat.S_IFLNK: "a link"}
    return kinds.get(stat.S_IFMT(path.lstat().st_mode), "a special file")


def _remove_if_empty(top: Path, names: Sequence[str]) -> None:
    """Remove a mount point or one of its parents, unless the program has filled or moved it."""
    with suppress(OSError), open_below(top, names[:-1]) as folder:
        status = os.lstat(names[-1], dir_fd=folder)
        if stat.S_ISDIR(status.st_mode):
            os.rmdir(names[-1], dir_fd=folder)
        elif status.st_size == 0:
            os.unlink(names[-1], dir_fd=folder)
