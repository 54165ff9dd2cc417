"""Everything that one job takes to its sellers."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property

from econode.folders import empty_repository
from econode.folders.baseline import Baseline, make_terms
from econode.folders.continuing import Continuation, find_continuation
from econode.folders.project import LocalChunks, Project
from econode.folders.scanning import MakeMeter, Scan, scan_project, show_nothing
from econode.folders.scope import Scope
from econode.formats.commands.manifest import Entry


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
        if self.has_empty_repository:
            return {**entries, **empty_repository.make_entries()}
        return entries

    @property
    def has_empty_repository(self) -> bool:
        """DVC refuses to start outside a git repository, but needs none of its content."""
        return b".dvc/config" in self.scan.entries and b".git" in self.scan.left

    def open_chunks(self, entries: Collection[Entry]) -> LocalChunks:
        locations = self.scan.links | self.continuation.locations
        generated = empty_repository.make_files().values()
        return LocalChunks(self.project.prefix, entries, locations, generated)

    def open_included_chunks(
        self, entries: Collection[Entry], further_locations: Mapping[bytes, bytes] = {}
    ) -> LocalChunks:
        links = {path[1:]: target for path, target in self.scan.links.items() if path[:1] == b"/"}
        return LocalChunks(b"/", entries, {**links, **further_locations})


def pack(
    project: Project,
    scope: Scope,
    seller: str | None,
    may_replace_data: bool = True,
    make_meter: MakeMeter = show_nothing,
) -> Shipment:
    """Scan a project for a job at `seller`; None stands for several machines.

    Raises Problem or OSError.
    """
    with project.history.lock_folder():  # else the scan could see half of a delivery
        scan = scan_project(project, scope, make_meter)
        continuation = find_continuation(project, scan, seller)
    terms = make_terms(scope, scan, may_replace_data)
    baseline = Baseline(terms, scan.entries, continuation.overlay, continuation.sets)
    return Shipment(project, scope, scan, continuation, baseline)
