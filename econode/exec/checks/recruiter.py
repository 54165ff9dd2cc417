"""Finds the machines that check a job, within the user's consent."""

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from econode.exec import routes
from econode.exec.checks.vote import Witness
from econode.exec.checks.witnesses import SellerWitness, WitnessTask
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.display import YES
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.sending.consent import FolderConsent, note_sellers
from econode.exec.link import NodeLink
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.auction import BidCollector, Ties
from econode.exec.place.candidates import Candidate
from econode.exec.preparation import JobPreparer
from econode.problem import Problem
from econode.schemas.commands import CheckReport, CommandBid, SellerStanding
from econode.text.peer_names import format_peer_name
from econode.text.wording import Message, Text, flag, join

MakeWitness = Callable[[Options, WitnessTask], Witness]
"""Makes a witness of the user's own machine. Raises Problem if that cannot be one."""
_OWN_TOPIC = "checks here"
_BIDS_SECONDS = 2.0
_NO_THIRD = "no third owner's machine can run it"


class Recruiter:
    """The witnesses of one job. Thread-safe; methods raise Problem or OSError.

    A list of sellers in `--on` bounds the witnesses. A single name only chooses the first, unless
    the owner has given it to MCP: there it is the owner's consent.
    """

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        preparer: JobPreparer,
        program: str,
        make_own_witness: MakeWitness | None,
    ) -> None:
        self._options = options
        self._link = link
        self._token = consent.token
        self._preparer = preparer
        self._program = program
        self._make_own_witness = make_own_witness
        if "," not in (options.on or "") and options.interface is not Interface.MCP:
            options = replace(options, on=None)
        self._auction = BidCollector(options, link, program)
        self._ties = Ties(consent.list_sellers())
        self._bids = self._auction.rank(self._ties).bids
        self._asked_s = time.monotonic()
        self.standings: dict[str, SellerStanding] = {}
        self._refusals: dict[str, Text] = {}
        """By PeerId: the reason why a seller cannot run the check."""
        self._may_run_here: bool | None = None
        self._lock = threading.RLock()
        self._reports = 0
        self.report(CheckReport(0))  # to learn the sellers' records

    def report(self, report: CheckReport) -> None:
        """Tell the node how a check has ended, and learn the sellers' records."""
        with self._lock:
            self._reports += 1
            numbered = CheckReport(self._reports, report.passed, report.doubted, report.blamed)
        link = self._link
        response = link.call_patiently(routes.CHECKS, numbered, prefix=link.job)
        self.standings |= {seller.peer: seller for seller in response.sellers}

    def get_owner(self, peer: str) -> str:
        return self.standings[peer].owner if peer in self.standings else peer

    def make_witness(
        self, task: WitnessTask, payload: SellerPayload, shows_errors: bool = False
    ) -> SellerWitness:
        owner = self.get_owner(payload.candidate.peer)
        return SellerWitness(
            self._options, self._preparer.uploader, task, payload, owner, shows_errors
        )

    def choose(self, voting: Sequence[str], failed: Sequence[str] = ()) -> Candidate | None:
        """The best further seller that can run the command. A second one needs another owner, and
        a third has one if possible."""
        owners = set(map(self.get_owner, voting))
        with self._lock:
            for bid in sorted(self._list_bids(), key=lambda x: self.get_owner(x.peer) in owners):
                if bid.obstacle or bid.peer in (*voting, *failed, *self._refusals):
                    continue
                if len(voting) < 2 and self.get_owner(bid.peer) in owners:
                    break
                if payload := self._preparer.payloads.get(bid.peer):
                    return payload.candidate
                try:
                    return self._preparer.placer.check(bid, self._program)
                except Problem as problem:
                    self._refusals[bid.peer] = problem.texts.detail
        return None

    def _list_bids(self) -> list[CommandBid]:
        """Recent bids, since a seller may have gone, or the user may have begun to avoid it."""
        if time.monotonic() > self._asked_s + _BIDS_SECONDS:
            with suppress(Problem):  # the own node restarts
                self._bids = self._auction.rank(self._ties).bids
            self._asked_s = time.monotonic()
        return self._bids

    def recruit(
        self, task: WitnessTask, voting: Sequence[Witness], failed: Sequence[Witness] = ()
    ) -> Witness | Message:
        """A further witness, or the reason why there is none."""
        peers, others = ([witness.peer for witness in each] for each in (voting, failed))
        with self._lock:
            while candidate := self.choose(peers, others):
                if payload := self._admit(task.packed_job, candidate):
                    return self.make_witness(task, payload)
            if len(peers) >= 2 or "" in (*peers, *others):
                return join("; ", [_NO_THIRD, *self._refusals.values()])
            try:
                return self._recruit_own(task)
            except Problem as problem:
                no_second = self._explain_no_second([*peers, *others])
                return join(", and ", (no_second, problem.texts.detail))

    def _admit(self, packed_job: PackedJob, candidate: Candidate) -> SellerPayload | None:
        preparer = self._preparer
        if payload := preparer.payloads.get(candidate.peer):
            return payload
        may_join = preparer.may_join(packed_job, candidate.peer, False, candidate.has_open_question)
        if (agreed := candidate if may_join else preparer.ask_late(packed_job, candidate)) is None:
            reason = f"you have not agreed that {candidate.seller.name} gets all these files"
            self._refusals[candidate.peer] = reason
            return None
        note_sellers(packed_job.shipment.project.history, [agreed.peer])
        return preparer.admit(packed_job, agreed)

    def _explain_no_second(self, taken: Sequence[str]) -> Text:
        reasons = list(self._refusals.values())
        for bid in self._bids:
            if bid.peer not in (*taken, *self._refusals):
                reason = bid.obstacle or "by its invitation, it may have the same owner"
                reasons.append(f"{format_peer_name(bid.peer, bid.name)}: {reason}")
        because = " (" + join("; ", reasons) + ")" if reasons else ""
        return "no second owner's machine can run it" + because

    def _recruit_own(self, task: WitnessTask) -> Witness:
        if self._token:
            raise _refuse("this machine never checks for a token")
        if self._make_own_witness is None:
            raise _refuse("this machine checks only for `econode exec`")
        witness = self._make_own_witness(self._options, task)
        if self._may_run_here is None:
            self._may_run_here = self._agrees_to_run_here(task.shipment.project.history)
        if not self._may_run_here:
            raise _refuse(
                "you have not agreed that this machine runs it too; " + flag("--yes") + " agrees"
            )
        return witness

    def _agrees_to_run_here(self, history: ProjectHistory) -> bool:
        if self._options.is_confirmed or history.get(_OWN_TOPIC) is not None:
            return True
        line = (
            "no second owner's machine can check this command. This machine can: in a sandbox like"
            " a seller's, with a copy of the project"
        )
        display = self._link.display
        with display.lock:
            if not display.can_ask():
                return False
            display.print_status(line)
            if display.ask("Check this project's commands here? [y/N]") not in YES:
                return False
        history.put(_OWN_TOPIC, {b"": b""})
        return True


def _refuse(detail: Text) -> Problem:
    return Problem("unchecked", detail)
