"""Gives a command the home directory of its image's user: filled, and writable.

An overlay lays the writable home and cache over the image's folders, so the image never changes.
Where no overlay can be mounted, the home stays apart, and has links to the image's files.
"""

import os
import stat
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path

from econode.exec.formats.container_paths import HOME, find_mount_obstacle, is_within
from econode.exec.formats.manifest import EntryKind
from node.sandbox import folders
from node.sandbox.containers import launcher
from node.sandbox.containers.spec import Mount, Spec
from node.sandbox.containers.trees import Tree, has_mount_point

_LINKS_MAX = 1_000
_OPAQUE = "user.overlay.opaque"


def is_filled(tree: Tree, folder: str) -> bool:
    return has_mount_point(tree, folder, True) and any(True for _ in tree.list_names(folder))


def move_home(spec: Spec, tree: Tree) -> tuple[Spec, str]:
    """The container with its account's home, and a warning or nothing. Blocks; raises OSError."""
    assert spec.account is not None
    home = os.path.normpath(spec.account.home)
    if find_mount_obstacle(home) or is_within(home, spec.path) or home in ("/tmp", "/var/tmp"):
        return spec, ""
    writable = [mount for mount in spec.caches if is_within(mount.target, HOME)]
    if not writable:
        return spec, ""
    if is_filled(tree, home) and not _can_overlay(writable, spec.scratch.parent):
        _link_files(tree, home, writable[0].source)
        return spec, (
            f"this seller cannot mount an overlay, so HOME is {HOME}, with links to the read-only"
            f" files of {home}"
        )

    def move(mounts: Sequence[Mount]) -> list[Mount]:
        return [
            x._replace(target=home + x.target[len(HOME) :]) if is_within(x.target, HOME) else x
            for x in mounts
        ]

    filled = [mount.target for mount in move(writable) if is_filled(tree, mount.target)]
    mounts, caches = move(spec.mounts), move(spec.caches)
    for mount in caches:
        if mount.target in filled and mount.target != home:
            _uncover(mount, tree)
    return replace(spec, home=home, mounts=mounts, caches=caches, filled=filled), ""


def forget_deletions(upper: Path) -> None:
    """Remove the marks by which an overlay hides an image's files. Blocks; raises OSError.

    No container may use `upper` meanwhile. A mark is a device, or an attribute of a folder.
    """
    pending = [str(upper)]
    while pending:
        folder = pending.pop()
        if sys.platform == "linux":
            with suppress(OSError):
                os.removexattr(folder, _OPAQUE, follow_symlinks=False)
        with os.scandir(folder) as listing:
            for entry in listing:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
                elif _is_device(entry):
                    os.unlink(entry.path)


def _uncover(kept: Mount, tree: Tree) -> None:
    """Remove what earlier runs have left where this image has a file of its own."""
    pending = [(kept.source, kept.target)]
    while pending:
        upper, folder = pending.pop()
        for name in set(os.listdir(upper)).intersection(tree.list_names(folder)):
            path, place = upper / name, f"{folder}/{name}"
            if not stat.S_ISDIR(path.lstat().st_mode):
                path.unlink()
                continue
            if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
                path.chmod(0o700)
            if tree.find_kind(place) is EntryKind.FOLDER:
                pending.append((path, place))
            else:
                folders.empty(path)
                path.rmdir()


def _is_device(entry: os.DirEntry[str]) -> bool:
    is_file = entry.is_file(follow_symlinks=False)  # this needs no system call
    return not is_file and stat.S_ISCHR(entry.stat(follow_symlinks=False).st_mode)


def _link_files(tree: Tree, home: str, writable: Path) -> None:
    for name in sorted(tree.list_names(home))[:_LINKS_MAX]:
        if name != ".cache":
            (writable / name).symlink_to(f"{home}/{name}")


def _can_overlay(writable: Sequence[Mount], scratch: Path) -> bool:
    """An overlay's work folder, which is in `scratch`, must share a disk with its upper layer."""
    scratch.mkdir(parents=True, exist_ok=True)
    devices = {path.stat().st_dev for path in (scratch, *(mount.source for mount in writable))}
    return len(devices) == 1 and try_overlay(scratch)


@cache
def try_overlay(scratch: Path) -> bool:
    """Whether a writable overlay can have its folders below `scratch`. Blocks; raises OSError."""
    scratch.mkdir(parents=True, exist_ok=True)
    top = Path(tempfile.mkdtemp(dir=scratch))
    try:
        paths = [top / name for name in ("lower", "upper", "work", "merged")]
        for path in paths:
            path.mkdir()
        trial = [sys.executable, "-IS", launcher.__file__, launcher.TRY_FILLING, *map(str, paths)]
        return subprocess.run(trial, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0
    finally:
        folders.remove(top)
