"""Sends the bundled project through the real `econode exec`, and follows what comes of it.

Node 1 buys. Each stage checks what it reports: the files against a local run, the payment in each
node's ledger file, and the rating at a node that took no part in the trade. With a liar the command
is checked, and the last stage is another node's auction, which the liar must lose.
"""

import base64
import math
import os
import shlex
import shutil
import subprocess
import sys
import time
import venv
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from crdt.direct_reputation import SUMMARY_ADDRESS, decode_summary
from crdt.facts.tabs import TabClaimed
from devnet import ledger_files
from devnet.command_report import TYPED, CommandReport
from devnet.manifest import NodePlan, get_home
from devnet.orchestrator import Devnet
from devnet.processes import build_environment
from econode.exec.summary import Summary
from econode.machine.cache_folder import CACHE_VARIABLE, find_cache
from econode.machine.syncing import write_atomic
from node.calls import routes as call_routes
from node.calls.claims import AT_ONCE_CLAIM_FEES
from node.client.client import NodeClient, connect
from node.exec.routes import BIDS
from node.machine.installation import make_command
from node.problem import Problem
from node.tasks.jobs import routes as job_routes

PROGRAM = Path(__file__).with_name("example") / "train.py"
RESULTS = ("results/loss.csv", "results/loss.svg")
WAIT_S_MAX = 120.0
"""How long each stage may take."""


class FirstCommand:
    """One run of the bundled project on a started devnet whose nodes sell commands."""

    def __init__(self, network: Devnet) -> None:
        self._network = network
        self._nodes = network.plan.nodes
        self._buyer = self._nodes[0]
        self._folder = network.folder / "example"
        self._report = CommandReport(buyer=self._buyer.name)

    def run(self) -> CommandReport:
        """Run all stages. The first that fails ends the run, and is named in the report."""
        began_s = time.monotonic()
        try:
            self._run_stages()
        except Problem as problem:
            self._report.failure = problem.detail
        except (OSError, subprocess.SubprocessError, ledger_files.UnreadableLedger) as error:
            self._report.failure = str(error)
        self._report.seconds = round(time.monotonic() - began_s, 3)
        return self._report

    def _run_stages(self) -> None:
        self._network.wait_for_bids()
        # A devnet that goes on in its old folder has earlier payments and ratings.
        with self._connect(self._buyer) as buyer:
            position = buyer.status().position
            rated = {node: self._count_rated(buyer, node) for node in self._nodes}
        scores = {node: self._read_scores(node) for node in self._nodes[1:]}
        self._copy_project()
        options = ["--check"] if self._network.plan.find_forger() else []
        summary, self._report.output = self._execute(self._buyer, "project", options)
        seller = next(node for node in self._nodes if node.peer_id == summary.partner)
        self._note_award(summary, seller)
        self._check_files(summary)
        self._follow_payment(seller, position)
        if summary.check is not None:
            self._follow_lie(summary.check)
            return
        observer = next(node for node in self._nodes[1:] if node != seller)
        self._report.observer = observer.name
        self._report.score_before_ppm = scores[observer].get(seller.peer_id, 0)
        self._follow_rating(seller, observer, rated[seller])

    # --- the command and its files ----------------------------------------------------------------

    def _copy_project(self) -> None:
        """Make new copies of the project, and run the program itself in one of them."""
        shutil.rmtree(self._folder, ignore_errors=True)
        for name in ("project", "later", "local"):
            (self._folder / name).mkdir(parents=True)
            shutil.copy(PROGRAM, self._folder / name)
        # With an empty environment, nothing is fetched from an index, whichever Python this is.
        venv.create(self._folder / "python", symlinks=True)
        local = [sys.executable, "-I", PROGRAM.name]
        subprocess.run(local, cwd=self._folder / "local", capture_output=True, check=True)

    def _execute(self, buyer: NodePlan, copy: str, options: list[str]) -> tuple[Summary, str]:
        """Run the command in a copy of the project. Also returns its output."""
        summary_path = self._folder / "summary.json"
        output_path = self._folder / "output.txt"
        _, verb, *words = shlex.split(TYPED)
        command = [*make_command("node.cli"), verb, "--yes", "--json", *options, *words]
        with open(summary_path, "wb") as summary_file, open(output_path, "wb") as output_file:
            process = subprocess.Popen(
                command,
                cwd=self._folder / copy,
                env=self._make_environment(buyer),
                stdin=subprocess.DEVNULL,
                stdout=summary_file,
                stderr=output_file,
                start_new_session=True,  # Ctrl-C reaches the devnet alone
            )
        try:
            self._wait("running a command", lambda: process.poll() is not None, "it did not end")
        finally:
            process.kill()
            process.wait()
        lines = output_path.read_text(errors="replace").splitlines()
        if process.returncode:
            raise _fail(f"it ended with {process.returncode}: {' '.join(lines[-3:])}")
        output = " ".join(x for x in lines if not x.startswith("econode: "))
        return msgspec.json.decode(summary_path.read_bytes(), type=Summary), output

    def _make_environment(self, buyer: NodePlan) -> dict[str, str]:
        python = self._folder / "python"
        return build_environment(os.environ) | {
            "ECONODE_HOME": str(get_home(self._network.folder, buyer).path),
            CACHE_VARIABLE: str(self._folder / "cache"),
            "VIRTUAL_ENV": str(python),
            "PATH": os.pathsep.join([str(python / "bin"), *os.get_exec_path()]),
        }

    def _read_bids(self, buyer: NodePlan, summary: Summary) -> tuple[str, ...]:
        with self._connect(buyer) as node:
            notes = node.call(job_routes.SHOW, prefix=summary.job).notes
        return tuple(note for note in notes if "bid of " in note)

    def _note_award(self, summary: Summary, seller: NodePlan) -> None:
        self._report.bids = self._read_bids(self._buyer, summary)
        self._report.seller = seller.name
        self._report.cost = summary.cost

    def _check_files(self, summary: Summary) -> None:
        project = self._folder / "project"
        for name in RESULTS:
            if name not in summary.arrived or not (project / name).is_file():
                raise _fail(f"{name} did not come back")
            if (project / name).read_bytes() != (self._folder / "local" / name).read_bytes():
                raise _fail(f"{project / name} differs from the file of a local run")
        self._report.files = RESULTS
        self._report.folder = _keep_results(project)

    # --- the payment and the rating ---------------------------------------------------------------

    def _follow_payment(self, seller: NodePlan, position: int) -> None:
        with self._connect(self._buyer) as buyer:

            def is_paid() -> bool:
                tabs = [x for x in buyer.call(call_routes.LIST).tabs if x.peer == seller.peer_id]
                dues = [math.ceil(x.total) - x.paid for x in tabs if x.role == "buyer" and x.total]
                return any(due < AT_ONCE_CLAIM_FEES for due in dues)  # the fee is one credit

            self._wait("ordering the payment", is_paid, f"{seller.name} was not paid")
            last = buyer.status().position
        claims: list[dict[int, int]] = []

        def is_in_all_ledgers() -> bool:
            claims[:] = [self._read_claims(node, seller, position, last) for node in self._nodes]
            return bool(claims[0]) and all(each == claims[0] for each in claims)

        self._wait("ordering the payment", is_in_all_ledgers, "the payment was not in all ledgers")
        self._report.paid = sum(claims[0].values())
        self._report.position = max(claims[0])
        self._report.ledgers = len(claims)

    def _read_claims(
        self, node: NodePlan, seller: NodePlan, after: int, last: int
    ) -> dict[int, int]:
        """The seller's pay from the buyer by position, in one node's ledger file.

        Empty until the file reaches the position `last`.
        """
        path = get_home(self._network.folder, node).ledger_path
        history = ledger_files.read_history(path, node.name, self._network.plan.committee)
        if not history.entries or history.entries[-1].position < last:
            return {}
        return {
            entry.position: fact.amount
            for entry, fact in history.facts()
            if isinstance(fact, TabClaimed)
            and (fact.buyer, fact.seller) == (self._buyer.key, seller.key)
            and after < entry.position <= last
        }

    def _follow_rating(self, seller: NodePlan, observer: NodePlan, rated_before: int) -> None:
        def has_spread() -> bool:
            with self._connect(observer) as node:
                has_rating = self._count_rated(node, seller) > rated_before
            return has_rating and self._read_scores(observer).get(seller.peer_id, 0) > 0

        self._wait("gossiping the rating", has_spread, f"{observer.name} got no rating")
        self._report.score_ppm = self._read_scores(observer)[seller.peer_id]

    def _follow_lie(self, check: dict[str, Any]) -> None:
        """Let the honest seller with the highest price buy, once it has heard of the lie."""
        report = self._report
        report.check = check["detail"]
        liar = self._network.plan.find_forger()
        assert liar is not None
        if liar.peer_id not in check["outvoted"]:  # an earlier run on this devnet has caught it
            return
        report.liar = liar.name
        honest = [node for node in self._nodes[1:] if node.role == "agent"]
        buyer = max(honest, key=lambda node: (node.price_base, node.number))

        def has_heard() -> bool:
            with self._connect(buyer) as node:
                bids = {bid.peer: bid for bid in node.call(BIDS).bids if not bid.obstacle}
            do_all_bid = all(x.peer_id in bids for x in (*honest, liar) if x != buyer)
            return do_all_bid and bids[liar.peer_id].loss > 0

        self._wait("gossiping the lie", has_heard, f"{buyer.name} did not hear of the lie")
        summary, _ = self._execute(buyer, "later", [])
        if summary.partner == liar.peer_id:
            raise _fail(f"{liar.name} has won an auction of {buyer.name} after its lie")
        report.later_buyer = buyer.name
        report.later_seller = next(x.name for x in self._nodes if x.peer_id == summary.partner)
        report.later_reason = self._read_bids(buyer, summary)[0].rpartition("; ")[2]

    def _count_rated(self, node: NodeClient, seller: NodePlan) -> int:
        """The seller's delivered work, by the buyer's summary as `node` holds it."""
        published = node.get_data(*SUMMARY_ADDRESS, self._buyer.peer_id).values
        summaries = (decode_summary(base64.b64decode(each.base64)) for each in published)
        tallies = (tally for summary in summaries for tally in summary.tallies)
        return sum(tally.delivered for tally in tallies if tally.seller == seller.key)

    def _read_scores(self, observer: NodePlan) -> dict[str, int]:
        with self._connect(observer) as node:
            return {score.peer_id: score.score_ppm for score in node.reputation().direct}

    def _connect(self, node: NodePlan) -> NodeClient:
        return connect(get_home(self._network.folder, node))

    def _wait(self, step: str, is_done: Callable[[], bool], otherwise: str) -> None:
        self._network.wait_until(step, is_done, WAIT_S_MAX, otherwise)


def _keep_results(project: Path) -> str:
    """Copy the results to the user's cache, since the devnet's own folder is usually removed."""
    kept = find_cache().absolute() / "devnet"
    try:
        for name in RESULTS:
            (kept / name).parent.mkdir(parents=True, exist_ok=True)
            write_atomic(kept / name, (project / name).read_bytes())
    except OSError, Problem:  # as in a container with a read-only root
        return str(project)
    return str(kept)


def _fail(detail: str) -> Problem:
    return Problem("command-failed", detail)
