"""Everything that one job takes to its sellers."""

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property

from econode.exec.folders.baseline import Baseline, GitView, make_terms
from econode.exec.folders.continuing import Continuation, find_continuation
from econode.exec.folders.git.git_stand_in import StandIns, make_stand_ins
from econode.exec.folders.project import LocalChunks, Project
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.scanning import (
    MakeMeter,
    Recipient,
    Scan,
    VetSizes,
    scan_project,
    show_nothing,
)
from econode.exec.formats.manifest import ManifestEntry


@dataclass(frozen=True)
class Shipment:
    project: Project
    scope: Scope
    scan: Scan
    continuation: Continuation
    baseline: Baseline
    git: StandIns

    @cached_property
    def entries(self) -> Mapping[bytes, ManifestEntry]:
        """The project as a run finds it."""
        entries = self.continuation.lay_over(self.scan.entries)
        return {**entries, **self.git.entries} if self.git.entries else entries

    def find_git_programs(self) -> str:
        """The folder that must come first on a run's PATH; empty if there is none."""
        return os.fsdecode(self.git.programs and self.project.prefix + self.git.programs)

    def open_chunks(self, entries: Collection[ManifestEntry]) -> LocalChunks:
        locations = self.scan.links | self.continuation.locations
        return LocalChunks(self.project.prefix, entries, locations, self.git.chunks)

    def open_unhashed_chunks(self, entries: Collection[ManifestEntry]) -> LocalChunks:
        """For `transfer.upload` alone, whose receiver hashes each chunk."""
        chunks = self.open_chunks(entries)
        chunks.scanned_ns = self.scan.began_ns
        return chunks

    def open_included_chunks(
        self, entries: Collection[ManifestEntry], further_locations: Mapping[bytes, bytes] = {}
    ) -> LocalChunks:
        links = {path[1:]: target for path, target in self.scan.links.items() if path[:1] == b"/"}
        return LocalChunks(
            b"/", entries, {**links, **further_locations}, scanned_ns=self.scan.began_ns
        )


def pack(
    project: Project,
    scope: Scope,
    seller: str | None,
    may_replace_data: bool = True,
    make_meter: MakeMeter = show_nothing,
    git_view: GitView = GitView.NONE,
    recipient: Recipient | None = None,
    follower: str = "",
    vet_sizes: VetSizes = lambda _: None,
) -> Shipment:
    """Scan a project for a job at `seller`; None stands for several machines.

    `follower` is that job, if it follows others. Raises Problem or OSError.
    """
    with project.history.lock_folder():  # else the scan could see half of a delivery
        scan = scan_project(project, scope, make_meter, recipient, vet_sizes)
        continuation = find_continuation(project, scan, seller)
        if follower:
            from econode.exec.folders.following import add_unsent_results  # only `--after` needs it

            add_unsent_results(project, scan, follower, continuation)
    git = _stand_in_for_git(project, scope, scan, git_view, continuation.overlay)
    scan.included = git.list_outer_entries(scope.root) | scan.included
    terms = make_terms(scope, scan, may_replace_data, git_view if git.programs else GitView.NONE)
    baseline = Baseline(terms, scan.entries, continuation.overlay, continuation.sets)
    return Shipment(project, scope, scan, continuation, baseline, git)


def _stand_in_for_git(
    project: Project, scope: Scope, scan: Scan, view: GitView, overlaid: Collection[bytes]
) -> StandIns:
    if b".dvc/config" in scan.entries and b".git" in scan.left:
        from econode.exec.folders.git import empty_repository

        # DVC refuses to start outside a git repository, but needs none of its content.
        stand_ins = StandIns(obstacle="DVC needs a whole repository, and gets an empty one")
        for path, content in empty_repository.make_files().items():
            stand_ins.add_file(path, content)
        return stand_ins
    if view is not GitView.NONE:
        return make_stand_ins(scope.root, scan, project.history, view is GitView.WHOLE, overlaid)
    return StandIns()
