"""Sets up the folder and the sellers, for a single command and for `--each`."""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from econode.environments.captured import Captured
from econode.environments.program_packages import suggest_option
from econode.exec import asking, including, routes, transfer
from econode.exec.auction import find_obstacle
from econode.exec.display import make_reading_meter, shorten
from econode.exec.environment import Environment, EnvironmentPacker, read_target
from econode.exec.link import Seller
from econode.exec.notices import JOBS_NAMED, Notices
from econode.exec.open_job import OpenJob, get_token
from econode.exec.reporting import Reporter
from econode.folders.baseline import Baseline, list_unfetched, note_abandoned, note_unfetched
from econode.folders.consent import note_sellers, read_sellers
from econode.folders.delivery import Delivery
from econode.folders.held import HeldResults
from econode.folders.history import History, locate_history
from econode.folders.judging import Run
from econode.folders.placing import UMASK
from econode.folders.project import Project
from econode.folders.scope import Extra, ExtraKind, Scope, is_within
from econode.folders.shipment import Shipment, pack
from econode.formats.commands.manifest import count_bytes, list_parents
from econode.formats.commands.messages import (
    Done,
    Forget,
    Order,
    Probe,
)
from econode.formats.commands.queue_messages import NO_BID
from econode.formats.commands.revisions import REVISION, SellerAbilities
from econode.problem import Problem
from econode.project.filtering import is_environment
from econode.project.target import Target
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import (
    JobShown,
)
from econode.text.peer_names import format_peer_name
from econode.text.quantities import DAY_MS, format_cost, format_count, render_duration

_SIZE_TOPIC = "size"
_SIZE_STEP_BYTES = 1 << 20
_TOO_OLD = "its release is too old for {}; its owner can upgrade"
_OUTSIDE_INCLUDES = "--include outside the project"
_START_IN_SUBFOLDER = (b"/bin/sh", b"-c", b'cd "./$0" && exec "$@"')
_COMMON_PROGRAMS = (
    *("python3", "python", "pytest", "jupyter", "snakemake", "Rscript", "julia"),
    *("cython", "ipython", "make", "cmake", "gmake", "qmake", "rake"),
    *("bash", "node", "cargo", "java", "ffmpeg"),
)
_TYPO_SIMILARITY = 0.75
_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O_MAGIC = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def describe_cost(job: JobShown) -> str:
    return f"{format_cost(job.cost)} credits"


class Launch:
    """One invocation of `econode exec`, with its job. Methods raise Problem or OSError.

    How much of the project goes depends on the sellers. So `check` them first, and then `prepare`.
    """

    shipment: Shipment

    def __init__(self, job: OpenJob) -> None:
        self.options = job.options
        self.link = job.link
        self.display = job.link.display
        self.consent = job.consent
        self.auction = job.auction
        self.probes = job.probes
        self.report = job.report
        self.note_award = job.note_award
        self.fail_job_on_error = job.fail_on_error
        self._projects: dict[bytes, Project] = {}
        self._targets: dict[str, Target] = {}
        self._only_seller: str | None = None
        self._rates: dict[str, int] = {}
        self._inform_auction()
        self._packer = EnvironmentPacker(self.options, self.display)
        self._environments: dict[str, Environment] = {}
        self.terms: dict[str, Done] = {}
        """The response of each checked seller to its probe."""
        self.job = shorten(self.link.job)

    def close(self) -> None:
        for project in self._projects.values():
            project.close()

    # --- sellers ----------------------------------------------------------------------------------

    def list_bids(self) -> list[CommandBid]:
        """The bids of the sellers that `--on` allows, the best first."""
        return self.auction.list_bids()

    def _inform_auction(self) -> None:
        """Use what earlier runs have left. A scan has to wait for the choice of a seller."""
        roots = (root for root in self.consent.list_roots() if locate_history(root).exists())
        projects = [self._open_project(os.fsencode(root)) for root in roots]
        sizes = (project.history.get(_SIZE_TOPIC) for project in projects)
        self.auction.project_bytes = max((int(size) for size in sizes if size), default=0)
        held = []
        for results in map(HeldResults, projects):
            results.complete_tokens(self._find_token)
            held += [x for x in results.list_all() if x.counts and results.is_own(x)]
        if held:
            self.auction.holder = max(held, key=lambda record: record.held_ns).seller

    def make_seller(self, bid: CommandBid) -> Seller:
        return Seller(self.link, bid.peer, format_peer_name(bid.peer, bid.name))

    def check(self, bid: CommandBid, program: str) -> None:
        """Raise Problem if it can be known that the command would not run there."""
        seller = self.make_seller(bid)
        if obstacle := find_obstacle(bid, self.options.cores, self.options.memory_bytes):
            raise seller.make_problem(obstacle)
        needed, machine = self._find_requirements(program)
        # The environment is chosen for the platform that a first probe reveals.
        self._probe(bid, Probe(b"", self.consent.working_folder, machine, b""))
        if self._packer.describe_tools(self._targets[bid.peer]):
            needed = ""  # an index of conda does not list its packages' programs
        description = self._capture_widest(bid).description
        probe = Probe(os.fsencode(needed), self.consent.working_folder, machine, description)
        self._probe(bid, probe)
        self._check_queue_options(seller)
        abilities = self.get_abilities(bid.peer)
        if abilities.has_queue:
            self._rates[bid.peer] = round(1_000 * bid.rate)
        if not abilities.mounts_includes and self.consent.make_scope(()).list_outside_includes():
            raise seller.make_problem(_TOO_OLD.format(_OUTSIDE_INCLUDES))
        if not abilities.installs_tools and self.options.tools:
            raise seller.make_problem(_TOO_OLD.format("--with"))

    def _probe(self, bid: CommandBid, probe: Probe) -> None:
        response = self.probes.ask(self.make_seller(bid), probe)
        self.terms[bid.peer] = response
        self._targets[bid.peer] = read_target(bid.machine, response)

    def _capture_widest(self, bid: CommandBid) -> Captured:
        """The environment for a seller, with the project's widest root.

        A probe sends this before any question, so outside folders count only once agreed to.
        """
        roots = [extra for extra in self.consent.proposed if extra.kind is ExtraKind.ROOT]
        agreed = self.consent.find_scope([bid.peer]).extras
        return self._packer.capture(
            self.consent.make_scope([*roots, *agreed]), self._targets[bid.peer]
        )

    def get_abilities(self, peer: str) -> SellerAbilities:
        """The abilities of a checked seller's release."""
        return SellerAbilities.from_revision(self.terms[peer].revision)

    def _check_queue_options(self, seller: Seller) -> None:
        options = self.options
        abilities = self.get_abilities(seller.peer)
        is_unsupported = {
            "--gpus": bool(options.gpus) and not abilities.has_queue,
            "--time": bool(options.time_limit_s) and not abilities.has_queue,
            "--retry": options.may_retry and not abilities.has_queue,
            "--tty": options.has_terminal and not abilities.has_streams,
            "--port": bool(options.ports) and not abilities.has_streams,
            "--urgent": options.bid > NO_BID and not abilities.has_queue,
        }
        for name in is_unsupported:
            if is_unsupported[name]:
                raise seller.make_problem(_TOO_OLD.format(name))
        terms = self.terms[seller.peer]
        if (options.gpus or 0) > terms.gpus:
            remedy = "its owner grants GPUs by `econode peers --grant NAME --gpu`"
            raise seller.make_problem(f"it gives you {format_count(terms.gpus, 'GPU')}", remedy)
        if options.time_limit_s > terms.time_limit_s > 0:
            limit = render_duration(1_000 * terms.time_limit_s)
            raise seller.make_problem(f"it stops a command after {limit}", "lower --time")

    def announce_limits(self, seller: Seller) -> None:
        if limits := "; ".join(self.describe_limits(seller)):
            self.display.print_status_once(limits)

    def describe_limits(self, seller: Seller) -> Iterator[str]:
        terms = self.terms[seller.peer]
        if limit_s := self.options.time_limit_s or terms.time_limit_s:
            limit = render_duration(1_000 * limit_s)
            yield f"{seller.name} sends TERM after {limit} of run time, and kills a minute later"
        elif not self.get_abilities(seller.peer).has_queue:
            yield f"{seller.name} has an older release: by default it kills a command after a day"
        if self.options.bid > NO_BID and self._rates[seller.peer]:
            multiple = f"{self.options.bid / NO_BID:g} times the rate"
            yield f"it bids {multiple} for the next turn, and pays extra only if others wait"
        elif self.options.bid > NO_BID:
            yield f"work at {seller.name} is free, so --urgent counts only if that machine is yours"
        if terms.gpus and self.options.gpus is None:
            yield f"a command at {seller.name} gets a GPU, and may wait for it; --gpus 0 declines"

    def arrange_absence(self) -> None:
        """Cover a detached job, say for how long, and print its id."""
        job = self.job
        note_unfetched(self.shipment.project.history, job)
        try:
            lasts_ms = self.link.call(routes.COVER, prefix=self.link.job).lasts_ms
            cover = _describe_cover(lasts_ms)
            if self.options.budget is not None:
                cover += ", within its budget"
        except Problem as problem:  # the job goes on, so the user needs its id
            cover = f"its cover could not be arranged ({problem.detail}), so it may be frozen"
        self.display.print_status(f"this machine may be off now; {cover}")
        self.display.print_status(f"later: `econode job logs {job}`, `econode job fetch {job}`")
        self.display.summary.running = True
        self.display.announce_detached(self.link.job)

    def _may_travel(self, program: str) -> bool:
        """Whether a program is a file of the project, or an included one."""
        location = os.path.abspath(os.fsencode(program))
        scope = self.consent.make_scope(self.consent.proposed)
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
            return program, ""
        with open(program, "rb") as file:
            head = file.read(256)
        if head.startswith(b"#!") and (words := os.fsdecode(head[2:].split(b"\n")[0]).split()):
            uses_env = words[0].endswith("/env") and len(words) == 2
            return words[1] if uses_env else words[0], ""
        if head.startswith(b"\x7fELF"):
            return "", _ELF_MACHINES.get(head[18:20], "another processor")
        return "", "macOS" if head.startswith(_MACH_O_MAGIC) else ""

    def _is_held(self, program: str) -> bool:
        for root in self.consent.list_roots():
            path = os.fsencode(os.path.relpath(program, root))
            results = HeldResults(self._open_project(os.fsencode(root)))
            if any(held.counts and results.is_own(held) for held in results.list_at(path)):
                return True
        return False

    # --- the project ------------------------------------------------------------------------------

    def prepare(self, bids: Sequence[CommandBid], runs_here: bool = False) -> None:
        """Settle with the user what goes to these sellers, scan it, and say what is left out."""
        recipients = {x.peer: f"{x.name} ({x.peer})" if x.name else x.peer for x in bids}
        if len(bids) == 1 and not runs_here:
            self._only_seller = bids[0].peer
        packages = {
            Extra(ExtraKind.PACKAGE, name.encode())
            for bid in bids
            if self.get_abilities(bid.peer).mounts_includes
            for name in self._capture_widest(bid).carried
        }
        self.consent.proposed |= packages
        if self.options.is_confirmed and packages:
            self._agree_to_packages(recipients, packages)
        asking.Question(
            self.display, self.consent, recipients, self.options.is_confirmed, self._open_project
        ).settle(self._pack)
        history = self.shipment.project.history
        size = count_bytes(b"".join(entry.recipe for entry in self.shipment.entries.values()))
        if abs(size - self.auction.project_bytes) > _SIZE_STEP_BYTES:
            history.put(_SIZE_TOPIC, {b"": b"%d" % size})
            self.auction.project_bytes = size
        is_first = note_sellers(history, recipients)
        if bids:
            answered = self.consent.read_answers(recipients)
            for line in self._make_notices().list_before_run(answered, is_first):
                self.display.print_status(line)
            self._abandon_lost_jobs(history)
        self.consent.note_root(self.shipment.scope.root)
        for bid in bids:
            self._environments[bid.peer] = self._pack_environment(bid)
            if not self.get_abilities(bid.peer).keeps_cache:
                self.display.print_status(
                    f"{self.make_seller(bid).name} has an older release: it keeps no ~/.cache,"
                    " and drops what the command writes outside the project"
                )

    def _abandon_lost_jobs(self, history: History) -> None:
        """Stop naming the unfetched jobs that were cancelled, or that the node has forgotten."""
        for short_id in list_unfetched(history)[:JOBS_NAMED]:
            job = self._find_job(short_id)
            if job is None or job.state == "cancelled":
                note_abandoned(history, short_id)

    def _find_job(self, short_id: str) -> JobShown | None:
        try:
            return self.link.call(routes.SHOW, prefix=short_id)
        except Problem as problem:
            if problem.type == "not-found":
                return None
            raise

    def _find_token(self, short_id: str) -> str:
        job = self._find_job(short_id)
        return get_token(job) if job else "unknown"  # it may have been a token's

    def may_join(self, peer: str, is_confirmed: bool = False) -> bool:
        """Whether the user has agreed earlier that this seller gets all of the shipment."""
        shipment = self.shipment
        if peer in self._environments:
            return True
        if shipment.baseline.overlay:  # these are the held results of another seller
            return False
        is_known = is_confirmed or peer in read_sellers(shipment.project.history)
        return is_known and shipment.scope.extras <= self.consent.find_scope([peer]).extras

    def admit(self, bid: CommandBid) -> None:
        """Add a checked seller that `may_join`, after `prepare`."""
        self._environments[bid.peer] = self._pack_environment(bid)

    def _agree_to_packages(self, sellers: Collection[str], packages: set[Extra]) -> None:
        if new := packages - self.consent.read_answers(sellers).keys():
            names = ", ".join(sorted(package.path.decode() for package in new))
            self.display.print_status(f"installed packages that the index lacks go along: {names}")
            self.consent.record(sellers, new, is_agreed=True)

    def _pack_environment(self, bid: CommandBid) -> Environment:
        scope = self.shipment.scope
        if not self.get_abilities(bid.peer).mounts_includes:
            return self._packer.pack(
                scope, self._targets[bid.peer], (), "the seller's release is too old"
            )
        agreed = [name.decode() for name in scope.list_paths(ExtraKind.PACKAGE)]
        refusal = "not agreed to; --yes agrees, and --forget clears a no"
        return self._packer.pack(scope, self._targets[bid.peer], agreed, refusal)

    def _open_project(self, root: bytes) -> Project:
        if root not in self._projects:
            self._projects[root] = Project(
                os.fsdecode(root), self.options.variables, self.consent.token
            )
        return self._projects[root]

    def _pack(self, scope: Scope) -> Shipment:
        self.shipment = pack(
            self._open_project(scope.root),
            scope,
            self._only_seller,
            self.consent.settings.replace_data,
            partial(make_reading_meter, self.display),
        )
        self.display.summary.stayed_home = {
            os.fsdecode(path): omission.name.lower().replace("_", "-")
            for path, omission in sorted(self.shipment.scan.left.items())
        }
        for line in self._make_notices().list_lapsed():
            self.display.print_status(line)
        return self.shipment

    def rescan(self) -> None:
        self._pack(self.shipment.scope)

    def _make_notices(self) -> Notices:
        return Notices(self.shipment, self.consent, self.options.argv)

    def make_reporter(self) -> Reporter:
        return Reporter(self.display, self.shipment.project, self.job, self.consent.working_folder)

    def upload_surroundings(self, seller: Seller) -> bytes:
        """Clear the seller's cache if asked, and send the included files. Returns their recipe."""
        shipment = self.shipment
        abilities = self.get_abilities(seller.peer)
        if self.options.has_fresh_cache and abilities.can_forget:
            seller.ask(Forget(shipment.scope.root, is_cache_only=True), Done)
        if including.list_mounts(shipment) and not abilities.mounts_includes:
            raise seller.make_problem(_TOO_OLD.format(_OUTSIDE_INCLUDES))
        environment = self._environments[seller.peer]
        included = [*shipment.scan.list_included(), *environment.entries.values()]
        source = partial(shipment.open_included_chunks, further_locations=environment.locations)
        return transfer.upload(seller, included, source, self.display)

    # --- runs -------------------------------------------------------------------------------------

    def make_order(
        self, seller: Seller, argv: Sequence[str], variables: Mapping[str, str], **fields: Any
    ) -> Order:
        shipment = self.shipment
        typed = self.options.variables
        zone, zone_rule = including.read_time_zone(typed.get("TZ", os.environ.get("TZ")))
        pairs = {**including.list_cache_variables(shipment), **variables, **typed, "TZ": zone}
        words = tuple(map(os.fsencode, argv))
        working_folder = shipment.baseline.terms.working_folder
        if working_folder and not self.get_abilities(seller.peer).starts_in_subfolder:
            words = (*_START_IN_SUBFOLDER, working_folder, *words)
            working_folder = b""
        environment = self._environments[seller.peer]
        return Order(
            job=bytes.fromhex(self.link.job),
            argv=words,
            path=shipment.scope.root,
            environment=environment.description,
            tools=environment.tools,
            variables={os.fsencode(name): os.fsencode(value) for name, value in pairs.items()},
            revision=REVISION,
            working_folder=working_folder,
            mounts=including.list_mounts(shipment) + environment.mounts,
            zone_rule=zone_rule,
            umask=UMASK & 0o077,
            gpus=self.options.gpus if self.terms[seller.peer].gpus else 0,
            rate=self._rates.get(seller.peer),
            bid=self.options.bid,
            time_limit_s=self.options.time_limit_s,
            may_retry=self.options.may_retry,
            **fields,
        )

    def make_delivery(self, seller: Seller, baseline: Baseline, part: str = "") -> Delivery:
        run = Run(self.job, seller.peer, seller.is_trusted(), baseline, part)
        return Delivery(self.shipment.project, run)


def _describe_cover(lasts_ms: int | None) -> str:
    if lasts_ms is None or lasts_ms > 6.5 * DAY_MS:
        return "the job is covered for a week"
    minutes = lasts_ms // 60_000
    span = format_count(minutes // 60, "hour") if minutes > 120 else format_count(minutes, "minute")
    return f"the cover lasts only {span} at the full rate, and then the job may wait for you"


def explain_no_seller(problems: Sequence[Problem], program: str = "") -> Problem:
    if problems:
        reasons = "; ".join(problem.detail for problem in problems)
        # The seller cannot know that its advice is for a typo, or for a file of the project.
        if _find_meant_program(program) or os.path.isfile(program):
            reasons = reasons.replace(f"; {suggest_option(program)}", "")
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
