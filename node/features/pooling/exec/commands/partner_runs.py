"""Runs inputs of an attended `--each` at sellers, also on cores that become free later.

A seller with a queue gets as many inputs as it could run when idle, and starts them in fair turns.
An older one cannot give an input back, so it gets only as many as it has free cores.
"""

import os
import threading
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf

from econode.exec import transfer
from econode.exec.link import Seller
from econode.exec.remote import (
    RemoteCommand,
)
from econode.exec.resuming import Item
from econode.exec.sweep_notes import TRANSFERS_AT_ONCE
from econode.folders.project import FileChanged
from econode.formats.commands.queue_messages import Withdraw, Withdrawn
from econode.schemas.commands import CommandBid
from node.features.pooling.exec.commands import inputs
from node.features.pooling.exec.commands.local_runs import LocalRuns
from node.features.pooling.exec.commands.sweep import Sweep
from node.features.pooling.exec.commands.work_list import HOME
from node.features.pooling.exec.commands.workers import TIMED_OUT, HandedOver, Output, Workers
from node.problem import Problem
from protocols.runs.sweeps import MOVES_MAX

_SCOUT_SECONDS = 2.0
_REJOIN_SECONDS = 15.0
"""The time until a seller that has failed is tried again. It doubles with each try."""
_UNREACHABLE_SECONDS_MIN = 20.0
"""An input leaves an unreachable seller for an idle machine after as long as it had run, and at
least this long."""


@dataclass
class _Partner:
    seller: Seller
    manifest: bytes
    included: bytes
    unsent: set[bytes]
    slots: int = 0
    """The workers that were started for it."""
    has_failed: bool = False
    transfers: threading.Semaphore = field(
        default_factory=partial(threading.Semaphore, TRANSFERS_AT_ONCE)
    )


@dataclass(eq=False)
class _Ordered:
    """An input at a seller. `heir` is the machine that gets it if it is withdrawn."""

    item: Item
    command: RemoteCommand
    heir: str | None = None


class PartnerRuns:
    def __init__(self, sweep: Sweep, workers: Workers, local: LocalRuns) -> None:
        self._sweep = sweep
        self._workers = workers
        self._launch = sweep.launch
        self._options = sweep.launch.options
        self._display = sweep.launch.display
        self._local = local
        self._partners: dict[str, _Partner] = {}
        self._ordered: set[_Ordered] = set()
        self._tries = Counter[str]()
        self._next_try_s: dict[str, float] = {}

    def count_slots(self, bid: CommandBid) -> int:
        """The inputs that a checked seller should have at once."""
        if self._launch.checker.get_abilities(bid.peer).has_queue:
            return self._sweep.count_slots(bid, bid.cores)
        running = sum(not command.is_waiting for command in self._list_commands(bid.peer))
        cores = min(bid.cores, bid.free_cores + running * self._sweep.cores)
        return max(0 if self._local.slots else 1, self._sweep.count_slots(bid, cores))

    def _list_commands(self, peer: str) -> list[RemoteCommand]:
        return [x.command for x in self._ordered.copy() if x.command.seller.peer == peer]

    def start(self, bids: Sequence[CommandBid]) -> None:
        for bid in bids:
            self._take_try(bid.peer)
            self._workers.start(bid.peer, partial(self._open_partner, bid))
        self._workers.start(None, self._scout)

    # --- following the sellers' load --------------------------------------------------------------

    def _scout(self) -> None:
        while not self._workers.work_list.wait(_SCOUT_SECONDS):
            bids = []
            with suppress(Problem):  # the node restarts, or the partner of --on has paused
                bids = [bid for bid in self._launch.auction.list_bids() if not bid.obstacle]
            self._relieve_queues(bids)
            for bid in bids:
                try:
                    self._use(bid)
                except (Problem, OSError) as error:
                    self._display.print_status_once(str(error))

    def _take_try(self, peer: str) -> bool:
        if time.monotonic() < self._next_try_s.get(peer, -inf):
            return False
        self._next_try_s[peer] = time.monotonic() + _REJOIN_SECONDS * 2 ** self._tries[peer]
        self._tries[peer] += 1
        return True

    def _use(self, bid: CommandBid) -> None:
        """Give a seller more inputs if it has room, or have it join."""
        launch = self._launch
        workers = self._workers.work_list.count_workers(bid.peer)
        if partner := self._partners.get(bid.peer):
            if workers < partner.slots and self._take_try(bid.peer):  # it has failed some
                partner.slots = workers
            if workers or partner.slots or not partner.has_failed:
                self._add_workers(partner, bid)
                return
            del self._partners[bid.peer]  # it may have lost the files
        elif workers or not self._take_try(bid.peer):
            return
        if not launch.packer.may_join(bid.peer):
            return
        launch.checker.check(bid, self._sweep.program)
        launch.packer.admit(bid)
        self._display.print_status(f"{launch.checker.make_seller(bid).name} joins the job")
        if self._local.shares_real_folder:
            self._display.print_status_once("its runs get only the files that --dry-run lists")
        self._sweep.announce_hidden_inputs()
        self._workers.start(bid.peer, partial(self._open_partner, bid, is_late=True))

    def _add_workers(self, partner: _Partner, bid: CommandBid) -> None:
        def work() -> None:
            run = partial(self._run_remotely, partner)
            self._workers.process_items(bid.peer, f"at {partner.seller.name}", run)
            partner.has_failed = True  # or else the job is over

        for _ in range(self.count_slots(bid) - partner.slots):
            partner.slots += 1
            self._workers.start(bid.peer, work)

    def _relieve_queues(self, bids: Sequence[CommandBid]) -> None:
        """Withdraw as many waiting inputs as idle machines can start now."""
        room = Counter({HOME: self._workers.work_list.count_idle(HOME)})
        for bid in bids:
            if not any(command.is_waiting for command in self._list_commands(bid.peer)):
                free_slots = self._sweep.count_slots(bid, bid.free_cores)
                room[bid.peer] = min(free_slots, self._workers.work_list.count_idle(bid.peer))
        for ordered in self._ordered.copy():
            seller = ordered.command.seller
            abilities = self._launch.checker.get_abilities(seller.peer)
            may_move = ordered.item.moves < MOVES_MAX and abilities.has_queue
            heirs = [x for x in +room if x not in {seller.peer, *ordered.item.failed_machines}]
            if ordered.command.is_waiting and may_move and heirs:
                ordered.heir = heirs[0]
                with suppress(Problem):  # its own thread deals with an unreachable seller
                    if _withdraw(seller.with_timeout(0), ordered.command.run):
                        room[ordered.heir] -= 1

    # --- running ----------------------------------------------------------------------------------

    def _open_partner(self, bid: CommandBid, is_late: bool = False) -> None:
        seller = self._launch.checker.make_seller(bid)
        self._launch.checker.announce_limits(seller)
        common = dict(self._sweep.division.common)
        try:
            included = self._launch.packer.upload_surroundings(seller)
        except Problem as problem:
            self._display.print_status(problem.detail)
            return
        manifest = None
        while manifest is None:
            try:
                manifest = transfer.upload(
                    seller, common.values(), self._local.open_chunks, self._display
                )
            except FileChanged as changed:
                if is_late:  # the earlier runs had that file
                    cause = f"{os.fsdecode(changed.path)} has changed since the start"
                    self._display.print_status_once(f"{seller.name} gets no inputs: {cause}")
                    return
                del common[changed.path]  # a run on this machine writes it, so it is an output
                message = f"{os.fsdecode(changed.path)} is being written here, so partners lack it"
                self._display.print_status_once(message)
            except Problem as problem:
                self._display.print_status(problem.detail)
                return
        unsent = self._sweep.division.common.keys() - common.keys()
        partner = _Partner(seller, manifest, included, unsent)
        self._add_workers(partner, bid)
        self._partners[bid.peer] = partner

    def _run_remotely(self, partner: _Partner, item: Item, output: Output) -> str:
        launch = self._launch
        give_up = partial(self._give_up_if_idle, partner.seller, time.monotonic())
        seller = replace(partner.seller, on_unreachable=give_up)
        input_entries = self._sweep.division.get_own(item.path)
        with partner.transfers:
            manifests = (
                partner.manifest,
                transfer.upload(seller, input_entries.values(), self._local.open_chunks, None),
            )
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        order = launch.orders.make_order(
            seller,
            argv,
            variables,
            manifests=manifests,
            included=partner.included,
            is_one_of_many=True,
        )
        command = RemoteCommand(seller)
        command.buy(order, self._sweep.cores, self._options)
        ordered = _Ordered(item, command)
        self._ordered.add(ordered)
        try:
            outcome = command.follow(
                lambda stream, data: output[stream].write(data),
                lambda phase: self._display.print_status_once(f"{seller.name}: {phase}"),
            )
        finally:
            self._ordered.discard(ordered)
            command.cancel()
        assert outcome is not None
        if outcome.exit_code is None:
            if ordered.heir is not None and _withdraw(seller, command.run):
                raise HandedOver(ordered.heir)
            command.release()
            if self._options.time_limit_s and outcome.failure.startswith(TIMED_OUT):
                return TIMED_OUT  # it would on another machine, too
            raise command.find_problem() or Problem(
                "run-failed", f"{seller.name}: {outcome.failure}"
            )
        baseline = self._sweep.make_baseline(item, partner.unsent)
        with partner.transfers, self._workers.stop_if_undelivered(item):
            delivery = launch.make_delivery(seller, baseline, str(item.number))
            report = command.fetch(outcome, delivery, None)
        return self._workers.conclude(report, outcome.exit_code)

    def _give_up_if_idle(self, seller: Seller, began_s: float, unreachable_s: float) -> None:
        ran_s = time.monotonic() - began_s - unreachable_s
        is_overdue = unreachable_s >= max(_UNREACHABLE_SECONDS_MIN, ran_s)
        if self._workers.work_list.is_stopped or (
            is_overdue and self._workers.work_list.has_idle_elsewhere(seller.peer)
        ):
            raise seller.make_problem("it cannot be reached")


def _withdraw(seller: Seller, run: bytes) -> bool:
    """Whether the seller confirms that the run has not started, and never will."""
    return run in seller.ask(Withdraw((run,)), Withdrawn).runs
