"""Runs one command at the best seller, as if it ran here.

A command goes to a second seller only after the first has confirmed its withdrawal, so it never
runs at both.
"""

import threading
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from econode.exec import routes
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.folders.project import FileChanged
from econode.exec.folders.sending.consent import FolderConsent, note_sellers
from econode.exec.formats.queue_messages import Withdraw, Withdrawn
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.auction import RankedBids
from econode.exec.place.candidates import Candidate
from econode.exec.preparation import JobPreparer
from econode.exec.run.early_download import EarlyDownload
from econode.exec.run.foreground import attend
from econode.exec.run.purchase import CommandPurchase, announce_award, buy
from econode.exec.run.standard_input import forward_input
from econode.exec.run.upload import UploadedPayload
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.schemas.starts import StartPlan

if TYPE_CHECKING:
    from econode.exec.chains.chain import JobChain, PlannedChain

_BID_SECONDS = 2.0
_SCANS_MAX = 3


class _Award(msgspec.Struct, frozen=True):
    """A bought command, with the `ranking` that it has won."""

    ranking: RankedBids
    packed_job: PackedJob
    purchase: CommandPurchase
    chain: "PlannedChain | None"


class SingleCommand:
    """Leads one command through the stages. Methods raise Problem or OSError."""

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        status: JobStatus,
        preparer: JobPreparer,
    ) -> None:
        self._options = options
        self._link = link
        self._display = link.display
        self._consent = consent
        self._status = status
        self._preparer = preparer

    def run(self) -> int:
        """Returns the exit code."""
        options, link = self._options, self._link
        ports = None
        with ExitStack() as cleanup:
            with self._status.fail_on_error():
                if options.ports:
                    from econode.exec.run.ports import Forwarder  # slow to import

                    ports = Forwarder(options.ports, cleanup)
                award = self._award()
            if options.is_detached:
                return self._detach(award)
            # This is slow to import, and the seller is starting the container meanwhile.
            from econode.exec.deliver.ending import INTERRUPTED_EXIT_CODE, deliver

            purchase = award.purchase
            seller, shipment = purchase.command.seller, purchase.payload.shipment
            if ports is not None:
                ports.start(seller, purchase.command.run)
            early = EarlyDownload(seller, shipment.project, link.short_id, shipment.baseline)
            cleanup.enter_context(closing(early))
            if (ending := attend(purchase, early, self._status.report_abandoned)) is None:
                return INTERRUPTED_EXIT_CODE
            self._preparer.uploader.stop_supplying()
            return deliver(options, link, self._consent, purchase, ending, early.staging)

    def _award(self) -> _Award:
        preparer = self._preparer
        chain = None
        if self._options.after:
            from econode.exec.chains.predecessor import resolve_after  # slow to import

            chain = resolve_after(self._options, self._link, self._status, preparer.open_project)
        ranking = preparer.rank_bids(chain.find_seller() if chain else "")
        winner = preparer.placer.choose(ranking.bids)
        while True:
            award = self._buy_at(ranking, winner, chain)
            if self._options.is_detached or (better := self._wait_or_withdraw(award)) is None:
                return award
            ranking, winner = better

    def _buy_at(self, ranking: RankedBids, winner: Candidate, chain: "JobChain | None") -> _Award:
        options, link = self._options, self._link
        packed = self._preparer.pack([winner], chained_jobs=chain.predecessors if chain else ())
        (payload,) = packed.payloads
        self._preparer.probes.remember(packed.shipment.project.history, winner.peer)
        announce_award(options, link, ranking, payload.candidate, starts_later=chain is not None)
        self._status.replace_notes(ranking.describe_bids(winner.bid))
        sent = self._upload(payload)
        planned = chain.plan(sent.payload.shipment, self._consent.typed) if chain else None
        purchase = buy(options, link, sent, follows=chain is not None)
        packed = PackedJob(sent.payload.shipment, [sent.payload], packed.variables)
        return _Award(ranking, packed, purchase, planned)

    def _upload(self, payload: SellerPayload) -> UploadedPayload:
        """A file may change between the scan and its upload. The project is then scanned again."""
        for _ in range(_SCANS_MAX - 1):
            with suppress(FileChanged):
                return self._preparer.uploader.upload(payload)
            payload = self._preparer.rescan(payload)
        return self._preparer.uploader.upload(payload)

    def _wait_or_withdraw(self, award: _Award) -> tuple[RankedBids, Candidate] | None:
        """Wait until the command leaves the queue. Returns the seller that it has left for."""
        options, command = self._options, award.purchase.command
        bid = award.purchase.payload.candidate.bid
        ties = award.ranking.ties._replace(project_bytes=award.packed_job.size)
        if options.idle_s and options.interface is Interface.MCP:
            return None  # an agent needs the id now, and its first step then waits at this seller
        has_choice = options.on is None or "," in options.on
        may_get_rival = has_choice and (len(award.ranking.bids) > 1 or bid.wait_s)
        began_s = time.monotonic()
        while may_get_rival and (progress := command.poll(None)).is_queued:
            self._display.print_status_once(f"{command.seller.name}: {progress.phase}")
            time.sleep(_BID_SECONDS)
            try:
                ranking = self._preparer.auction.rank(ties)
                rivals = ranking.list_better(bid, time.monotonic() - began_s)
                better = self._preparer.placer.choose(self._list_allowed(award, rivals))
            except Problem:  # nobody is better, or the own node restarts
                continue
            # The command may have got its turn since the poll. The seller then withdraws nothing.
            if command.seller.ask(Withdraw((command.run,)), Withdrawn).runs:
                self._display.print_status(f"it leaves the queue of {command.seller.name}")
                return ranking, better
        return None

    def _list_allowed(self, award: _Award, bids: Iterable[CommandBid]) -> list[CommandBid]:
        packed, is_confirmed = award.packed_job, self._options.is_confirmed
        return [bid for bid in bids if self._preparer.may_join(packed, bid.peer, is_confirmed)]

    def _detach(self, award: _Award) -> int:
        from econode.exec.run.absence import arrange_absence

        link, command = self._link, award.purchase.command
        try:
            progress = command.poll(None)
            # An empty pipe ties the job to no seller.
            has_input = award.purchase.order.has_input and forward_input(
                command, True, threading.Event()
            )
            may_be_off = award.chain is None or award.chain.announce()
        except (Problem, KeyboardInterrupt) as error:
            if isinstance(error, Problem):
                self._status.report_abandoned(error.detail)
            command.cancel()
            raise
        if progress.outcome is not None and progress.outcome.failure:
            raise command.seller.make_problem(progress.outcome.failure)
        if progress.is_queued and award.chain is None:
            try:
                self._leave_fallbacks(award, bool(has_input))
            except (Problem, OSError) as error:  # it is still queued, so the user needs its id
                self._display.print_status(f"it stays in that queue: {error}")
        send_rest = None
        if supplier := self._preparer.uploader.suppliers.get(command.seller.peer):
            from econode.exec.run import late_system  # slow to import

            history = award.packed_job.shipment.project.history
            late_system.note_unsent(history, link.short_id, supplier)
            send_rest = partial(
                late_system.send_rest, history, link.short_id, command, supplier, self._display
            )
        payloads = list(self._preparer.payloads.values())
        arrange_absence(self._options, link, self._consent, payloads, may_be_off, send_rest)
        return 0

    def _leave_fallbacks(self, award: _Award, has_input: bool) -> None:
        """Let the node move a queued command, and say whether it can if there is another seller."""
        from econode.exec.run.fallbacks import explain_immovable, is_equal, make_fallback

        options, link, preparer = self._options, self._link, self._preparer
        bought = award.purchase.payload
        others = (bid for bid in award.ranking.bids if bid.peer != bought.candidate.peer)
        if not (rivals := self._list_allowed(award, others)):
            return
        if obstacle := explain_immovable(bought, has_input):
            self._display.print_status(f"it stays in that queue, since {obstacle}")
            return
        usable = []
        for bid in rivals:
            with suppress(Problem):  # the auction would have passed over it, too
                rival = preparer.placer.check(bid, options.argv[0])
                usable += [rival] if is_equal(options, rival, bought.candidate) else []
        if not usable:
            return
        payloads = [*(preparer.admit(award.packed_job, rival) for rival in usable), bought]
        fallbacks = tuple(make_fallback(options, link, preparer.uploader, x) for x in payloads)
        note_sellers(bought.shipment.project.history, [rival.peer for rival in usable])
        link.call(routes.PLAN_START, StartPlan(spares=fallbacks), prefix=link.job)
        names = ", ".join(rival.seller.name for rival in usable)
        line = f"while your node is on, it moves to {names} if that is free first"
        self._display.print_status(line)
