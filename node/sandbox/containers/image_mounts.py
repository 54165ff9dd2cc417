"""Chooses the mounts that show a buyer's image, or the base of its system, in a container.

Such a tree is hostile and read-only, so it can get no mount points. A folder is therefore mounted
whole only if it has all that are needed. Otherwise its entries are mounted one by one, on the root
in memory. Whatever stands at a mount point or on the way to one is left out, unless it is a real
folder. So bubblewrap never meets a link of the tree while the host's files are in its reach.
"""

import os
from collections.abc import Iterator, Mapping

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import is_within
from econode.exec.formats.manifest import EntryKind
from node.sandbox.containers.trees import Tree, has_mount_point

PIECES_MAX = 1_000
_OWN_FOLDERS = ("/dev", "/proc", "/run", "/sys", "/tmp")


def list_options(
    tree: Tree, staged: str, mount_points: Mapping[str, bool], top: str = ""
) -> list[str]:
    """Options for bubblewrap, which finds the tree at `staged`. Raises RunFailed and OSError.

    `mount_points` says for each later mount's target whether it is a folder. The tree appears at
    the root, or at its folder `top`.
    """
    points = {**mount_points, **dict.fromkeys(_OWN_FOLDERS, True)}
    outermost = {
        path.removeprefix(top): is_folder
        for path, is_folder in points.items()
        if path.startswith(f"{top}/") and not is_within(os.path.dirname(path), *points)
    }
    if top in points:
        return []
    if top and _has_all(tree, outermost):
        return ["--ro-bind", staged, top]
    options = []
    for count, path in enumerate(_list_pieces(tree, "", outermost)):
        if count == PIECES_MAX:
            subject = "your system" if top else "the image"
            detail = f"{subject} has more than {PIECES_MAX:,} entries beside {(top + path)[:200]!r}"
            raise RunFailed("crashed", f"{detail}, where a mount must go; move them into a folder")
        if (kind := tree.find_kind(path)) is EntryKind.LINK:
            options += ["--symlink", tree.read_link(path), top + path]
        elif kind is not None:
            options += ["--ro-bind", staged + path, top + path]
    return options


def _list_pieces(tree: Tree, folder: str, points: Mapping[str, bool]) -> Iterator[str]:
    for name in tree.list_names(folder):
        path = f"{folder}/{name}"
        if path in points:
            continue
        below = {point: points[point] for point in points if is_within(point, path)}
        if _has_all(tree, below):
            yield path
        elif has_mount_point(tree, path, True):
            yield from _list_pieces(tree, path, below)


def _has_all(tree: Tree, points: Mapping[str, bool]) -> bool:
    return all(has_mount_point(tree, point, is_folder) for point, is_folder in points.items())
