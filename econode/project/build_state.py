"""Recognises a run's files that work only at its seller: environments, and the state of builds.

Paths are relative to the project.
"""

import mmap
import os
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from functools import cache
from itertools import islice

from econode.exec.formats.manifest import list_parents
from econode.project.filtering import ENVIRONMENT_NAMES, PYTHON_MARKS
from econode.text.patterns import compile_later

_VENV_PARTS = (*PYTHON_MARKS, b"bin", b"lib", b"lib64", b"include")
_TREE_MARKS = (b"CMakeCache.txt", b"meson-private", b"config.status")
"""The names by which CMake, Meson and Autoconf mark the top of a build tree."""
_STATE = compile_later(
    rb"(^|/)(CMakeFiles|meson-private|meson-info|autom4te\.cache|\.deps)(/|$)"
    rb"|(^|/)(CMakeCache\.txt|compile_commands\.json|(GNUm|M|m)akefile|Makevars|libtool|stamp-h\d*"
    rb"|config\.(status|cache|h)|\.ninja_(deps|log)|\.sconsign\.dblite|\.qmake\.stash)$"
    rb"|\.(cmake|ninja|make|mk|d|la|pc)$"
)
_CONTAINER_PATH = compile_later(rb"/run/(tools|environment|container|carried|dependencies)/")
_SYSTEM_PATHS = {
    b"CMakeCache.txt": compile_later(
        rb"(?m)(?::FILEPATH|^CMAKE_(?:ROOT|COMMAND):INTERNAL)=(/usr/[^\s;\0]{1,1000})$"
    ),
    b".d": compile_later(rb"\s(/usr/[^\s:\0]{1,1000})"),
}
"""By the end of a file's name, the system's paths that its tool needs. Other state also lists
places that were merely searched."""


def find_environments(
    changed: Collection[bytes], sent: Container[bytes], withheld: Container[bytes]
) -> dict[bytes, bytes]:
    """The outermost environment of each `changed` path that is in one which was not `sent`.

    A `node_modules` counts only if this machine has `withheld` its own. A first one is a result:
    it names no interpreter, and has nothing here to be mixed with.
    """
    marked = set()
    for path in changed:
        folder, _, name = path.rpartition(b"/")
        if name in PYTHON_MARKS and path not in sent:
            is_users = not folder or folder in sent  # as after `python -m venv .`
            marked |= {os.path.join(folder, x) for x in _VENV_PARTS} if is_users else {folder}

    @cache
    def is_root(path: bytes) -> bool:
        if path in sent:
            return False
        name = os.path.basename(path)
        is_named = name in ENVIRONMENT_NAMES and (name != b"node_modules" or path in withheld)
        return is_named or path in marked

    roots = {x: next(filter(is_root, (*reversed(list_parents(x)), x)), b"") for x in changed}
    return {path: root for path, root in roots.items() if root}


def is_build_state(path: bytes) -> bool:
    """Whether a name is that of a build's configuration, or of a compiler's list of headers."""
    return bool(_STATE.search(path))


def list_bound_state(sources: Mapping[bytes, bytes], exists: Callable[[bytes], bool]) -> set[bytes]:
    """The changed state of builds that names the seller's paths, with the rest of its tree's state.

    `sources` has the location of each change's new file, or nothing. `exists` says whether any
    version of the project has a path. Raises OSError.
    """

    @cache
    def is_tree(folder: bytes) -> bool:
        return any(exists(os.path.join(folder, mark)) for mark in _TREE_MARKS)

    def list_trees(path: bytes) -> Iterable[bytes]:
        """The build trees around a path, the nearest first."""
        return filter(is_tree, (*list_parents(path), b""))

    state = list(filter(is_build_state, sources))
    bound = {path for path in state if sources[path] and _names_foreign_path(path, sources[path])}
    # Half of a configuration, laid over the one that was made here, would break that as well.
    trees = {tree for path in bound for tree in islice(list_trees(path), 1)}
    return bound | {path for path in state if trees and not trees.isdisjoint(list_trees(path))}


def _names_foreign_path(path: bytes, location: bytes) -> bool:
    if not os.path.getsize(location):
        return False
    with open(location, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as text:
        if _CONTAINER_PATH.search(text):
            return True
        patterns = [pattern for end, pattern in _SYSTEM_PATHS.items() if path.endswith(end)]
        needed = {os.path.normpath(x) for pattern in patterns for x in pattern.findall(text)}
    return any(x.startswith(b"/usr/") and not os.path.exists(x) for x in needed)
