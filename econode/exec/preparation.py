"""Leads a job through placing and packing, for single commands, checks and sweeps alike.

No stage calls an earlier one. This module goes back instead: to the placer if the user has declined
some of the system for a seller, and to the scan if a file has changed before its upload.
"""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import cache, partial

from msgspec.structs import replace

from econode.exec.describe.options import Options
from econode.exec.describe.variables import UNANSWERED, CommandVariables
from econode.exec.folders.baseline import GitView
from econode.exec.folders.project import Project
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.scanning import VetSizes
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.link import NodeLink
from econode.exec.pack.approval import Approver
from econode.exec.pack.notices import announce_other_systems
from econode.exec.pack.packer import ProjectPacker
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.auction import BidCollector, RankedBids
from econode.exec.place.candidates import Candidate
from econode.exec.place.placer import Placer
from econode.exec.place.probes import Probes
from econode.exec.place.ties import note_size, read_ties
from econode.exec.place.vetting import require_room
from econode.exec.run.upload import Uploader
from econode.problem import Problem


class JobPreparer:
    """Turns the bids for one job into payloads. Methods raise Problem or OSError.

    A seller gets a `SellerPayload` only once the user's consent covers it: by `pack`, or by `admit`
    after `may_join`. Uploads and orders need that payload. Only an early upload comes before it,
    from a scan whose scope that consent covers.
    """

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        auction: BidCollector,
        probes: Probes,
        cleanup: ExitStack,
    ) -> None:
        self._options = options
        self._link = link
        self._consent = consent
        self.auction = auction
        self.probes = probes
        self.open_project = _share_projects(options, consent.token, cleanup)
        self.placer = placer = Placer(options, link, consent, probes, self.open_project)
        cleanup.callback(placer.close)
        self._approver = Approver(
            options, link, consent, self.open_project, placer.packages, placer.system, placer.image
        )
        self._packer = ProjectPacker(options, link, consent, probes, placer.packages, placer.image)
        cleanup.callback(self._packer.close)
        self.uploader = cleanup.enter_context(closing(Uploader(options, link.display)))
        self.payloads: dict[str, SellerPayload] = {}
        """The newest of each seller. Without a lock, an entry is only ever replaced as a whole."""
        if placer.system.is_likely():
            self._packer.open_system()

    def rank_bids(self, predecessors_seller: str = "") -> RankedBids:
        """The bids for the job's first choice of sellers, which may take a question."""
        ties = read_ties(self._link, self._consent, self.open_project, predecessors_seller)
        return self.auction.rank_or_ask(ties, is_owner=not self._consent.token)

    def pack(
        self,
        candidates: Sequence[Candidate],
        runs_here: bool = False,
        chained_jobs: Collection[str] = (),
        variables: CommandVariables | None = None,
    ) -> PackedJob:
        """Settle with the user what goes to these sellers, scan it, and say what is left out.

        `chained_jobs` are the unfetched jobs that this one follows, or that will follow it.
        A sweep brings its `variables`, since its inputs may name some.
        """
        self.uploader.stop_supplying()  # the command may have been withdrawn from another seller
        is_sweep = self._options.each is not None
        only_seller = candidates[0].peer if len(candidates) == 1 and not runs_here else None
        git_view = GitView.INPUTS if is_sweep else GitView.WHOLE
        early_to = candidates[0] if only_seller and not is_sweep else None
        rooms = [] if runs_here else [each.terms.room_bytes for each in candidates]
        vet_sizes = partial(require_room, rooms, is_sweep)
        scan = partial(self._scan, only_seller, git_view, early_to=early_to, vet_sizes=vet_sizes)
        shipment = self._approver.ask(candidates, scan, variables)
        candidates = list(map(self._check_if_declined, candidates))
        chosen = self._approver.conclude(shipment, candidates, chained_jobs)
        payloads = [self._pack_for(each, shipment, chosen) for each in candidates]
        packed = PackedJob(shipment, payloads, chosen)
        note_size(shipment.project.history, packed.size)
        return packed

    def rescan(self, payload: SellerPayload) -> SellerPayload:
        """The payload of a job's only seller, with the project's files as they are now."""
        peer, earlier = payload.candidate.peer, payload.shipment
        shipment = self._scan(peer, earlier.baseline.terms.git_view, earlier.scope)
        self.payloads[peer] = replace(payload, shipment=shipment)
        return self.payloads[peer]

    def _scan(
        self,
        only_seller: str | None,
        git_view: GitView,
        scope: Scope,
        early_to: Candidate | None = None,
        vet_sizes: VetSizes = lambda _: None,
    ) -> Shipment:
        """The user must have agreed that `early_to` gets all of the scope."""
        project = self.open_project(scope.root)
        self.uploader.await_early()
        early = None
        if early_to is not None:
            on_start = partial(self._approver.note_early_seller, project.history, early_to)
            early = self.uploader.begin_early(early_to.seller, scope.root, on_start)
        shipment = self._packer.scan(project, scope, only_seller, git_view, early, vet_sizes)
        if early is not None:
            early.end_scan()
        return shipment

    def _check_if_declined(self, candidate: Candidate) -> Candidate:
        return self.placer.check_again(candidate) if candidate.has_open_question else candidate

    def _pack_for(
        self, candidate: Candidate, shipment: Shipment, variables: Mapping[str, str]
    ) -> SellerPayload:
        payload = self._packer.pack(candidate, shipment, variables)
        self.placer.vet_own_packages(candidate)
        self.payloads[candidate.peer] = payload
        return payload

    def list_payloads(self, peers: Collection[str]) -> list[SellerPayload]:
        return [payload for peer, payload in list(self.payloads.items()) if peer in peers]

    def _list_admitted(self) -> list[Candidate]:
        return [payload.candidate for payload in list(self.payloads.values())]

    # --- further sellers --------------------------------------------------------------------------

    def may_join(
        self,
        packed: PackedJob,
        peer: str,
        is_confirmed: bool = False,
        has_open_question: bool = False,
    ) -> bool:
        """Whether the user has agreed earlier that this seller gets all of the packed job."""
        if peer in self.payloads:
            return True
        has_system = any(each.system for each in self._list_admitted())
        return self._approver.is_agreed(
            packed.shipment, peer, is_confirmed, has_system, has_open_question
        )

    def ask_late(self, packed: PackedJob, candidate: Candidate) -> Candidate | None:
        """Ask about a further seller. Returns it, perhaps checked anew, if it then may join."""
        if not self._approver.prepare_late_question(packed.shipment, candidate):
            return None
        try:
            with self._link.display.lock:
                self._approver.ask_late(packed.shipment, candidate)
                candidate = self._check_if_declined(candidate)
        except Problem as problem:
            if problem.type not in ("not-confirmed", "no-seller", UNANSWERED):
                raise
            return None
        may_join = self.may_join(packed, candidate.peer, True, candidate.has_open_question)
        return candidate if may_join else None

    def admit(self, packed: PackedJob, candidate: Candidate) -> SellerPayload:
        """Pack for a further seller that `may_join`."""
        if candidate.has_open_question:  # nobody is asked in the middle of a job
            self.placer.system.stop_asking()
            candidate = self.placer.check_again(candidate)
        payload = self._pack_for(candidate, packed.shipment, packed.variables)
        announce_other_systems(self._link, self._list_admitted())
        return payload


def _share_projects(options: Options, token: str, cleanup: ExitStack) -> Callable[[bytes], Project]:
    """A function that opens each root's project once. The projects outlast all later cleanup."""
    opened = cleanup.enter_context(ExitStack())

    @cache
    def open_project(root: bytes) -> Project:
        project = Project(os.fsdecode(root), options.owners_variables, token)
        return opened.enter_context(closing(project))

    return open_project
