"""Sets up the job, the folder and the sellers, for a single command and for `--each`."""

import os
import secrets
import shlex
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from econode.pool.termination import start_thread
from node.commands.accounts import match_accounts
from node.commands.common import make_printable, shorten
from node.commands.naming import find_peer, get_noted_home
from node.commands.sharing_words import format_peer_name
from node.environments.capturing import capture
from node.features.jobs import routes as job_routes
from node.features.jobs.schemas import (
    NAME_CHARS_MAX,
    REASON_CHARS_MAX,
    JobOrder,
    JobReport,
    JobShown,
)
from node.features.programs import routes
from node.features.programs.commands.display import Meter, describe_reasons, format_bytes
from node.features.programs.commands.link import Link, Seller
from node.features.programs.commands.options import Options
from node.features.programs.schemas import CommandBid
from node.features.sharing.routes import TRUSTED
from node.folders.delivery import Delivery
from node.folders.scanning import IGNORE_FILE, SECRET, Project, Scan
from node.problem import Problem
from node.schemas.needs import format_memory_size
from node.text.quantities import format_count
from protocols.programs.manifest import Kind, count_bytes, list_parents
from protocols.programs.messages import Done, Order, Probe

_PROBE_SECONDS = 15.0
_NOTICE_SECONDS = 2.0
_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O_MAGIC = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def describe_size(scan: Scan) -> str:
    files = [entry for entry in scan.entries.values() if entry.kind is Kind.FILE]
    size = count_bytes(b"".join(entry.content for entry in files))
    return f"{format_count(len(files), 'file')}, {format_bytes(size)}"


def describe_cost(job: JobShown) -> str:
    return f"{sum(machine.paid for machine in job.machines):.2f} credits"


class Launch:
    """One invocation of `econode exec`, with its job and scanned folder. Methods raise Problem."""

    def __init__(self, options: Options, link: Link, project: Project, total: int) -> None:
        self.options = options
        self.link = link
        self.display = link.display
        self.project = project
        self._prefetched_bids: Future[list[CommandBid]] | None = Future()
        start_thread(self._prefetch_bids, self._prefetched_bids)
        self.scan = self.rescan()
        self._environment = self._capture_environment()
        self._trusted = link.call(TRUSTED).peers
        self._attempt = secrets.token_hex(16)
        name = make_printable(shlex.join(options.argv))[:NAME_CHARS_MAX]
        order = JobOrder(self._attempt, name, "exec", total=total, budget=options.budget)
        link.job = link.call(job_routes.OPEN, order).id
        self.job = shorten(link.job)

    def _capture_environment(self) -> bytes:
        notice = threading.Timer(
            _NOTICE_SECONDS, self.display.print_status, ["listing your packages, once"]
        )
        notice.start()
        try:
            variables = os.environ | self.options.variables
            return capture(
                self.project.folder, variables, self.options.argv[0], self.display.print_status
            )
        finally:
            notice.cancel()

    def rescan(self) -> Scan:
        return self.project.scan(Meter(self.display, "reading").add)

    def report(self, reason: str = "", **counts: Any) -> JobShown:
        report = JobReport(
            self._attempt, reason=make_printable(reason)[:REASON_CHARS_MAX], **counts
        )
        return self.link.call(job_routes.REPORT, report)

    # --- sellers ----------------------------------------------------------------------------------

    def _prefetch_bids(self, bids: "Future[list[CommandBid]]") -> None:
        try:
            bids.set_result(self._ask_bids())
        except Exception as error:  # the main thread raises it
            bids.set_exception(error)

    def list_bids(self) -> list[CommandBid]:
        """The bids of the sellers that `--on` allows, the best first."""
        prefetched = self._prefetched_bids
        self._prefetched_bids = None
        known_sellers = self.project.history.read("sellers")

        def rank(bid: CommandBid) -> tuple[bool, bool, bool, float]:
            cores = self.options.cores or max(1, bid.free_cores)
            is_new = bid.peer.encode() not in known_sellers
            return bid.free_cores < cores, bid.rate > 0, is_new, bid.rank / cores

        return sorted(prefetched.result() if prefetched else self._ask_bids(), key=rank)

    def _ask_bids(self) -> list[CommandBid]:
        if (partner := self.options.on) is None:
            return list(self.link.call(routes.BIDS).bids)
        nicknamed = find_peer(partner)
        # This node's own name means a partner with the same host name.
        if nicknamed != partner and nicknamed != get_noted_home().load_peer_id():
            partner = nicknamed
        is_peer_id = partner.startswith("12D3KooW") and len(partner) == 52
        bids = self.link.call(routes.BIDS, seller=partner if is_peer_id else None).bids
        # A name that a peer claims will do, since the user is shown who runs the command.
        matches = [bid for bid in bids if _matches_name(bid, partner)]
        if len(matches) != 1:
            sellers = ", ".join(format_peer_name(bid.peer, bid.name) for bid in bids) or "none"
            detail = f"expected one sharing partner named {self.options.on!r}, found {len(matches)}"
            remedy = "see `econode status`" if is_peer_id else f"name one of these: {sellers}"
            raise Problem("no-seller", detail, remedy=remedy)
        return matches

    def make_seller(self, bid: CommandBid) -> Seller:
        return Seller(self.link, bid.peer, format_peer_name(bid.peer, bid.name))

    def check(self, bid: CommandBid, program: str) -> None:
        """Raise Problem if it can be known that the command would not run there."""
        seller = self.make_seller(bid)
        if bid.obstacle:
            raise seller.make_problem(bid.obstacle)
        if (self.options.cores or 1) > bid.cores:
            raise seller.make_problem(f"it shares only {format_count(bid.cores, 'core')}")
        if self.options.memory_bytes > bid.memory_bytes:
            raise seller.make_problem(
                f"it gives a command at most {format_memory_size(bid.memory_bytes)}"
            )
        needed, machine = self._find_requirements(program)
        probe = Probe(
            os.fsencode(needed), os.fsencode(self.project.folder), machine, self._environment
        )
        seller.with_timeout(_PROBE_SECONDS).ask(probe, Done)

    def _find_requirements(self, program: str) -> tuple[str, str]:
        """The program that the seller must have, and the architecture; each may be empty."""
        if "/" not in program or os.fsencode(os.path.relpath(program)) not in self.scan.entries:
            return program, ""
        with open(program, "rb") as file:
            head = file.read(256)
        if head.startswith(b"#!") and (words := os.fsdecode(head[2:].split(b"\n")[0]).split()):
            uses_env = words[0].endswith("/env") and len(words) == 2
            return words[1] if uses_env else words[0], ""
        if head.startswith(b"\x7fELF"):
            return "", _ELF_MACHINES.get(head[18:20], "another processor")
        return "", "macOS" if head.startswith(_MACH_O_MAGIC) else ""

    def confirm(self, bids: Sequence[CommandBid]) -> None:
        """Ask before the folder first goes to a seller."""
        history = self.project.history
        new_bids = [bid for bid in bids if history.get("sellers", bid.peer.encode()) is None]
        already_reported = history.read("left")
        referenced = {os.fsencode(os.path.normpath(word)) for word in self.options.argv[1:]}
        referenced.update(*map(list_parents, list(referenced)))
        excluded = {
            path: reason
            for path, reason in self.scan.left.items()
            if new_bids or path in referenced or (reason == SECRET and path not in already_reported)
        }
        for bid in new_bids:
            recipient = f"{bid.name} ({bid.peer})" if bid.name else bid.peer
            self.display.print_status(
                f"{self.project.folder} ({describe_size(self.scan)}) goes to {recipient},"
                " who can read it"
            )
        if excluded:
            remedy = f"a line !NAME in {IGNORE_FILE} sends a file"
            self.display.print_status(f"staying here: {describe_reasons(excluded)}; {remedy}")
            history.put("left", dict.fromkeys(excluded, b""))
        if new_bids and not self.options.is_confirmed and not _ask_yes_no("Send it?"):
            remedy = "--yes agrees, and --dry-run lists the files"
            raise Problem("not-confirmed", "the folder was not sent", remedy=remedy)
        history.put("sellers", {bid.peer.encode(): b"" for bid in new_bids})

    # --- runs -------------------------------------------------------------------------------------

    def make_order(self, argv: Sequence[str], variables: Mapping[str, str], **fields: Any) -> Order:
        zone = {"TZ": os.environ["TZ"]} if "TZ" in os.environ else {}
        pairs = {**zone, **variables, **self.options.variables}.items()
        return Order(
            job=bytes.fromhex(self.link.job),
            argv=tuple(map(os.fsencode, argv)),
            path=os.fsencode(self.project.folder),
            environment=self._environment,
            variables={os.fsencode(name): os.fsencode(value) for name, value in pairs},
            **fields,
        )

    def make_delivery(self, seller: Seller, part: str = "") -> Delivery:
        return Delivery(
            self.project, self.job, part, self.options.outputs, seller.peer in self._trusted
        )


def explain_no_seller(problems: Sequence[Problem], program: str = "") -> Problem:
    if problems:
        reasons = "; ".join(problem.detail for problem in problems)
        return Problem(
            "no-seller",
            f"no partner can run this command. {reasons}",
            remedy=_guess_mistake(program),
        )
    remedy = "a partner begins by `econode share on`, or ends a pause by `econode share resume`"
    return Problem("no-seller", "no partner shares its machine now", remedy=remedy)


def _guess_mistake(program: str) -> str:
    if os.path.exists(program):
        return ""
    if " " in program:
        return "for a line of shell, write: -- sh -c 'LINE'"
    if "=" in program:
        return "give variables by --env NAME=VALUE"
    if program.startswith("."):
        return f"{program} is not in your folder either"
    return ""


def _matches_name(bid: CommandBid, text: str) -> bool:
    name = (bid.name or "").removeprefix("~")
    return bool(match_accounts(text, {bid.peer: name}))


def _ask_yes_no(question: str) -> bool:
    """Ask at the terminal, since standard input belongs to the command."""
    with suppress(OSError), open("/dev/tty", "r+b", 0) as terminal:
        if os.isatty(2) and os.tcgetpgrp(terminal.fileno()) == os.getpgrp():
            terminal.write(f"{question} [y/N] ".encode())
            return terminal.readline().strip().lower() in (b"y", b"yes")
    return False
