"""Asks for the sellers' bids, ranks them by `award`, and puts that into words."""

import os
from collections.abc import Collection
from concurrent.futures import Future
from typing import NamedTuple

from econode.exec import routes
from econode.exec.describe.options import Options
from econode.exec.link import NodeLink
from econode.exec.place import award
from econode.exec.place.award import AssessedBid, CommandDemand
from econode.functions.termination import start_thread
from econode.problem import Problem
from econode.schemas.commands import CommandBid, CommandBids
from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_count, render_duration
from econode.text.wording import Text, flag

_SETUP_SECONDS = 20.0
"""The usual time for which a project's first run at a seller installs packages."""
USUAL_BYTES_PER_SECOND = 2_500_000


class Ties(NamedTuple):
    """What earlier jobs of a project add to the choice of a seller."""

    known_sellers: Collection[str] = ()
    """Those that have had the project."""
    project_bytes: int = 0
    holder: str = ""
    """The seller of the newest held results. Only a run there continues from them."""
    predecessors_seller: str = ""
    """The seller of the jobs that this one follows. There it can start without this node."""


class BidCollector:
    """Asks for bids on one job; the first time, at once. Methods raise Problem."""

    def __init__(self, options: Options, link: NodeLink, name: str) -> None:
        self._options = options
        self._link = link
        self._name = name
        self._prefetched: Future[CommandBids] | None = Future()
        start_thread(self._prefetch, self._prefetched)

    def _prefetch(self, bids: "Future[CommandBids]") -> None:
        try:
            bids.set_result(self._ask_bids())
        except Exception as error:  # the main thread raises it
            bids.set_exception(error)

    def rank(self, ties: Ties) -> "RankedBids":
        """The present bids of the sellers that `--on` allows."""
        prefetched = self._prefetched
        self._prefetched = None
        return RankedBids(
            self._options, prefetched.result() if prefetched else self._ask_bids(), ties
        )

    def rank_or_ask(self, ties: Ties, is_owner: bool) -> "RankedBids":
        """Like `rank`, but if only bids that take a yes could win, ask the owner about the best."""
        ranking = self.rank(ties)
        if is_owner and (bid := ranking.find_unagreed()) and self._link.display.can_ask():
            from econode.exec.place.agreement import ask_for_agreement  # most runs ask nothing

            is_agreed = ask_for_agreement(self._link, bid, self._options, ties.known_sellers)
            return self.rank(ties) if is_agreed else ranking
        return ranking

    def _ask_bids(self) -> CommandBids:
        options = self._options
        response = self._link.call(
            routes.BIDS,
            on=options.on,
            cores=options.cores,
            urgent=bool(options.bid) or None,
            name=self._name,
            folder=os.getcwdb().decode(errors="replace"),
        )
        if response.on != options.on:  # it would offer all sellers
            detail = "the running node has an older release, which cannot choose by "
            remedy = "upgrade the node, and restart it"
            raise Problem("unexpected-answer", detail + flag("--on"), remedy=remedy)
        for note in response.notes:
            self._link.display.print_status_once(note)
        return response


class RankedBids:
    """One round of `bids`. Those of sellers that may get the project without a question come
    first, and among them the best. It does no I/O."""

    def __init__(self, options: Options, response: CommandBids, ties: Ties) -> None:
        self._options = options
        self.ties = ties
        cores = options.cores or response.busy_cores
        self._demand = CommandDemand(response.core_s, cores, bool(options.bid), options.is_checked)
        bids = self._stated = response.bids
        if any(bid.reader != "listed" or bid.too_dear for bid in bids):
            from econode.exec.place.agreement import withhold_unagreed  # most runs need none

            bids = tuple(withhold_unagreed(bid, options, ties.known_sellers) for bid in bids)
        self.bids = sorted(bids, key=self._rank)

    def find_unagreed(self) -> CommandBid | None:
        """The best bid that takes a yes, if no other could run the command."""
        if any(map(self._could_run, self.bids)):
            return None
        return min(filter(self._could_run, self._stated), key=self._rank, default=None)

    def _rank(self, bid: CommandBid) -> tuple[float, ...]:
        is_preferred = bid.peer == (self.ties.predecessors_seller or self.ties.holder)
        return not is_preferred, not self._is_allowed(bid), self._is_new(bid), *self._score(bid)

    def _is_new(self, bid: CommandBid) -> bool:
        """Whether only `--yes` or `--on` lets the seller read the project."""
        return bid.reader != "listed" and bid.peer not in self.ties.known_sellers

    def _is_allowed(self, bid: CommandBid) -> bool:
        is_first_run = not self.ties.known_sellers
        return self._options.is_confirmed or is_first_run or bid.peer in self.ties.known_sellers

    def _assess(self, bid: CommandBid) -> AssessedBid:
        upload_s = 0.0
        if bid.peer not in self.ties.known_sellers:
            bytes_per_s = bid.bytes_per_s or USUAL_BYTES_PER_SECOND
            upload_s = _SETUP_SECONDS + self.ties.project_bytes / bytes_per_s
        return assess_bid(bid, self._options.cores, upload_s)

    def _score(self, bid: CommandBid) -> tuple[bool, float, int]:
        score = award.compute_score(self._assess(bid), self._demand)
        return not self._could_run(bid), score, -bid.idle_cores

    def _could_run(self, bid: CommandBid) -> bool:
        return not bid.obstacle and bid.cores >= (self._options.cores or 1)

    def list_better(self, winner: CommandBid, waited_s: float) -> list[CommandBid]:
        """The bids for which a waiting command should leave an earlier round's winner."""
        bids = self.bids
        latest = next((x for x in bids if x.peer == winner.peer and not x.obstacle), winner)
        current = self._assess(winner)._replace(wait_s=max(latest.wait_s, waited_s), upload_s=0)
        return [
            bid
            for bid in bids
            if bid.peer != winner.peer
            and self._could_run(bid)
            and award.is_worth_moving(current, self._assess(bid), self._demand)
        ]

    def explain_win(self, winner: CommandBid) -> Text:
        if self._options.on is not None and len(self.bids) == 1:
            return "you chose it"
        if winner.peer == self.ties.predecessors_seller:
            return "it has the job before it"
        behind = self.bids[self.bids.index(winner) + 1 :]
        if not (rivals := list(filter(self._could_run, behind))):
            return "it is the only bidder" if len(self.bids) == 1 else "no other can run it"
        rival = min(rivals, key=self._score)
        if self._score(rival) < self._score(winner):
            name = format_peer_name(rival.peer, rival.name)
            is_holder = winner.peer == self.ties.holder
            cause = "it continues from held results" if is_holder else "it has had this project"
            if not is_holder and self._is_new(rival):
                cause = "it may read your work"
            return f"{cause}, though {name} bids better (" + flag("--on") + " sends it there)"
        if self._score(rival)[1] == self._score(winner)[1] and winner.idle_cores > rival.idle_cores:
            return "it has more idle cores"
        return award.explain_win(self._assess(winner), self._assess(rival), self._demand)

    def describe_bids(self, winner: CommandBid) -> list[str]:
        """One line for each bid, the winner's first."""
        lines = [f"winning {_describe(winner)}; {self.explain_win(winner)}"]
        return lines + [_describe(bid) for bid in self.bids if bid.peer != winner.peer]


def assess_bid(bid: CommandBid, cores: int | None, upload_s: float = 0.0) -> AssessedBid:
    cores = cores or bid.idle_cores
    return AssessedBid(bid.rate, bid.wait_s, cores, bid.speed, upload_s, bid.reputation, bid.loss)


def _describe(bid: CommandBid) -> str:
    name = format_peer_name(bid.peer, bid.name)
    if bid.obstacle:
        return f"no bid of {name}: {bid.obstacle}"
    minutes = -(-bid.wait_s // 60)
    start = f"in about {render_duration(60_000 * minutes)}" if minutes else "at once"
    return (
        f"bid of {name}: {3_600 * bid.rate:,.0f} credits a core-hour, starts {start},"
        f" {format_count(bid.idle_cores, 'idle core')}, speed {bid.speed:.1f},"
        f" {bid.loss:.0%} lost, late or wrong"
    )
