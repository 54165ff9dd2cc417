"""Lays a seller's held results over the project for its next run. Its own files cannot harm it."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from econode.exec.folders.local_tree import LocalTree, fingerprint, is_folder
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldChange, HeldResults, group_by_unit
from econode.exec.folders.sending.scanning import Scan
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.policy import HoldReason


@dataclass
class Continuation:
    """The held results that a run starts from, and the `locations` of their files.

    The `missing` ones are other sellers', and for the owner also those of tokens. The `lapsed` ones
    have just stopped counting. The `inherited` paths of the overlay are not held: they are results
    of the jobs before a follower, in places that would stay at home.
    """

    overlay: dict[bytes, ManifestEntry] = field(default_factory=dict)
    locations: dict[bytes, bytes] = field(default_factory=dict)
    sets: dict[bytes, list[bytes]] = field(default_factory=dict)
    missing: list[HeldChange] = field(default_factory=list)
    lapsed: list[HeldChange] = field(default_factory=list)
    inherited: set[bytes] = field(default_factory=set)

    def list_held_paths(self) -> set[bytes]:
        """The paths of the overlay that only their own seller may get."""
        return self.overlay.keys() - self.inherited

    def lay_over(self, sent: Mapping[bytes, ManifestEntry]) -> Mapping[bytes, ManifestEntry]:
        if not self.overlay:
            return sent
        merged = {**sent, **self.overlay}
        entries = {
            path: entry for path, entry in merged.items() if entry.kind is not EntryKind.DELETED
        }
        for folder in {path.rpartition(b"/")[0] for path in entries} - {b""}:
            for path in (folder, *list_parents(folder)):
                entries[path] = ManifestEntry(path, EntryKind.FOLDER)
        return entries


def find_continuation(project: Project, scan: Scan, seller: str | None) -> Continuation:
    """Sort the held results for a run at `seller`, or for one on several machines if that is None.

    The caller has held the folder's lock since before the scan. Raises OSError or Problem.
    """
    results = HeldResults(project)
    tree = LocalTree(project, scan.links)
    continuation = Continuation()
    deleted = []
    for unit in group_by_unit(results.list_all()):
        present = list(filter(results.exists, unit))
        if not present:
            deleted += unit
            continue
        counting = [held for held in present if held.counts]
        if not counting:
            continue
        if not all(map(results.is_own, counting)):
            if not project.history.token and _is_current(unit, results, tree):
                continuation.missing += counting
        elif not _is_current(unit, results, tree):
            continuation.lapsed += counting
        elif counting[0].seller != seller or not all(_fits(held, scan) for held in counting):
            continuation.missing += counting
        else:
            for held in counting:
                continuation.overlay[held.entry.path] = held.entry
                continuation.locations[held.entry.path] = results.locate(held)
                continuation.sets.setdefault(held.set_root, []).append(held.entry.path)
    for held in continuation.lapsed:
        held.counts = False
    results.save(continuation.lapsed)
    results.drop(deleted)
    return continuation


def _fits(held: HeldChange, scan: Scan) -> bool:
    """Whether this run gets the version to which the change was made, and not a withheld one."""
    return fingerprint(scan.entries.get(held.entry.path)) == held.sent


def _is_current(unit: list[HeldChange], results: HeldResults, tree: LocalTree) -> bool:
    """Whether neither the held files nor this machine's versions of them have changed."""
    paths = {held.entry.path for held in unit}
    for held in unit:
        if not results.exists(held) and held.store is None:
            continue  # the user has dropped this file, and the others are of use without it
        if not results.is_intact(held) or not is_folder(tree.locate(held.anchor)):
            return False
        if tree.read_fingerprint(held.entry.path) != held.local:
            return False
        if held.reason is not HoldReason.WITHHELD and tree.is_obstructed(held.entry, paths):
            return False
    stores = {
        held.store: held.store_rest
        for held in unit
        if held.store and held.reason is not HoldReason.WITHHELD
    }
    return all(tree.digest_rest(store, paths) == rest for store, rest in stores.items())
