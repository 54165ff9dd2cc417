"""The part of this machine that one command takes along. Paths are absolute."""

import os
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from econode.problem import Problem

WHOLE_IMAGE = b"\0whole"


class ExtraKind(StrEnum):
    """The values are stored."""

    ROOT = "root"
    HIDDEN = "hidden"
    LINK = "link"
    INCLUDE = "include"
    OUTPUTS = "outputs"
    PACKAGE = "package"
    MATCH = "match"
    DEPENDENCIES = "dependencies"
    IMAGE = "image"


class Extra(NamedTuple):
    """Something beyond the plain files of the current folder, which needs the user's consent.

    The `path` of a link is its real target, so that a link that is redirected needs a new consent.
    That of an installed package is its name. That of a file's weak matches of secrets is the file's
    path, a zero byte and a digest of the matches, so that a new match needs a new consent.
    That of dependencies is their folder in the project, or the lock file that names them.
    That of an image is its name, or its real path. WHOLE_IMAGE follows if it goes as a file.
    """

    kind: ExtraKind
    path: bytes


@dataclass(frozen=True)
class Scope:
    """A command's `working_folder`, within the project's `root`, and the `extras` allowed."""

    root: bytes
    working_folder: bytes
    extras: frozenset[Extra] = frozenset()

    def list_paths(self, kind: ExtraKind) -> list[bytes]:
        return sorted(extra.path for extra in self.extras if extra.kind is kind)

    def list_outside_includes(self) -> list[bytes]:
        """The outermost included paths that are not part of the project."""
        outermost: list[bytes] = []
        for path in self.list_paths(ExtraKind.INCLUDE):
            if not is_within(path, self.root, *outermost):
                outermost.append(path)
        return outermost

    def allows_dependencies(self, path: bytes) -> bool:
        """Whether the user has agreed to a folder of packages or a lock file, or has named it."""
        return any(
            Extra(x, path) in self.extras for x in (ExtraKind.DEPENDENCIES, ExtraKind.INCLUDE)
        )

    def to_relative(self, path: bytes) -> bytes:
        """A path within the root as a manifest names it; empty for the root itself."""
        return path[len(self.root) + 1 :]


def is_within(path: bytes, *folders: bytes) -> bool:
    """Whether a normalised path is one of `folders`, or below one. All is below the empty path."""
    return any(path == folder or path.startswith(os.path.join(folder, b"")) for folder in folders)


def holds_home(folder: bytes) -> bool:
    """Whether a real path is a node's data directory, or contains the user's home directory."""
    user_home = os.path.realpath(os.path.expanduser(b"~"))
    return is_within(user_home, folder) or os.path.exists(folder + b"/node.key")


def check_root(root: bytes) -> None:
    """Raise Problem if a folder is too private to be a project."""
    if holds_home(root):
        detail = "this folder would be sent whole, and it is or holds a home directory"
        raise Problem(
            "home-folder", detail, where=os.fsdecode(root), remedy="go to a project's folder"
        )
