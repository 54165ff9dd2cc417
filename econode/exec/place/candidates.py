"""Checks by probes whether sellers could run a command, and explains why none can."""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from econode.environments.captured import Captured
from econode.environments.program_packages import add_home_versions, find_toolchain
from econode.exec.job import OpenJob
from econode.exec.link import Seller
from econode.exec.pack.environment import EnvironmentPacker, read_target
from econode.exec.place.auction import find_obstacle
from econode.exec.place.system_choice import SystemChooser
from econode.folders.held import HeldResults
from econode.folders.project import Project
from econode.folders.scope import ExtraKind, is_within
from econode.formats.commands.manifest import list_parents
from econode.formats.commands.messages import (
    Done,
    Probe,
)
from econode.formats.commands.queue_messages import NO_BID
from econode.formats.commands.revisions import SellerAbilities
from econode.machine.platforms import read_glibc
from econode.problem import Problem
from econode.project.filtering import is_environment
from econode.project.target import Target
from econode.schemas.commands import CommandBid
from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_count, render_duration

if TYPE_CHECKING:
    from econode.exec.pack.image import ImagePacker

TOO_OLD = "its release is too old for {}; its owner can upgrade"
OUTSIDE_INCLUDES = "--include outside the project"
_COMMON_PROGRAMS = (
    *("python3", "python", "pytest", "jupyter", "snakemake", "Rscript", "julia"),
    *("cython", "ipython", "make", "cmake", "gmake", "qmake", "rake"),
    *("bash", "node", "cargo", "java", "ffmpeg"),
)
_TYPO_SIMILARITY = 0.75
_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O_MAGIC = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


class SellerChecker:
    """Probes the sellers of one job, and keeps their responses. Methods raise Problem or OSError.

    Invariants:
    - Probes precede the question for consent, so they describe an outside folder's packages only
      if the user has agreed to that folder earlier.
    - A seller has `terms` and a target from its first response on, even if its `check` then fails.
      So only the return of `check` means that the seller can run the command.

    In an attended `--each`, one thread checks late sellers while the workers read the results.
    There is no lock: an entry is replaced as a whole, and never removed.
    """

    def __init__(
        self,
        job: OpenJob,
        open_project: Callable[[bytes], Project],
        environment_packer: EnvironmentPacker,
        images: "ImagePacker | None" = None,
    ) -> None:
        self._options = job.options
        self._link = job.link
        self._display = job.link.display
        self._consent = job.consent
        self._probes = job.probes
        self._open_project = open_project
        self._environment_packer = environment_packer
        self.images = images
        self.system = SystemChooser(job)
        self._programs: dict[str, str] = {}
        """The program for which each seller was checked."""
        self.terms: dict[str, Done] = {}
        """Each seller's response to its latest probe."""
        self.targets: dict[str, Target] = {}
        """Each probed seller's platform."""
        self.rates: dict[str, int] = {}
        """The rate of each checked bid, in an order's unit. Only sellers with a queue have one."""
        self.needs_git_stand_in = False
        """Whether the project was packed with one, which every further seller must then use."""

    def make_seller(self, bid: CommandBid) -> Seller:
        return Seller(self._link, bid.peer, format_peer_name(bid.peer, bid.name))

    def get_abilities(self, peer: str) -> SellerAbilities:
        """The abilities of a checked seller's release."""
        return SellerAbilities.from_revision(self.terms[peer].revision)

    def check(self, bid: CommandBid, program: str) -> None:
        """Raise Problem if it can be known that the command would not run there."""
        seller = self.make_seller(bid)
        if obstacle := find_obstacle(bid, self._options.cores, self._options.memory_bytes):
            raise seller.make_problem(obstacle)
        self._programs[bid.peer] = program
        needed, machine = self._find_requirements(program)
        # The environment is chosen for the platform that a first probe reveals.
        self._probe(bid, first := Probe(b"", self._consent.working_folder, machine, b""))
        if self._choose_system(bid, replace(first, program=os.fsencode(needed))):
            needed = ""
        elif self.images is not None:
            needed = ""
            self._check_image(self.images, seller)
        elif self._environment_packer.describe_tools(self.targets[bid.peer]):
            # An index of conda does not list its packages' programs, so any tool may have this one.
            needed = needed if self._is_brought_as_before(needed) else ""
        description = self.capture_widest(bid).description
        probe = Probe(os.fsencode(needed), self._consent.working_folder, machine, description)
        try:
            self._probe(bid, probe)
        except Problem as problem:
            self._bring_program_or_advise(bid, probe, problem)
        self._check_queue_options(seller)
        self._check_driver(seller, description)
        abilities = self.get_abilities(bid.peer)
        if abilities.has_queue:
            self.rates[bid.peer] = round(1_000 * bid.rate)
        if not abilities.mounts_includes and self._consent.make_scope(()).list_outside_includes():
            raise seller.make_problem(TOO_OLD.format(OUTSIDE_INCLUDES))
        if not abilities.installs_tools and self._environment_packer.tools:
            raise seller.make_problem(TOO_OLD.format("--with"))
        if not abilities.extends_path and self.needs_git_stand_in:
            raise seller.make_problem(TOO_OLD.format("a job that has begun with its commit"))

    def check_again(self, bid: CommandBid) -> None:
        """Check a seller anew, after the user has declined some of the system."""
        program = self._programs[bid.peer]
        try:
            self.check(bid, program)
        except Problem as problem:
            raise explain_no_seller([problem], program) from None

    def _choose_system(self, bid: CommandBid, probe: Probe) -> bool:
        """Whether the command is to run in this machine's system. `probe` names its program."""

        def seller_lacks() -> bool:
            description = self.capture_widest(bid).description
            return self._is_refused(bid, replace(probe, environment=description))

        program = os.fsdecode(probe.program)
        seller = self.make_seller(bid)
        is_used = self.system.choose(bid, seller, self.terms[bid.peer], program, seller_lacks)
        self._note_target(bid)
        if is_used:
            is_used = self.system.require_python(bid.peer, self.capture_widest(bid).description)
            self._note_target(bid)
        return is_used

    def _bring_program_or_advise(self, bid: CommandBid, probe: Probe, refusal: Problem) -> None:
        try:
            if not self._bring_program(bid, probe):
                raise refusal
        except Problem as problem:
            is_lack = probe.program and not self._is_refused(bid, replace(probe, program=b""))
            if is_lack and (advice := self.system.make_advice([bid.peer]).give()):
                detail = f"{problem.detail}; {advice}"
                raise Problem(problem.type, detail, remedy=problem.remedy) from None
            raise

    def _is_brought_as_before(self, program: str) -> bool:
        from econode.exec.place.toolchains import is_remembered  # slow to import

        toolchain = find_toolchain(program)
        if toolchain is None or toolchain.package in self._list_tool_names():
            return False
        return is_remembered(toolchain, self._consent)

    def _list_tool_names(self) -> set[str]:
        return {re.split("[=<> ]", spec)[0] for spec in self._environment_packer.tools}

    def _check_image(self, images: "ImagePacker", seller: Seller) -> None:
        if not self.get_abilities(seller.peer).runs_images:
            raise seller.make_problem(TOO_OLD.format("--image"))
        try:
            images.check_room(self.terms[seller.peer])
            images.open(self.targets[seller.peer].machine)
        except Problem as problem:
            raise seller.make_problem(problem.detail, problem.remedy) from None

    def _bring_program(self, bid: CommandBid, probe: Probe) -> bool:
        """Offer the probed program if that is all the seller lacks. Returns whether it goes."""
        program = os.fsdecode(probe.program)
        toolchain = find_toolchain(program)
        if toolchain is None or "/" in program or os.path.isfile(program):
            return False
        if not self.get_abilities(bid.peer).installs_tools:
            return False
        self._probe(bid, replace(probe, program=b""))
        from econode.exec.place.toolchains import offer_toolchain  # slow to import

        name = self.make_seller(bid).name
        target, is_confirmed = self.targets[bid.peer], self._options.is_confirmed
        specs = offer_toolchain(
            toolchain, program, name, target, self._consent, self._display, is_confirmed
        )
        typed = self._list_tool_names()
        self._environment_packer.tools += [spec for spec in specs if spec not in typed]
        return True

    def _probe(self, bid: CommandBid, probe: Probe) -> None:
        response = self._probes.ask(self.make_seller(bid), probe)
        self.terms[bid.peer] = response
        self._note_target(bid)

    def _is_refused(self, bid: CommandBid, probe: Probe) -> bool:
        try:
            self._probe(bid, probe)
        except Problem:
            return True
        return False

    def _note_target(self, bid: CommandBid) -> None:
        target = read_target(bid.machine, self.terms[bid.peer])
        if bid.peer in self.system.uses:  # the seller installs the packages, and this system runs
            glibc = min(target.glibc, read_glibc() if any(read_glibc()) else target.glibc)
            target = target._replace(stated_glibc=glibc, has_own_system=True)
        self.targets[bid.peer] = target

    def capture_widest(self, bid: CommandBid) -> Captured:
        """The environment for a seller, with the project's widest root.

        A probe sends this before any question, so outside folders count only once agreed to.
        """
        roots = [extra for extra in self._consent.proposed if extra.kind is ExtraKind.ROOT]
        agreed = self._consent.find_scope([bid.peer]).extras
        return self._environment_packer.capture(
            self._consent.make_scope([*roots, *agreed]), self.targets[bid.peer]
        )

    def _check_queue_options(self, seller: Seller) -> None:
        options = self._options
        abilities = self.get_abilities(seller.peer)
        typed = {
            "--gpus": (options.gpus, abilities.has_queue),
            "--time": (options.time_limit_s, abilities.has_queue),
            "--retry": (options.may_retry, abilities.has_queue),
            "--tty": (options.has_terminal, abilities.has_streams),
            "--port": (options.ports, abilities.has_streams),
            "--after": (options.after and options.is_detached, abilities.runs_chains),
            "--check": (options.is_checked, abilities.states_conditions),
            "a workspace": (options.idle_s, abilities.takes_steps),
            "--urgent": (options.bid > NO_BID, abilities.has_queue),
        }
        for name, (value, is_supported) in typed.items():
            if value and not is_supported:
                raise seller.make_problem(TOO_OLD.format(name))
        terms = self.terms[seller.peer]
        if (options.gpus or 0) > terms.gpus:
            remedy = "its owner grants GPUs by `econode peers --grant NAME --gpu`"
            raise seller.make_problem(f"it gives you {format_count(terms.gpus, 'GPU')}", remedy)
        if options.time_limit_s > terms.time_limit_s > 0:
            limit = render_duration(1_000 * terms.time_limit_s)
            raise seller.make_problem(f"it stops a command after {limit}", "lower --time")

    def _check_driver(self, seller: Seller, description: bytes) -> None:
        """With `--gpus`, refuse packages that could not use the GPU. Without it, warn of them."""
        if (cuda := self.terms[seller.peer].cuda) is None or self._options.gpus == 0:
            return
        from econode.environments.cuda_needs import explain_cuda_mismatch  # slow to import

        if (mismatch := explain_cuda_mismatch(description, cuda)) is None:
            return
        remedy = f"install a build for CUDA {cuda[0]} here, or ask its owner for a newer driver"
        if self._options.gpus:
            raise seller.make_problem(mismatch, remedy)
        self._display.print_status_once(
            f"{seller.name}: {mismatch}, and will find no GPU; {remedy}"
        )

    def announce_limits(self, seller: Seller) -> None:
        if limits := "; ".join(self.describe_limits(seller)):
            self._display.print_status_once(limits)

    def describe_limits(self, seller: Seller) -> Iterator[str]:
        terms = self.terms[seller.peer]
        if limit_s := self._options.time_limit_s or terms.time_limit_s:
            limit = render_duration(1_000 * limit_s)
            yield f"{seller.name} sends TERM after {limit} of run time, and kills a minute later"
        elif not self.get_abilities(seller.peer).has_queue:
            yield f"{seller.name} has an older release: by default it kills a command after a day"
        if self._options.bid > NO_BID and self.rates[seller.peer]:
            multiple = f"{self._options.bid / NO_BID:g} times the rate"
            yield f"it bids {multiple} for the next turn, and pays extra only if others wait"
        elif self._options.bid > NO_BID:
            yield f"work at {seller.name} is free, so --urgent counts only if that machine is yours"
        if terms.gpus and self._options.gpus is None:
            yield f"a command at {seller.name} gets a GPU, and may wait for it; --gpus 0 declines"

    def _may_travel(self, program: str) -> bool:
        """Whether a program is a file of the project, or an included one."""
        location = os.path.abspath(os.fsencode(program))
        scope = self._consent.make_scope(self._consent.proposed)
        tops = scope.root, *scope.list_outside_includes()
        folders = [x for x in list_parents(location) if is_within(os.path.dirname(x), *tops)]
        is_sent = is_within(location, *tops) and not any(map(is_environment, folders))
        return is_sent and not os.path.isdir(location)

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

    def _is_held(self, program: str) -> bool:
        for root in self._consent.list_roots():
            path = os.fsencode(os.path.relpath(program, root))
            results = HeldResults(self._open_project(os.fsencode(root)))
            if any(held.counts and results.is_own(held) for held in results.list_at(path)):
                return True
        return False


def explain_no_seller(problems: Sequence[Problem], program: str = "") -> Problem:
    if problems:
        reasons = "; ".join(problem.detail for problem in problems)
        # The seller cannot know that a name is a file of the project, and 0.5.0 advises any name.
        if not find_toolchain(program) or os.path.isfile(program):
            reasons = re.sub(r"; (--with \S+ )+brings it[^;]*", "", reasons)
        reasons = add_home_versions(reasons, program, os.getcwd())
        remedies = [_guess_mistake(program), *(problem.remedy for problem in problems)]
        return Problem(
            "no-seller",
            f"no partner can run this command. {reasons}",
            remedy=next(filter(None, remedies), ""),
        )
    remedy = (
        "`econode status` shows why. If you have no partner, `econode invite` makes an invitation,"
        " and `econode devnet` lets you try this alone. A partner comes online by `econode up`,"
        " begins to share by `econode share on`, and ends a pause by `econode share resume`"
    )
    return Problem("no-seller", "no partner shares its machine now", remedy=remedy)


def _guess_mistake(program: str) -> str:
    if os.path.isfile(program) and "/" not in program:
        is_python = program.endswith(".py") and not os.access(program, os.X_OK)
        return f"to run your file, write: {'python3 ' if is_python else './'}{program}"
    if os.path.exists(program):
        return ""
    if " " in program:
        return "for a line of shell, write: -- sh -c 'LINE'"
    if "=" in program:
        return "give variables by --env NAME=VALUE"
    if program.startswith("."):
        return f"{program} is not in your folder either"
    if meant := _find_meant_program(program):
        return (
            f"this machine has no {program} either; did you mean {meant}? Otherwise, --with PACKAGE"
            " brings a program from conda-forge"
        )
    return ""


def _find_meant_program(program: str) -> str:
    """A common program of this machine that resembles a missing one; empty if there is none."""
    import difflib
    import shutil

    if "/" in program or shutil.which(program):
        return ""
    installed = [name for name in _COMMON_PROGRAMS if shutil.which(name)]
    if program in _COMMON_PROGRAMS:
        return "python3" if program == "python" and "python3" in installed else ""
    similar = [name for name in installed if abs(len(name) - len(program)) <= 1]
    return "".join(difflib.get_close_matches(program, similar, 1, _TYPO_SIMILARITY))
