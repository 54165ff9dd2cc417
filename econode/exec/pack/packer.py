"""Packs a job's project and environments, as far as the user agrees to send them."""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from econode.exec import transfer
from econode.exec.describe.variables import UNANSWERED, Variables, read_terms
from econode.exec.display import make_reading_meter
from econode.exec.job import OpenJob
from econode.exec.link import Seller
from econode.exec.pack import dependencies
from econode.exec.pack.environment import Environment, SystemFiles, combine, pack_packages
from econode.exec.pack.notices import JOBS_NAMED, Notices, require_predecessors_files
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.pack.question import Question
from econode.exec.place.candidates import Candidate, make_advice
from econode.exec.place.placer import Placer
from econode.exec.place.staying_packages import vet_sellers_system
from econode.exec.place.ties import note_size
from econode.exec.place.vetting import require_room
from econode.exec.run.upload import EarlyUpload
from econode.folders.baseline import GitView, list_unfetched, note_abandoned
from econode.folders.consent import note_sellers, read_sellers
from econode.folders.history import History
from econode.folders.scanning import VetSizes
from econode.folders.scope import Extra, ExtraKind, Scope, is_within
from econode.folders.shipment import Shipment, pack
from econode.formats.commands.container_paths import find_mount_obstacle
from econode.formats.commands.messages import Done, Forget
from econode.formats.commands.revisions import REVISION_OF_OWN_FOLDERS
from econode.problem import Problem
from econode.project.ignoring import IGNORE_FILE
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.pack.system_bundle import SystemBundle
    from econode.exec.pack.system_supply import Supplier


class Packer:
    """Decides which files go to candidates, and packs them. Methods raise Problem or OSError.

    Invariants:
    - A seller gets a payload only once the user's consent covers it: by `pack`, or by `admit`
      after `may_join`. Uploads and orders need that payload. Only an `EarlyUpload` comes before it,
      from a scan whose scope that consent covers.
    - A shipment includes a seller's held results only if the whole job runs at that seller. No new
      seller may join such a shipment.

    Files may change between the scan and the upload. The upload then raises FileChanged.
    """

    def __init__(self, job: OpenJob, placer: Placer) -> None:
        self._job = job
        self._options = job.options
        self._display = job.display
        self._consent = job.consent
        self._placer = placer
        self.payloads: dict[str, SellerPayload] = {}
        """The newest of each seller. Without a lock, an entry is only ever replaced as a whole."""
        self.suppliers: dict[str, Supplier] = {}
        """One for each seller that gets files on demand."""
        self._early: EarlyUpload | None = None
        self._has_new_seller = False
        """Whether an early upload has recorded a seller that the project had not gone to."""
        self._variables: Variables | None = None
        self._system: SystemBundle | None = None
        if placer.system.is_likely():
            self._open_system()

    def close(self) -> None:
        self.stop_supplying()
        if self._early is not None:
            self._early.abandon()
        if self._system is not None:
            self._system.close()

    def _open_system(self) -> "SystemBundle":
        if self._system is None:
            from econode.exec.pack.system_bundle import SystemBundle  # slow to import

            self._system = SystemBundle(self._display, self._consent.widest_root)
        return self._system

    # --- packing ----------------------------------------------------------------------------------

    def pack(
        self,
        candidates: Sequence[Candidate],
        runs_here: bool = False,
        chained_jobs: Collection[str] = (),
        variables: Variables | None = None,
    ) -> PackedJob:
        """Settle with the user what goes to these sellers, scan it, and say what is left out.

        `chained_jobs` are the unfetched jobs that this one follows, or that will follow it.
        A sweep brings its `variables`, since its inputs may name some.
        """
        variables = self._variables = variables or self._variables or self._find_variables()
        self.stop_supplying()  # the command may have been withdrawn from another seller
        recipients = _name_recipients(candidates)
        only_seller = candidates[0].peer if len(candidates) == 1 and not runs_here else None
        git_view = GitView.WHOLE if self._options.each is None else GitView.INPUTS
        self._settle_image(candidates)
        self._propose_packages(candidates)
        is_single = only_seller and self._options.each is None
        early_to = candidates[0] if is_single else None
        rooms = [] if runs_here else [each.terms.room_bytes for each in candidates]
        vet_sizes = partial(require_room, rooms, self._options.each is not None)
        scan = partial(self._scan, only_seller, git_view, early_to=early_to, vet_sizes=vet_sizes)
        shipment, candidates = self._ask(candidates, scan)
        if self._options.after:
            require_predecessors_files(shipment, self._job.short_id, chained_jobs)
        self._name_other_systems(candidates)
        history = shipment.project.history
        is_first = note_sellers(history, recipients) or self._has_new_seller
        self._has_new_seller = False
        if candidates:
            answered = self._consent.read_answers(recipients)
            notices = Notices(shipment, self._consent, self._options.argv)
            for line in notices.list_before_run(answered, is_first, chained_jobs):
                self._display.print_status(line)
            self._abandon_lost_jobs(history)
        chosen = variables.choose(recipients)
        for line in variables.list_notices():
            self._display.print_status_once(line)
        variables.save_terms(history, self._job.short_id)
        self._consent.note_root(shipment.scope.root)
        payloads = [self._make_payload(shipment, each, chosen) for each in candidates]
        packed_job = PackedJob(shipment, payloads, chosen)
        note_size(history, packed_job.size)
        return packed_job

    def _find_variables(self) -> Variables:
        return Variables(read_terms(self._options, self._consent), self._options.argv)

    def rescan(self, payload: SellerPayload) -> SellerPayload:
        """The payload of a job's only seller, with the project's files as they are now."""
        peer = payload.candidate.peer
        shipment = self._scan(
            peer, payload.shipment.baseline.terms.git_view, payload.shipment.scope
        )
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
        project = self._job.open_project(scope.root)
        self._await_early_upload()
        if early_to is not None:
            on_start = partial(self._note_early_seller, project.history, early_to)
            self._early = EarlyUpload(early_to.seller, scope.root, on_start)
        shipment = pack(
            project,
            scope,
            only_seller,
            self._consent.settings.replace_data,
            partial(make_reading_meter, self._display),
            git_view,
            self._early,
            self._job.short_id if self._options.after else "",
            vet_sizes,
        )
        if self._early is not None:
            self._early.end_scan()
        self._display.note_stayed_home(shipment.scan.left)
        for line in Notices(shipment, self._consent, self._options.argv).list_lapsed():
            self._display.print_status(line)
        return shipment

    def _note_early_seller(self, history: History, candidate: Candidate) -> None:
        """So the user and `--forget` know of it, even if the job ends before its order."""
        if note_sellers(history, [candidate.peer]):
            self._has_new_seller = True
            self._display.print_status(f"the first files are leaving for {candidate.seller.name}")

    def _await_early_upload(self) -> None:
        if self._early is not None:
            self._early.wait()
            self._early = None

    def _make_payload(
        self, shipment: Shipment, candidate: Candidate, variables: Mapping[str, str]
    ) -> SellerPayload:
        target = candidate.target
        has_own_libraries = bool(self._options.image) or target.has_own_system
        if obstacle := dependencies.find_unrunnable(shipment, target, has_own_libraries):
            remedy = "choose another partner by " + flag("--on")
            remedy += f"; or name that folder in {IGNORE_FILE}, and install the packages in the"
            remedy += " command, at a partner that grants the network"
            raise candidate.seller.make_problem(obstacle, remedy)
        parts = self._pack_environment(shipment.scope, candidate)
        environment = combine([Environment(variables=variables), *parts])
        self.payloads[candidate.peer] = SellerPayload(candidate, shipment, environment)
        return self.payloads[candidate.peer]

    def _pack_environment(self, scope: Scope, candidate: Candidate) -> Iterator[Environment]:
        packages = self._placer.packages
        captured = packages.capture(scope, candidate.target, self._display.print_status_once)
        yield Environment(tools=packages.describe_tools(candidate.target))
        agreed = [name.decode() for name in scope.list_paths(ExtraKind.PACKAGE)]
        yield pack_packages(self._job, captured, agreed)
        can_stand = partial(self._can_stand, scope, candidate)
        may_differ = partial(self._placer.may_have_own, candidate)
        yield dependencies.pack_caches(scope, dependencies.Destination(can_stand, may_differ))
        if self._placer.image is not None:
            from econode.exec.pack.image import pack_image  # slow to import

            yield pack_image(self._options, self._display, self._placer.image, candidate)
        if (use := candidate.system) is not None:
            yield self._open_system().pack(use)
            going = use.found.list_going_libraries(use.installations)
            yield from dependencies.pack_stand_ins(scope, going)
        elif self._placer.image is None:
            libraries = self._placer.system.libraries
            vet_sellers_system(libraries, candidate, self._consent, self._display)

    def _can_stand(self, scope: Scope, candidate: Candidate, folder: bytes) -> bool:
        """Whether an empty folder can stand at this path, without covering anything that goes."""
        if self._options.image or candidate.terms.revision < REVISION_OF_OWN_FOLDERS:
            return False
        taken = [scope.root, *scope.list_outside_includes()]
        installations = candidate.system.installations if candidate.system else ()
        return not (
            find_mount_obstacle(os.fsdecode(folder))
            or any(is_within(path, folder) or is_within(folder, path) for path in taken)
            or any(is_within(folder, *part.targets) for part in installations)
        )

    def _abandon_lost_jobs(self, history: History) -> None:
        """Stop naming the unfetched jobs that were cancelled, or that the node has forgotten."""
        for short_id in list_unfetched(history)[:JOBS_NAMED]:
            job = self._job.link.find_job(short_id)
            if job is None or job.state == "cancelled":
                note_abandoned(history, short_id)

    # --- consent ----------------------------------------------------------------------------------

    def _ask(
        self, candidates: Sequence[Candidate], scan: Callable[[Scope], Shipment]
    ) -> tuple[Shipment, list[Candidate]]:
        """Sellers are checked again if the user declines some of the system for them."""
        question = Question(
            self._display,
            self._consent,
            _name_recipients(candidates),
            self._options.is_confirmed,
            self._job.open_project,
            self._placer.system,
            [each.system for each in candidates if each.system and each.has_open_question],
            self._variables,
        )
        shipment = question.settle(scan)
        check_again = self._placer.check_again
        return shipment, [check_again(x) if x.has_open_question else x for x in candidates]

    def _settle_image(self, candidates: Sequence[Candidate]) -> None:
        if candidates and self._placer.image is not None:
            from econode.exec.pack.image import settle_image  # slow to import

            machine = candidates[0].target.machine
            settle_image(self._job, self._placer.image, _name_recipients(candidates), machine)

    def _propose_packages(self, candidates: Sequence[Candidate]) -> None:
        packages = self._list_packages(candidates)
        self._consent.propose(packages)
        typed = self._consent.make_scope(())
        locks = dependencies.list_locks(typed.working_folder, self._consent.widest_root)
        self._consent.propose(x for x in locks if not typed.allows_dependencies(x.path))
        if self._options.is_confirmed and packages:
            self._agree_to_packages(_name_recipients(candidates), packages)

    def _list_packages(self, candidates: Sequence[Candidate]) -> set[Extra]:
        return {
            Extra(ExtraKind.PACKAGE, name.encode())
            for each in candidates
            for name in self._placer.capture_widest(each).carried
        }

    def _agree_to_packages(self, sellers: Collection[str], packages: set[Extra]) -> None:
        if new := packages - self._consent.read_answers(sellers).keys():
            names = ", ".join(sorted(package.path.decode() for package in new))
            self._display.print_status(f"installed packages that the index lacks go along: {names}")
            self._consent.record(sellers, new, is_agreed=True)

    def _name_other_systems(self, candidates: Sequence[Candidate]) -> None:
        others = [each.peer for each in candidates if each.system is None]
        if 0 < len(others) < len(candidates):
            names = ", ".join(self._job.link.make_seller(peer).name for peer in others)
            line = f"your system does not go to {names}, so the partners' results may differ"
            self._display.print_status_once(line)

    def _list_admitted(self) -> list[Candidate]:
        return [payload.candidate for payload in list(self.payloads.values())]

    # --- further sellers --------------------------------------------------------------------------

    def may_join(
        self,
        packed_job: PackedJob,
        peer: str,
        is_confirmed: bool = False,
        has_open_question: bool = False,
    ) -> bool:
        """Whether the user has agreed earlier that this seller gets all of the packed job.

        If the job runs in this machine's system, that must be agreed for the seller, too.
        """
        if peer in self.payloads:
            return True
        if self._variables is not None and not self._variables.may_go(peer):
            return False
        has_system = self._options.system or any(each.system for each in self._list_admitted())
        if has_system and (has_open_question or not self._placer.system.is_agreed(peer)):
            return False
        return self._may_get_files(packed_job.shipment, peer, is_confirmed)

    def _may_get_files(self, shipment: Shipment, peer: str, is_confirmed: bool) -> bool:
        if shipment.continuation.list_held_paths():  # those are another seller's
            return False
        is_known = is_confirmed or peer in read_sellers(shipment.project.history)
        return is_known and shipment.scope.extras <= self._consent.find_scope([peer]).extras

    def ask_late(self, packed_job: PackedJob, candidate: Candidate) -> Candidate | None:
        """Ask about a further seller. Returns it, perhaps checked anew, if it then may join."""
        is_confirmed = self._options.is_confirmed
        if not (is_confirmed or self._display.can_ask()):
            return None
        if is_confirmed:
            if packages := self._list_packages([candidate]) & packed_job.shipment.scope.extras:
                self._agree_to_packages([candidate.peer], packages)
            self._settle_image([candidate])
            if not self._may_get_files(packed_job.shipment, candidate.peer, is_confirmed=True):
                return None
        try:
            with self._display.lock:
                self._settle_image([candidate])
                _, (candidate,) = self._ask([candidate], lambda _: packed_job.shipment)
        except Problem as problem:
            if problem.type not in ("not-confirmed", "no-seller", UNANSWERED):
                raise
            return None
        may_join = self.may_join(packed_job, candidate.peer, True, candidate.has_open_question)
        return candidate if may_join else None

    def admit(self, packed_job: PackedJob, candidate: Candidate) -> SellerPayload:
        """Pack for a further seller that `may_join`."""
        if candidate.has_open_question:  # nobody is asked in the middle of a job
            self._placer.system.stop_asking()
            candidate = self._placer.check_again(candidate)
        payload = self._make_payload(packed_job.shipment, candidate, packed_job.variables)
        self._name_other_systems(self._list_admitted())
        return payload

    def note_recipients(self, packed_job: PackedJob, candidates: Sequence[Candidate]) -> None:
        """Record that admitted sellers may get the project, so that `--forget` reaches them."""
        note_sellers(packed_job.shipment.project.history, _name_recipients(candidates))

    # --- sending ----------------------------------------------------------------------------------

    def upload_surroundings(
        self, payload: SellerPayload, seller: Seller, host: Seller | None = None
    ) -> bytes:
        """Clear the seller's cache if asked, and send the included files. Returns their recipe.

        With a `host`, that gets the files in the seller's place.
        """
        self._await_early_upload()
        shipment, environment = payload.shipment, payload.environment
        if self._options.has_fresh_cache:
            seller.ask(Forget(shipment.scope.root, is_cache_only=True), Done)
        included = [*shipment.scan.list_included(), *environment.entries.values()]
        source = partial(shipment.open_included_chunks, further_locations=environment.locations)
        recipe = transfer.upload(host or seller, included, source, self._display)
        if environment.system_files is not None:
            self._send_system(seller, environment.system_files)
        return recipe

    def _send_system(self, seller: Seller, files: SystemFiles) -> None:
        """Send the whole copy, or begin to supply files on demand. The seller has the listings."""
        from econode.exec.pack import system_supply  # slow to import

        if files.whole_copy_reason:
            system_supply.send_whole_copy(seller, files, self._display)
        elif seller.peer not in self.suppliers:
            self.suppliers[seller.peer] = system_supply.Supplier(seller, files.parts, self._display)
            self.suppliers[seller.peer].start()

    def stop_supplying(self) -> None:
        """End the sellers' access to a system or image, since their runs are over."""
        while self.suppliers:
            self.suppliers.popitem()[1].stop()

    # --- hints ------------------------------------------------------------------------------------

    def explain_failure(self, peers: Collection[str], output: bytes = b"") -> None:
        """Say how the system in which a command has failed at these sellers differs from home's."""
        candidates = [each for each in self._list_admitted() if each.peer in peers]
        if line := make_advice(self._consent, candidates).explain_failure():
            self._display.print_status_once(line)
        if self._system is not None and any(each.system for each in candidates):
            for line in self._system.explain_failure(output):
                self._display.print_status_once(line)


def _name_recipients(candidates: Sequence[Candidate]) -> dict[str, str]:
    bids = (each.bid for each in candidates)
    return {x.peer: f"{x.name} ({x.peer})" if x.name else x.peer for x in bids}
