"""Probes sellers, and makes a `Candidate` of each that can run the command."""

import os
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from msgspec.structs import replace

from econode.exec.describe.options import Options
from econode.exec.describe.packages import CommandPackages
from econode.exec.environments.conda.program_packages import find_toolchain
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.scope import is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.manifest import list_parents
from econode.exec.formats.messages import Probe, RefusalCause
from econode.exec.link import NodeLink, SellerFailed, SellerLink
from econode.exec.place.candidates import Candidate, make_advice
from econode.exec.place.probes import Probes
from econode.exec.place.refusals import explain_lack, explain_no_seller
from econode.exec.place.staying_packages import vet_sellers_system
from econode.exec.place.system_choice import SystemChooser
from econode.exec.place.vetting import (
    Objection,
    read_target,
    vet_driver,
    vet_room,
    vet_seller,
)
from econode.machine.platforms import read_glibc
from econode.problem import Problem
from econode.project.filtering import is_environment
from econode.schemas.commands import CommandBid
from econode.text.peer_names import format_peer_name
from econode.text.wording import join

if TYPE_CHECKING:
    from econode.exec.describe.image_source import JobImage

_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O_MAGIC = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


class Placer:
    """Checks the sellers of one job. Methods raise Problem or OSError.

    Probes precede the question for consent, so they describe an outside folder's packages only if
    the user has agreed to that folder earlier.
    """

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        probes: Probes,
        open_project: Callable[[bytes], Project],
    ) -> None:
        self._link = link
        self._probes = probes
        self._open_project = open_project
        self._options = options
        self._consent = consent
        self.packages = CommandPackages(options, link.display)
        self.system = SystemChooser(options, link.display, consent)
        self.image: JobImage | None = None
        if options.image:
            from econode.exec.describe import image_source  # slow to import

            self.image = image_source.JobImage(options, link.display)

    def close(self) -> None:
        if self.image is not None:
            self.image.close()

    def choose(self, bids: Iterable[CommandBid]) -> Candidate:
        """The first of these sellers that can run the job's one command."""
        program = self._options.argv[0]
        problems = []
        for bid in bids:
            try:
                return self.check(bid, program)
            except Problem as problem:
                problems.append(problem)
        raise explain_no_seller(problems, program)

    def check(self, bid: CommandBid, program: str) -> Candidate:
        """Raises Problem if it can be known that the command would not run there."""
        seller = SellerLink(self._link, bid.peer, format_peer_name(bid.peer, bid.name))
        _raise(seller, vet_seller(self._options, bid))
        needed, machine = self._find_requirements(program)
        # The environment is chosen for the platform that a first probe reveals.
        probe = Probe(b"", self._consent.working_folder, machine, b"")
        terms = self._probes.ask(seller, probe)
        _raise(seller, vet_seller(self._options, bid, terms))
        candidate = Candidate(
            bid, seller, program, terms, read_target(bid.machine, terms), None, False
        )
        candidate = self._choose_system(candidate, probe, needed)
        if self.image is not None:
            self._check_image(self.image, candidate)
        if candidate.system or self.image or self._may_come_with_tools(candidate, needed):
            needed = ""
        description = self._describe_packages(candidate)
        probe = replace(probe, program=os.fsencode(needed), environment=description)
        try:
            candidate = self._probe(candidate, probe)
        except SellerFailed as refusal:
            if refusal.cause != RefusalCause.NO_PROGRAM:
                raise
            candidate = self._bring_program(candidate, probe)
        _raise(seller, vet_seller(self._options, bid, candidate.terms, description))
        if self._options.gpus is None and (mismatch := vet_driver(candidate.terms, description)):
            self._link.display.print_status_once(
                f"{seller.name}: " + mismatch.reason + ", and will find no GPU; " + mismatch.remedy
            )
        return candidate

    def check_again(self, candidate: Candidate) -> Candidate:
        """Check a seller anew, since some of the system will not go to it."""
        try:
            return self.check(candidate.bid, candidate.program)
        except Problem as problem:
            raise explain_no_seller([problem], candidate.program) from None

    def vet_own_packages(self, candidate: Candidate) -> None:
        """Refuse or warn if the user's own packages would stay, as the seller's system is used."""
        if candidate.system is None and self.image is None:
            vet_sellers_system(self.system.libraries, candidate, self._consent, self._link.display)

    def _describe_packages(self, candidate: Candidate) -> bytes:
        captured = self.packages.capture_widest(self._consent, candidate.peer, candidate.target)
        return captured.description

    def _find_requirements(self, program: str) -> tuple[str, str]:
        """The program that the seller must have, and the architecture; each may be empty."""
        if "/" not in program or not self._may_travel(program):
            return program, ""
        if self._is_held(program):  # an earlier run has built it there
            return "", ""
        if not os.path.isfile(program):
            return "" if self._options.after else program, ""  # the job before it may build it
        with open(program, "rb") as file:
            head = file.read(256)
        if head.startswith(b"#!") and (words := os.fsdecode(head[2:].split(b"\n")[0]).split()):
            uses_env = words[0].endswith("/env") and len(words) == 2
            return words[1] if uses_env else words[0], ""
        if head.startswith(b"\x7fELF"):
            return "", _ELF_MACHINES.get(head[18:20], "another processor")
        return "", "macOS" if head.startswith(_MACH_O_MAGIC) else ""

    def _may_travel(self, program: str) -> bool:
        """Whether a program is a file of the project, or an included one."""
        location = os.path.abspath(os.fsencode(program))
        scope = self._consent.make_scope(self._consent.proposed)
        tops = scope.root, *scope.list_outside_includes()
        folders = [x for x in list_parents(location) if is_within(os.path.dirname(x), *tops)]
        is_sent = is_within(location, *tops) and not any(map(is_environment, folders))
        return is_sent and not os.path.isdir(location)

    def _is_held(self, program: str) -> bool:
        for root in self._consent.list_roots():
            path = os.fsencode(os.path.relpath(program, root))
            results = HeldResults(self._open_project(os.fsencode(root)))
            if any(held.counts and results.is_own(held) for held in results.list_at(path)):
                return True
        return False

    def _probe(self, candidate: Candidate, probe: Probe) -> Candidate:
        terms = self._probes.ask(candidate.seller, probe)
        return _retarget(replace(candidate, terms=terms))

    def _choose_system(self, candidate: Candidate, probe: Probe, needed: str) -> Candidate:
        def seller_lacks() -> bool:
            description = self._describe_packages(candidate)
            try:
                self._probe(
                    candidate, replace(probe, program=os.fsencode(needed), environment=description)
                )
            except Problem:
                return True
            return False

        use, is_advised = self.system.choose(
            candidate.bid, candidate.seller, candidate.terms, needed, seller_lacks
        )
        chosen = _retarget(replace(candidate, system=use, is_system_advised=is_advised))
        if use and not self.system.has_python(use, self._describe_packages(chosen)):
            return candidate
        return chosen

    def _check_image(self, image: "JobImage", candidate: Candidate) -> None:
        """An image that must go whole and cannot fit is refused before it is read."""
        _raise(candidate.seller, vet_room(self._options, candidate.terms, image.source.least_bytes))
        image.open(candidate.target.machine, candidate.seller)

    def _may_come_with_tools(self, candidate: Candidate, program: str) -> bool:
        """An index of conda does not list its packages' programs, so any tool may have one."""
        if not self.packages.describe_tools(candidate.target):
            return False
        from econode.exec.place.toolchains import is_remembered  # slow to import

        toolchain = find_toolchain(program)
        if toolchain is None or toolchain.package in self.packages.list_tool_names():
            return True
        return not is_remembered(toolchain, self._consent)

    def _bring_program(self, candidate: Candidate, probe: Probe) -> Candidate:
        """Offer the program that a seller lacks. If it does not go, raise Problem with advice."""
        from econode.exec.place.toolchains import offer_toolchain  # slow to import

        program = os.fsdecode(probe.program)
        toolchain = find_toolchain(program)
        is_path = "/" in program or os.path.isfile(program)
        if toolchain is None or is_path:
            lack = candidate.seller.make_problem(explain_lack(program, candidate.program))
            raise self._advise_system(candidate, lack)
        candidate = self._probe(candidate, replace(probe, program=b""))
        try:
            specs = offer_toolchain(
                self._link.display,
                self._consent,
                self._options.is_confirmed,
                toolchain,
                program,
                candidate,
            )
        except Problem as problem:
            raise self._advise_system(candidate, problem) from None
        self.packages.add_tools(specs)
        return candidate

    def _advise_system(self, candidate: Candidate, problem: Problem) -> Problem:
        advice = make_advice(self._consent, [candidate]).give()
        return problem.reword(detail=join("; ", (problem.texts.detail, advice)))


def _raise(seller: SellerLink, objection: Objection | None) -> None:
    if objection is not None:
        raise seller.make_problem(*objection)


def _retarget(candidate: Candidate) -> Candidate:
    """The candidate with the target that its terms and its system give."""
    target = read_target(candidate.bid.machine, candidate.terms)
    if candidate.system is not None:  # the seller installs the packages, and this system runs
        glibc = min(target.glibc, read_glibc() if any(read_glibc()) else target.glibc)
        target = target._replace(stated_glibc=glibc, has_own_system=True)
    return replace(candidate, target=target)
