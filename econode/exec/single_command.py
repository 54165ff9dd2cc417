"""Runs one command at the best seller, as if it ran here.

A command goes to a second seller only after the first has confirmed its withdrawal, so it never
runs at both.
"""

import threading
import time
from contextlib import ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from econode.exec.describe.option import Interface
from econode.exec.job import OpenJob
from econode.exec.pack.packer import Packer
from econode.exec.pack.payload import PackedJob
from econode.exec.place.auction import Ranking, Ties
from econode.exec.place.candidates import Candidate
from econode.exec.place.placer import Placer
from econode.exec.place.ties import read_ties
from econode.exec.run.early_download import EarlyDownload
from econode.exec.run.foreground import attend
from econode.exec.run.purchase import Purchase, announce_award, buy, upload
from econode.exec.run.standard_input import forward_input
from econode.formats.commands.queue_messages import Withdraw, Withdrawn
from econode.problem import Problem

if TYPE_CHECKING:
    from econode.exec.chains.chain import Chain, PlannedChain

_BID_SECONDS = 2.0


class _Award(msgspec.Struct, frozen=True):
    """A bought command, with the `ranking` that it has won."""

    ranking: Ranking
    packed_job: PackedJob
    purchase: Purchase
    chain: "PlannedChain | None"


def run_single(job: OpenJob, placer: Placer, packer: Packer) -> int:
    """Returns the exit code. Raises Problem."""
    ports = None
    with ExitStack() as cleanup:
        with job.fail_on_error():
            if job.options.ports:
                from econode.exec.run.ports import Forwarder  # slow to import

                ports = Forwarder(job.options.ports, cleanup)
            award = _award(job, placer, packer)
        if job.options.is_detached:
            return _detach(job, placer, packer, award)
        # This is slow to import, and the seller is starting the container meanwhile.
        from econode.exec.deliver.ending import INTERRUPTED_EXIT_CODE, deliver

        purchase = award.purchase
        if ports is not None:
            ports.start(purchase.command.seller, purchase.command.run)
        shipment = purchase.payload.shipment
        early = EarlyDownload(
            purchase.command.seller, shipment.project, job.short_id, shipment.baseline
        )
        cleanup.enter_context(closing(early))
        if (ending := attend(job, purchase, early)) is None:
            return INTERRUPTED_EXIT_CODE
        packer.stop_supplying()
        return deliver(job, packer, purchase, ending, early.staging)


def _award(job: OpenJob, placer: Placer, packer: Packer) -> _Award:
    chain = None
    if job.options.after:
        from econode.exec.chains.predecessor import resolve_after  # slow to import

        chain = resolve_after(job)
    ties = read_ties(job, chain.find_seller() if chain else "")
    ranking = job.rank_bids(ties)
    winner = placer.choose(ranking.bids)
    while True:
        award = _buy_at(job, packer, ranking, winner, chain)
        if job.options.is_detached:
            return award
        ties = ties._replace(project_bytes=award.packed_job.size)
        if (better := _wait_or_withdraw(job, placer, packer, award, ties)) is None:
            return award
        ranking, winner = better


def _buy_at(
    job: OpenJob, packer: Packer, ranking: Ranking, winner: Candidate, chain: "Chain | None"
) -> _Award:
    packed_job = packer.pack([winner], chained_jobs=chain.predecessors if chain else ())
    (payload,) = packed_job.payloads
    job.probes.remember(packed_job.shipment.project.history, winner.peer)
    announce_award(job, ranking, payload.candidate, starts_later=chain is not None)
    sent = upload(job, packer, payload)
    planned = chain.plan(sent.payload.shipment, job.consent.typed) if chain else None
    purchase = buy(job, sent, follows=chain is not None)
    sent_job = PackedJob(sent.payload.shipment, [sent.payload], packed_job.variables)
    return _Award(ranking, sent_job, purchase, planned)


def _wait_or_withdraw(
    job: OpenJob, placer: Placer, packer: Packer, award: _Award, ties: Ties
) -> tuple[Ranking, Candidate] | None:
    """Wait until the command leaves the queue. Returns the seller for which it was withdrawn."""
    options, packed_job, command = job.options, award.packed_job, award.purchase.command
    bid = award.purchase.payload.candidate.bid
    if options.idle_s and options.interface is Interface.MCP:
        return None  # an agent needs the id now, and its first step then waits at this seller
    has_choice = options.on is None or "," in options.on
    may_get_rival = has_choice and (len(award.ranking.bids) > 1 or bid.wait_s)
    began_s = time.monotonic()
    while may_get_rival and (progress := command.poll(None)).is_queued:
        job.display.print_status_once(f"{command.seller.name}: {progress.phase}")
        time.sleep(_BID_SECONDS)
        try:
            ranking = job.auction.rank(ties)
            rivals = ranking.list_better(bid, time.monotonic() - began_s)
            allowed = [
                x for x in rivals if packer.may_join(packed_job, x.peer, options.is_confirmed)
            ]
            better = placer.choose(allowed)
        except Problem:  # nobody is better, or the own node restarts
            continue
        # The command may have got its turn since the poll. The seller then withdraws nothing.
        if command.seller.ask(Withdraw((command.run,)), Withdrawn).runs:
            job.display.print_status(f"it leaves the queue of {command.seller.name}")
            return ranking, better
    return None


def _detach(job: OpenJob, placer: Placer, packer: Packer, award: _Award) -> int:
    from econode.exec.run.absence import arrange_absence

    command = award.purchase.command
    try:
        progress = command.poll(None)
        # An empty pipe ties the job to no seller.
        has_input = award.purchase.order.has_input and forward_input(
            command, True, threading.Event()
        )
        may_be_off = award.chain is None or award.chain.announce()
    except (Problem, KeyboardInterrupt) as error:
        if isinstance(error, Problem):
            job.report_abandoned(error.detail)
        command.cancel()
        raise
    if progress.outcome is not None and progress.outcome.failure:
        raise command.seller.make_problem(progress.outcome.failure)
    if progress.is_queued and award.chain is None:
        from econode.exec.run.fallbacks import leave_fallbacks

        try:
            leave_fallbacks(job, placer, packer, award.ranking, award.packed_job, bool(has_input))
        except (Problem, OSError) as error:  # it is queued all the same, so the user needs its id
            job.display.print_status(f"it stays in that queue: {error}")
    send_rest = None
    if supplier := packer.suppliers.get(command.seller.peer):
        from econode.exec.run import late_system  # slow to import

        history = award.packed_job.shipment.project.history
        late_system.note_unsent(history, job.short_id, supplier)
        send_rest = partial(
            late_system.send_rest, history, job.short_id, command, supplier, job.display
        )
    arrange_absence(job, list(packer.payloads.values()), may_be_off, send_rest)
    return 0
