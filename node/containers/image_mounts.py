"""Chooses the mounts that show a buyer's image as a container's root.

The image is hostile and read-only, so it can get no mount points. A folder is therefore mounted
whole only if it has all that are needed. Otherwise its entries are mounted one by one, on the root
in memory. Whatever stands at a mount point or on the way to one is left out, unless it is a real
folder. So bubblewrap never meets a link of the image while the host's files are in its reach.
"""

import os
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

from econode.formats.commands.container_paths import is_within
from econode.selling.calling import RunFailed

PIECES_MAX = 1_000
_OWN_FOLDERS = ("/dev", "/proc", "/run", "/sys", "/tmp")


def list_options(image: Path, staged: str, mount_points: Mapping[str, bool]) -> list[str]:
    """Options for bubblewrap, which finds the image at `staged`. Raises RunFailed and OSError.

    `mount_points` says for each later mount's target whether it is a folder.
    """
    points = {**mount_points, **dict.fromkeys(_OWN_FOLDERS, True)}
    outermost = {
        path: is_folder
        for path, is_folder in points.items()
        if not is_within(os.path.dirname(path), *points)
    }
    options = []
    for count, path in enumerate(_list_pieces(str(image), "", outermost)):
        if count == PIECES_MAX:
            detail = f"the image has more than {PIECES_MAX:,} entries beside {path[:200]!r}"
            raise RunFailed("crashed", f"{detail}, where a mount must go; move them into a folder")
        mode = os.lstat(f"{image}{path}").st_mode
        if stat.S_ISLNK(mode):
            options += ["--symlink", os.readlink(f"{image}{path}"), path]
        elif stat.S_ISDIR(mode) or stat.S_ISREG(mode):
            options += ["--ro-bind", staged + path, path]
    return options


def _list_pieces(image: str, folder: str, points: Mapping[str, bool]) -> Iterator[str]:
    for name in os.listdir(image + folder):
        path = f"{folder}/{name}"
        if path in points:
            continue
        below = {point: points[point] for point in points if is_within(point, path)}
        if all(_is_ready(image, point, is_folder) for point, is_folder in below.items()):
            yield path
        elif _is_ready(image, path, True):
            yield from _list_pieces(image, path, below)


def _is_ready(image: str, path: str, is_folder: bool) -> bool:
    """Whether the image has a folder or a regular file at a path, behind no link."""
    names = path.split("/")[1:]
    for depth in range(1, len(names) + 1):
        try:
            mode = os.lstat("/".join((image, *names[:depth]))).st_mode
        except FileNotFoundError:
            return False
        if not (stat.S_ISDIR if is_folder or depth < len(names) else stat.S_ISREG)(mode):
            return False
    return True
