"""Computes the files from which a job starts when it follows others.

A job *inherits* the changes of its *predecessors*: the jobs that it follows, those that these
follow, and so on. They are laid over the project as it was sent with the follower.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from econode.exec.formats.manifest import (
    ENTRIES_MAX,
    MANIFEST_BYTES_MAX,
    EntryKind,
    ManifestEntry,
    describe_version,
    list_parents,
)
from econode.project.filtering import is_version_control
from identity.errors import InvalidSchema


class Inheritance(NamedTuple):
    """The last change to each path, and the paths with versions of which none is clearly last."""

    changes: dict[bytes, ManifestEntry]
    conflicts: list[bytes]


def merge(
    jobs: Sequence[Iterable[ManifestEntry]],
    edited: Mapping[bytes, bytes],
    unordered: Collection[tuple[int, int]] = (),
) -> Inheritance:
    """Combine the predecessors' changes. `jobs` has those of all runs of each, the oldest job
    first.

    `edited` has the follower's version of each path that has changed at home since a predecessor
    was sent. That is a conflict, unless it is just what a predecessor has delivered. So are two
    versions of jobs that are `unordered`, since neither has seen the other's.
    """
    changes: dict[bytes, ManifestEntry] = {}
    conflicts = set[bytes]()
    delivered = set[bytes]()
    makers: dict[bytes, int] = {}
    for number, entries in enumerate(jobs):
        own: dict[bytes, ManifestEntry] = {}
        for entry in entries:
            if is_version_control(entry.path):  # such changes never come back either
                continue
            version = describe_version(entry)
            if describe_version(own.setdefault(entry.path, entry)) != version:
                conflicts.add(entry.path)
            if edited.get(entry.path) == version:
                delivered.add(entry.path)
        for path, entry in own.items():
            is_rival = (makers.get(path, number), number) in unordered
            if is_rival and describe_version(changes[path]) != describe_version(entry):
                conflicts.add(path)
            makers[path] = number
        changes |= own
    conflicts |= (changes.keys() & edited.keys()) - delivered
    return Inheritance(changes, sorted(conflicts))


def lay_over(
    base: Mapping[bytes, ManifestEntry], changes: Iterable[ManifestEntry]
) -> dict[bytes, ManifestEntry]:
    """A project's entries after the changes. A folder stays as long as it has content.

    Raises InvalidSchema.
    """
    changed = {entry.path: entry for entry in changes}
    leaves = {
        path for path, entry in changed.items() if entry.kind in (EntryKind.FILE, EntryKind.LINK)
    }
    entries = {
        path: entry
        for path, entry in {**base, **changed}.items()
        if entry.kind is not EntryKind.DELETED and leaves.isdisjoint(list_parents(path))
    }
    folders = {b""}
    path_bytes = 0
    for path in list(entries):
        while (path := path.rpartition(b"/")[0]) not in folders:
            folders.add(path)
            entries[path] = ManifestEntry(path, EntryKind.FOLDER)
            path_bytes += len(path)
        # A small manifest can imply a hundred times as many folders as it lists.
        if path_bytes > MANIFEST_BYTES_MAX or len(folders) > ENTRIES_MAX:
            raise InvalidSchema("the changes imply more folders than a manifest can have")
    return entries
