"""Finds the machines that check a job, within the user's consent."""

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from econode.exec import routes
from econode.exec.checks.vote import Witness
from econode.exec.checks.witnesses import SellerWitness, Task
from econode.exec.display import YES
from econode.exec.launch import Launch
from econode.exec.place.auction import Auction
from econode.problem import Problem
from econode.schemas.commands import CheckReport, CommandBid, SellerStanding

MakeOwnWitness = Callable[[Launch, Task], Witness]
"""Gives the user's own machine as a witness. Raises Problem if it cannot be one."""
_OWN_TOPIC = "checks here"
_BIDS_SECONDS = 2.0
_NO_THIRD = "no third owner's machine can run it"


class Recruiter:
    """The witnesses of one job. Thread-safe; methods raise Problem or OSError.

    A list of sellers in `--on` bounds the witnesses. A single name only chooses the first.
    """

    def __init__(self, launch: Launch, program: str, make_own: MakeOwnWitness | None) -> None:
        self._launch = launch
        self._program = program
        self._make_own = make_own
        options = launch.options
        if "," not in (options.on or ""):
            options = replace(options, on=None)
        self._auction = Auction(options, launch.link, program, launch.auction.known_sellers)
        self._bids = self._auction.list_bids()
        self._asked_s = time.monotonic()
        self.standings: dict[str, SellerStanding] = {}
        self._refusals: dict[str, str] = {}
        """By PeerId: the reason why a seller cannot run the check."""
        self._may_run_here: bool | None = None
        self._lock = threading.RLock()
        self._reports = 0
        self._ask_standings()

    def _ask_standings(self) -> None:
        try:
            self.report(CheckReport(0))
        except Problem as problem:
            if problem.status not in (404, 405):
                raise
            detail = "the running node has an older release, which cannot check commands"
            raise Problem("unexpected-answer", detail, remedy="restart the node") from None

    def report(self, report: CheckReport) -> None:
        """Tell the node how a check has ended, and learn the sellers' records."""
        with self._lock:
            self._reports += 1
            numbered = CheckReport(self._reports, report.passed, report.doubted, report.blamed)
        link = self._launch.link
        response = link.call_patiently(routes.CHECKS, numbered, prefix=link.job)
        self.standings |= {seller.peer: seller for seller in response.sellers}

    def get_owner(self, peer: str) -> str:
        return self.standings[peer].owner if peer in self.standings else peer

    def make_witness(self, task: Task, bid: CommandBid) -> SellerWitness:
        return SellerWitness(self._launch, task, bid, self.get_owner(bid.peer))

    def choose_bid(self, voting: Sequence[str], failed: Sequence[str] = ()) -> CommandBid | None:
        """The best further seller that can run the command. A second one needs another owner, and
        a third has one if possible."""
        owners = set(map(self.get_owner, voting))
        with self._lock:
            for bid in sorted(self._list_bids(), key=lambda x: self.get_owner(x.peer) in owners):
                if bid.obstacle or bid.peer in (*voting, *failed, *self._refusals):
                    continue
                if len(voting) < 2 and self.get_owner(bid.peer) in owners:
                    break
                try:
                    if bid.peer not in self._launch.packer.environments:
                        self._launch.checker.check(bid, self._program)
                    return bid
                except Problem as problem:
                    self._refusals[bid.peer] = problem.detail
        return None

    def _list_bids(self) -> list[CommandBid]:
        """Recent bids, since a seller may have gone, or the user may have begun to avoid it."""
        if time.monotonic() > self._asked_s + _BIDS_SECONDS:
            with suppress(Problem):  # the own node restarts
                self._bids = self._auction.list_bids()
            self._asked_s = time.monotonic()
        return self._bids

    def recruit(
        self, task: Task, voting: Sequence[Witness], failed: Sequence[Witness] = ()
    ) -> Witness | str:
        """A further witness, or the reason why there is none. The project must be packed."""
        peers, others = ([witness.peer for witness in each] for each in (voting, failed))
        with self._lock:
            while bid := self.choose_bid(peers, others):
                if self._admit(bid):
                    return self.make_witness(task, bid)
            if len(peers) >= 2 or "" in (*peers, *others):
                return "; ".join([_NO_THIRD, *self._refusals.values()])
            try:
                return self._recruit_own(task)
            except Problem as problem:
                return f"{self._explain_no_second([*peers, *others])}, and {problem.detail}"

    def _admit(self, bid: CommandBid) -> bool:
        packer = self._launch.packer
        if bid.peer in packer.environments:
            return True
        if not (packer.may_join(bid.peer) or packer.ask_late(bid)):
            name = self._launch.checker.make_seller(bid).name
            self._refusals[bid.peer] = f"you have not agreed that {name} gets all these files"
            return False
        packer.note_recipients([bid])
        packer.admit(bid)
        return True

    def _explain_no_second(self, taken: Sequence[str]) -> str:
        reasons = list(self._refusals.values())
        for bid in self._bids:
            if bid.peer not in (*taken, *self._refusals):
                name = self._launch.checker.make_seller(bid).name
                reason = bid.obstacle or "by its invitation, it may have the same owner"
                reasons.append(f"{name}: {reason}")
        because = f" ({'; '.join(reasons)})" if reasons else ""
        return f"no second owner's machine can run it{because}"

    def _recruit_own(self, task: Task) -> Witness:
        launch = self._launch
        if launch.consent.token:
            raise _refuse("this machine never checks for a token")
        if self._make_own is None:
            raise _refuse("this machine checks only for `econode exec`")
        witness = self._make_own(launch, task)
        if self._may_run_here is None:
            self._may_run_here = self._agrees_to_run_here()
        if not self._may_run_here:
            raise _refuse("you have not agreed that this machine runs it too; --yes agrees")
        return witness

    def _agrees_to_run_here(self) -> bool:
        history = self._launch.packer.shipment.project.history
        if self._launch.options.is_confirmed or history.get(_OWN_TOPIC) is not None:
            return True
        line = (
            "no second owner's machine can check this command. This machine can: in a sandbox like"
            " a seller's, with a copy of the project"
        )
        display = self._launch.display
        with display.lock:
            if not display.can_ask():
                return False
            display.print_status(line)
            if display.ask("Check this project's commands here? [y/N]") not in YES:
                return False
        history.put(_OWN_TOPIC, {b"": b""})
        return True


def _refuse(detail: str) -> Problem:
    return Problem("unchecked", detail)
