"""The rule that brings a project and its workspace together before a step. It does no I/O.

Each edit made at home goes to the workspace, or else is `stale` and must be named. Where both
sides have changed a path, home wins, and the workspace's version is `displaced`.
"""

from collections.abc import Collection, Mapping, Set
from dataclasses import dataclass

from econode.exec.folders.git import sent_repositories
from econode.exec.folders.local_tree import fingerprint
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents

Entries = Mapping[bytes, ManifestEntry]
Fingerprints = Mapping[bytes, bytes]
_EXECUTE_BIT = 0o100


@dataclass(frozen=True)
class HomeFiles:
    """The `entries` that may be sent. `withheld` has the shared paths that no longer may."""

    entries: Entries
    withheld: Fingerprints
    removed: Set[bytes] = frozenset()
    """The paths that had to stay at the last step, and that the user has deleted since."""


@dataclass(frozen=True)
class Common:
    """The last state on which both sides agreed: what was `sent`, and `delivered` since.

    The workspace began with held results, the `overlay`. The `unexecutable` files were delivered
    without that right. Of the `pending` paths it may have any version.
    """

    sent: Entries
    overlay: Entries
    delivered: Fingerprints
    unexecutable: Fingerprints
    pending: Set[bytes]

    def list_paths(self) -> set[bytes]:
        """The paths that home had in that state."""
        return {path for path in self.sent.keys() | self.delivered.keys() if self.read(path)}

    def read(self, path: bytes) -> bytes:
        return self.delivered[path] if path in self.delivered else fingerprint(self.sent.get(path))


@dataclass(frozen=True)
class Reconciliation:
    edits: list[ManifestEntry]
    stale: list[bytes]
    """The files of which the workspace keeps an older version, since home's may not go."""
    diverged: list[bytes]
    """The `.git` folders in which both sides have moved on. Each side keeps its own."""


def reconcile(home: HomeFiles, changes: Entries, common: Common) -> Reconciliation:
    """`changes` are the workspace's own, against what it was given."""
    edits = {x.path: x for x in home.entries.values() if _is_edit(x, changes, common)}
    gone = common.list_paths() - home.entries.keys() - home.withheld.keys()
    gone |= {path for path in home.removed if fingerprint(changes.get(path))}
    edits |= {path: ManifestEntry(path, EntryKind.DELETED) for path in gone}
    for path in common.pending - home.withheld.keys():
        edits[path] = home.entries.get(path) or ManifestEntry(path, EntryKind.DELETED)
    kept, diverged = sent_repositories.find_kept(edits, changes, common.sent)
    edits = {path: entry for path, entry in edits.items() if path not in kept}
    # A file's folders become common with it, even if the workspace has put a link in their place.
    own = {**common.overlay, **changes}
    written = [path for path, entry in edits.items() if entry.kind is not EntryKind.DELETED]
    for path in {parent for each in written for parent in list_parents(each)}:
        folder = ManifestEntry(path, EntryKind.FOLDER)
        if common.sent.get(path) != folder or own.get(path, folder) != folder:
            edits[path] = folder
    stale = [
        path
        for path, version in home.withheld.items()
        if version != common.read(path) or path in common.pending
        if path not in own or fingerprint(own[path]) not in (b"", version)
    ]
    return Reconciliation(list(edits.values()), sorted(stale), diverged)


def is_changed(entry: ManifestEntry, sent: ManifestEntry | None) -> bool:
    if sent is None or (entry.kind, entry.content) != (sent.kind, sent.content):
        return True
    return bool((entry.mode ^ sent.mode) & _EXECUTE_BIT)


def _is_edit(entry: ManifestEntry, changes: Entries, common: Common) -> bool:
    path = entry.path
    if path not in common.delivered:
        sent = common.sent.get(path)
        return entry != sent and is_changed(entry, sent)
    if (version := fingerprint(entry)) != common.delivered[path]:
        return True
    theirs = changes.get(path) or common.overlay.get(path) or common.sent.get(path)
    if theirs is None or fingerprint(theirs) != version:  # a later version is held
        return False
    mode = 0 if common.unexecutable.get(path) == version else theirs.mode
    return bool((entry.mode ^ mode) & _EXECUTE_BIT)


def list_replaced(paths: Collection[bytes], edits: Entries) -> set[bytes]:
    """The `paths` that the edits write, or remove together with a folder."""
    leaves = {path for path, entry in edits.items() if entry.kind is not EntryKind.FOLDER}
    return {x for x in paths if x in edits or not leaves.isdisjoint(list_parents(x))}


def list_displaced(edits: Entries, changes: Entries, common: Common) -> set[bytes]:
    """The files and links that the edits take from the workspace, and that home has never had."""
    own = (changes[path] for path in list_replaced(changes, edits))
    return {
        x.path
        for x in own
        if x.kind in (EntryKind.FILE, EntryKind.LINK)
        if fingerprint(x) not in (common.read(x.path), fingerprint(edits.get(x.path)))
    }
