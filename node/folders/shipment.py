"""Everything that one job takes to its sellers."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cached_property

from node.folders.baseline import Baseline, make_terms
from node.folders.continuing import Continuation, find_continuation
from node.folders.project import LocalChunks, Project
from node.folders.scanning import Scan, scan_project
from node.folders.scope import Scope
from protocols.programs.manifest import Entry, Kind, make_key

_GIT_HEAD = b"ref: refs/heads/main\n"
_EMPTY_REPOSITORY = {
    b".git/HEAD": Entry(b".git/HEAD", Kind.FILE, make_key(_GIT_HEAD), 0o644),
    **{path: Entry(path, Kind.FOLDER) for path in (b".git", b".git/objects", b".git/refs")},
}


@dataclass(frozen=True)
class Shipment:
    project: Project
    scope: Scope
    scan: Scan
    continuation: Continuation
    baseline: Baseline

    @cached_property
    def entries(self) -> Mapping[bytes, Entry]:
        """The project as a run finds it."""
        entries = self.continuation.lay_over(self.scan.entries)
        return {**entries, **_EMPTY_REPOSITORY} if self.has_empty_repository else entries

    @property
    def has_empty_repository(self) -> bool:
        """DVC refuses to start outside a git repository, but needs none of its content."""
        return b".dvc/config" in self.scan.entries and b".git" in self.scan.left

    def open_chunks(self, entries: Collection[Entry]) -> LocalChunks:
        locations = self.scan.links | self.continuation.locations
        return LocalChunks(self.project.prefix, entries, locations, [_GIT_HEAD])

    def open_included_chunks(self, _: Collection[Entry]) -> LocalChunks:
        return LocalChunks(b"", self.scan.included.values(), self.scan.links)


def pack(
    project: Project,
    scope: Scope,
    seller: str | None,
    may_replace_data: bool = True,
    on_read: Callable[[int], None] = lambda _: None,
) -> Shipment:
    """Scan a project for a job at `seller`; None stands for several machines.

    Raises Problem or OSError.
    """
    with project.history.lock_folder():  # else the scan could see half of a delivery
        scan = scan_project(project, scope, on_read)
        continuation = find_continuation(project, scan, seller)
    terms = make_terms(scope, scan, may_replace_data)
    baseline = Baseline(terms, scan.entries, continuation.overlay, continuation.sets)
    return Shipment(project, scope, scan, continuation, baseline)
