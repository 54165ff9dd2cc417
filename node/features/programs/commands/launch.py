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
from node.commands.common import make_printable, shorten
from node.commands.naming import find_peer
from node.commands.sharing_words import tell_name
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
from node.features.programs.commands.display import Meter, describe_reasons, tell_bytes
from node.features.programs.commands.link import Link, Seller
from node.features.programs.commands.options import Options
from node.features.programs.schemas import CommandBid
from node.features.sharing.routes import TRUSTED
from node.folders.delivery import Delivery
from node.folders.scanning import IGNORE_FILE, SECRET, Project, Scan
from node.problem import Problem
from node.schemas.needs import tell_count, tell_size
from node.text.quantities import Unclear
from protocols.programs.manifest import Kind, count_bytes, list_parents
from protocols.programs.messages import Done, Order, Probe

_PROBE_SECONDS = 15.0
_NOTICE_SECONDS = 2.0
_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def describe_size(scan: Scan) -> str:
    files = [entry for entry in scan.entries.values() if entry.kind is Kind.FILE]
    size = count_bytes(b"".join(entry.content for entry in files))
    return f"{tell_count(len(files), 'file')}, {tell_bytes(size)}"


def describe_cost(job: JobShown) -> str:
    return f"{sum(each.paid for each in job.machines):.2f} credits"


class Launch:
    """Methods raise Problem."""

    def __init__(self, options: Options, link: Link, project: Project, total: int) -> None:
        self.options = options
        self.link = link
        self.display = link.display
        self.project = project
        self._first_bids: Future[list[CommandBid]] | None = Future()
        start_thread(self._ask_early, self._first_bids)
        self.scan = self.rescan()
        self._environment = self._capture_environment()
        self._trusted = link.call(TRUSTED).peers
        self._attempt = secrets.token_hex(16)
        name = make_printable(shlex.join(options.argv))[:NAME_CHARS_MAX]
        order = JobOrder(self._attempt, name, "exec", total=total, budget=options.budget)
        link.job = link.call(job_routes.OPEN, order).id
        self.job = shorten(link.job)

    def _capture_environment(self) -> bytes:
        notice = threading.Timer(_NOTICE_SECONDS, self.display.say, ["listing your packages, once"])
        notice.start()
        try:
            variables = os.environ | self.options.variables
            return capture(self.project.folder, variables, self.options.argv[0], self.display.say)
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

    def _ask_early(self, bids: "Future[list[CommandBid]]") -> None:
        try:
            bids.set_result(self._ask_bids())
        except Exception as error:  # the main thread raises it
            bids.set_exception(error)

    def list_bids(self) -> list[CommandBid]:
        """The bids of the sellers that `--on` allows, the best first."""
        first = self._first_bids
        self._first_bids = None
        known = self.project.history.read("sellers")

        def rank(bid: CommandBid) -> tuple[bool, bool, bool, float]:
            cores = self.options.cores or max(1, bid.free_cores)
            is_new = bid.peer.encode() not in known
            return bid.free_cores < cores, bid.rate > 0, is_new, bid.rank / cores

        return sorted(first.result() if first else self._ask_bids(), key=rank)

    def _ask_bids(self) -> list[CommandBid]:
        if (named := self.options.on) is None:
            return list(self.link.call(routes.BIDS).bids)
        with suppress(Unclear):  # a name that a peer claims will do, since the user is shown who
            named = find_peer(named)
        is_whole = named.startswith("12D3KooW") and len(named) == 52
        bids = self.link.call(routes.BIDS, seller=named if is_whole else None).bids
        found = [bid for bid in bids if _is_named(bid, named)]
        if len(found) != 1:
            sellers = ", ".join(tell_name(bid.peer, bid.name) for bid in bids) or "none"
            detail = f"expected one sharing partner named {self.options.on!r}, found {len(found)}"
            remedy = "see `econode status`" if is_whole else f"name one of these: {sellers}"
            raise Problem("no-seller", detail, remedy=remedy)
        return found

    def reach(self, bid: CommandBid) -> Seller:
        return Seller(self.link, bid.peer, tell_name(bid.peer, bid.name))

    def check(self, bid: CommandBid, program: str) -> None:
        """Raise Problem if it can be known that the command would not run there."""
        seller = self.reach(bid)
        if bid.obstacle:
            raise seller.blame(bid.obstacle)
        if (self.options.cores or 1) > bid.cores:
            raise seller.blame(f"it shares only {tell_count(bid.cores, 'core')}")
        if self.options.memory_bytes > bid.memory_bytes:
            raise seller.blame(f"it gives a command at most {tell_size(bid.memory_bytes)}")
        needed, machine = self._inspect(program)
        probe = Probe(
            os.fsencode(needed), os.fsencode(self.project.folder), machine, self._environment
        )
        seller.wait_at_most(_PROBE_SECONDS).ask(probe, Done)

    def _inspect(self, program: str) -> tuple[str, str]:
        """The program that the seller must have, and the architecture; each may be empty."""
        if "/" not in program or os.fsencode(os.path.relpath(program)) not in self.scan.entries:
            return program, ""
        with open(program, "rb") as file:
            head = file.read(256)
        if head.startswith(b"#!") and (words := os.fsdecode(head[2:].split(b"\n")[0]).split()):
            is_searched = words[0].endswith("/env") and len(words) == 2
            return words[1] if is_searched else words[0], ""
        if head.startswith(b"\x7fELF"):
            return "", _ELF_MACHINES.get(head[18:20], "another processor")
        return "", "macOS" if head.startswith(_MACH_O) else ""

    def confirm(self, bids: Sequence[CommandBid]) -> None:
        """Ask before the folder first goes to a seller."""
        history = self.project.history
        new = [bid for bid in bids if history.get("sellers", bid.peer.encode()) is None]
        told = history.read("left")
        named = {os.fsencode(os.path.normpath(word)) for word in self.options.argv[1:]}
        named.update(*map(list_parents, list(named)))
        left = {
            path: reason
            for path, reason in self.scan.left.items()
            if new or path in named or (reason == SECRET and path not in told)
        }
        for bid in new:
            who = f"{bid.name} ({bid.peer})" if bid.name else bid.peer
            self.display.say(
                f"{self.project.folder} ({describe_size(self.scan)}) goes to {who}, who can read it"
            )
        if left:
            remedy = f"a line !NAME in {IGNORE_FILE} sends a file"
            self.display.say(f"staying here: {describe_reasons(left)}; {remedy}")
            history.put("left", dict.fromkeys(left, b""))
        if new and not self.options.is_confirmed and not _ask("Send it?"):
            remedy = "--yes agrees, and --dry-run lists the files"
            raise Problem("not-confirmed", "the folder was not sent", remedy=remedy)
        history.put("sellers", {bid.peer.encode(): b"" for bid in new})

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


def _is_named(bid: CommandBid, text: str) -> bool:
    part = text.strip("…. ")
    is_part = len(part) >= 6 and (bid.peer.startswith(part) or bid.peer.endswith(part))
    return is_part or (bid.name or "~").lstrip("~").casefold() == (
        text.lstrip("~").casefold() or None
    )


def _ask(question: str) -> bool:
    """Ask at the terminal, since standard input belongs to the command."""
    with suppress(OSError), open("/dev/tty", "r+b", 0) as terminal:
        if os.isatty(2) and os.tcgetpgrp(terminal.fileno()) == os.getpgrp():
            terminal.write(f"{question} [y/N] ".encode())
            return terminal.readline().strip().lower() in (b"y", b"yes")
    return False
