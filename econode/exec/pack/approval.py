"""Gets and records the user's consent to all that a job sends, and to each seller that gets it."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from econode.exec.describe.options import Options
from econode.exec.describe.packages import CommandPackages
from econode.exec.describe.variables import CommandVariables, read_terms
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.project import Project
from econode.exec.folders.scope import Extra, ExtraKind, Scope
from econode.exec.folders.sending.consent import FolderConsent, note_sellers, read_sellers
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.link import NodeLink
from econode.exec.pack import dependencies
from econode.exec.pack.notices import (
    Notices,
    abandon_lost_jobs,
    announce_other_systems,
    require_predecessors_files,
)
from econode.exec.pack.question import ConsentQuestion
from econode.exec.place.candidates import Candidate
from econode.exec.place.system_choice import SystemChooser

if TYPE_CHECKING:
    from econode.exec.describe.image_source import JobImage


class Approver:
    """Asks the questions of one job. Methods raise Problem, also on a no, or OSError.

    If the user declines some of the system, its candidate still `has_open_question` afterwards.
    """

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        open_project: Callable[[bytes], Project],
        packages: CommandPackages,
        system: SystemChooser,
        image: "JobImage | None",
    ) -> None:
        self._options = options
        self._link = link
        self._display = link.display
        self._consent = consent
        self._open_project = open_project
        self._packages = packages
        self._system = system
        self._image = image
        self._variables: CommandVariables | None = None
        self._has_new_seller = False
        """Whether an early upload has recorded a seller that the project had not gone to."""

    def ask(
        self,
        candidates: Sequence[Candidate],
        scan: Callable[[Scope], Shipment],
        variables: CommandVariables | None,
    ) -> Shipment:
        """Ask all that is open for these sellers. Returns the `scan` of the agreed scope."""
        self._variables = variables or self._variables or self._find_variables()
        self._settle_image(candidates)
        self._propose_packages(candidates)
        return self._make_question(candidates).settle(scan)

    def note_early_seller(self, history: ProjectHistory, candidate: Candidate) -> None:
        """Record a seller for the user and `--forget`, even if the job ends before its order."""
        if note_sellers(history, [candidate.peer]):
            self._has_new_seller = True
            self._display.print_status(f"the first files are leaving for {candidate.seller.name}")

    def conclude(
        self, shipment: Shipment, candidates: Sequence[Candidate], chained_jobs: Collection[str]
    ) -> Mapping[str, str]:
        """After `ask`, record the sellers, and say what stays. Returns the variables that go."""
        link, variables, history = self._link, self._variables, shipment.project.history
        assert variables is not None
        if self._options.after:
            require_predecessors_files(shipment, link.short_id, chained_jobs)
        announce_other_systems(link, candidates)
        recipients = _name_recipients(candidates)
        is_first = note_sellers(history, recipients) or self._has_new_seller
        self._has_new_seller = False
        if candidates:
            answered = self._consent.read_answers(recipients)
            notices = Notices(shipment, self._consent, self._options.argv)
            for line in notices.list_before_run(answered, is_first, chained_jobs):
                self._display.print_status(line)
            abandon_lost_jobs(link, history)
        chosen = variables.choose(recipients)
        for line in variables.list_notices():
            self._display.print_status_once(line)
        variables.save_terms(history, link.short_id)
        self._consent.note_root(shipment.scope.root)
        return chosen

    def _find_variables(self) -> CommandVariables:
        return CommandVariables(read_terms(self._options, self._consent), self._options.argv)

    def _make_question(self, candidates: Sequence[Candidate]) -> ConsentQuestion:
        return ConsentQuestion(
            self._display,
            self._consent,
            _name_recipients(candidates),
            self._options.is_confirmed,
            self._open_project,
            self._system,
            [each.system for each in candidates if each.system and each.has_open_question],
            self._variables,
        )

    def _settle_image(self, candidates: Sequence[Candidate]) -> None:
        if candidates and self._image is not None:
            from econode.exec.pack.image import settle_image  # slow to import

            is_confirmed, machine = self._options.is_confirmed, candidates[0].target.machine
            names = _name_recipients(candidates)
            settle_image(self._display, self._consent, is_confirmed, self._image, names, machine)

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
            for x in candidates
            for name in self._packages.capture_widest(self._consent, x.peer, x.target).carried
        }

    def _agree_to_packages(self, sellers: Collection[str], packages: set[Extra]) -> None:
        if new := packages - self._consent.read_answers(sellers).keys():
            names = ", ".join(sorted(package.path.decode() for package in new))
            self._display.print_status(f"installed packages that the index lacks go along: {names}")
            self._consent.record(sellers, new, is_agreed=True)

    # --- further sellers --------------------------------------------------------------------------

    def is_agreed(
        self,
        shipment: Shipment,
        peer: str,
        is_confirmed: bool = False,
        has_system: bool = False,
        has_open_question: bool = False,
    ) -> bool:
        """Whether the user has agreed earlier that a seller gets the shipment and the variables.

        If the job `has_system` at another seller, that must be agreed for this one, too.
        """
        if self._variables is not None and not self._variables.may_go(peer):
            return False
        needs_system = self._options.system or has_system
        if needs_system and (has_open_question or not self._system.is_agreed(peer)):
            return False
        return self._may_get_files(shipment, peer, is_confirmed)

    def _may_get_files(self, shipment: Shipment, peer: str, is_confirmed: bool) -> bool:
        if shipment.continuation.list_held_paths():  # those are another seller's
            return False
        is_known = is_confirmed or peer in read_sellers(shipment.project.history)
        return is_known and shipment.scope.extras <= self._consent.find_scope([peer]).extras

    def prepare_late_question(self, shipment: Shipment, candidate: Candidate) -> bool:
        """Record all that `--yes` agrees to for a seller. Returns whether `ask_late` can help."""
        if not self._options.is_confirmed:
            return self._display.can_ask()
        if packages := self._list_packages([candidate]) & shipment.scope.extras:
            self._agree_to_packages([candidate.peer], packages)
        self._settle_image([candidate])
        return self._may_get_files(shipment, candidate.peer, is_confirmed=True)

    def ask_late(self, shipment: Shipment, candidate: Candidate) -> None:
        self._settle_image([candidate])
        self._make_question([candidate]).settle(lambda _: shipment)


def _name_recipients(candidates: Sequence[Candidate]) -> dict[str, str]:
    bids = (each.bid for each in candidates)
    return {x.peer: f"{x.name} ({x.peer})" if x.name else x.peer for x in bids}
