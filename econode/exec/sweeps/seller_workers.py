"""The sellers of an attended sweep: the command sends them its inputs, and fetches the results."""

import queue
import threading
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import msgspec

from econode.exec import transfer
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.formats.manifest import ManifestEntry, count_bytes
from econode.exec.formats.messages import Done, Outcome, PhaseKind, Progress
from econode.exec.formats.queue_messages import Add, ArrayMember
from econode.exec.formats.sweep_rules import ATTENDED_UNREACHABLE_SECONDS_MIN, UNREACHABLE
from econode.exec.link import SellerLink
from econode.exec.pack.payload import SellerPayload
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.run.upload import Uploader
from econode.exec.sweeps.coordinator import (
    LocalWorker,
    Output,
    SweepCoordinator,
    SweepWorker,
    name_cause,
)
from econode.exec.sweeps.notes import TRANSFERS_AT_ONCE
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.sweep import PackedSweep, await_array
from econode.problem import Problem
from econode.schemas.sweeps import SweepRun

if TYPE_CHECKING:
    from econode.exec.sweeps.sampler import SweepSampler

_BATCH_BYTES = 4 << 20
_BATCH_INPUTS = 16
"""Inputs go together up to these limits. So a large one does not hold up the start of others."""


@dataclass(frozen=True)
class SentFiles:
    """What a seller has of the project: the `common` entries, and the recipes of two manifests."""

    common: Collection[ManifestEntry]
    manifest: bytes
    included: bytes
    unsent: set[bytes]


@dataclass(frozen=True)
class Crew:
    """The parts of an attended sweep that all its sellers share."""

    packed: PackedSweep
    uploader: Uploader
    coordinator: SweepCoordinator
    home: LocalWorker
    sampler: "SweepSampler | None"


class SellerWorker(SweepWorker):
    """One seller. It gets one array, which ends with this command."""

    def __init__(self, crew: Crew, payload: SellerPayload, files: SentFiles) -> None:
        """Buy the array. Raises Problem."""
        self._seller, bid = payload.candidate.seller, payload.candidate.bid
        slots = crew.packed.sweep.count_slots(bid, bid.cores)
        super().__init__(self._seller.peer, self._seller.name, slots)
        self._crew = crew
        self._payload = payload
        self._packed = crew.packed
        self._sweep = crew.packed.sweep
        self._coordinator = crew.coordinator
        self._files = files
        self._transfers = threading.Semaphore(TRANSFERS_AT_ONCE)
        self._array = RemoteCommand(self._make_seller())
        self._packed.buy_array(self._array, payload, files.manifest, files.included)
        try:
            await_array(self._array)
        except Problem:
            self._array.cancel()
            raise
        self.sale = self._array.run
        self._unsent = queue.SimpleQueue[SweepRun]()
        self._coordinator.spawn(self._keep_sending)

    def _make_seller(self) -> SellerLink:
        """For one input's requests, which give up once the seller is long gone and another idle."""
        began_s = time.monotonic()

        def give_up(unreachable_s: float) -> None:
            ran_s = time.monotonic() - began_s - unreachable_s
            is_overdue = unreachable_s >= max(ATTENDED_UNREACHABLE_SECONDS_MIN, ran_s)
            coordinator = self._coordinator
            if coordinator.is_over.is_set() or (
                is_overdue and coordinator.has_idle_elsewhere(self)
            ):
                raise self._seller.make_problem(UNREACHABLE)
            self._seller.link.display.show_progress(f"waiting for {self.name}")

        return replace(self._seller, on_unreachable=give_up)

    def _list_own(self, item: SweepItem) -> Collection[ManifestEntry]:
        return self._packed.get_own(item).values()

    def _send_again_if_suspect(self, seller: SellerLink) -> None:
        if self.duties.is_suspect:  # it may have lost the files
            self._crew.uploader.upload_surroundings(self._payload, seller)
            transfer.upload(seller, self._files.common, self._crew.home.open_chunks, None)

    def _show_wait(self, progress: Progress) -> None:
        if progress.phase_kind == PhaseKind.FILE:
            self._seller.link.display.show_phase(self.name, progress)

    def _fetch(self, item: SweepItem, sweep_run: SweepRun, output: Output) -> Outcome:
        """Follow a run to its end, and deliver its files if it has an exit code."""
        command = RemoteCommand(self._make_seller(), sweep_run.id, will_fetch=True)
        outcome = command.follow(lambda stream, data: output[stream].write(data), self._show_wait)
        assert outcome is not None
        if outcome.exit_code is None:
            command.release()
            if outcome.is_machines_failure and (problem := self._array.find_problem()):
                return msgspec.structs.replace(
                    outcome, failure=name_cause(problem)
                )  # its budget, say
            return outcome
        sampler = self._crew.sampler
        if sampler is not None and sampler.draws(self._seller.peer):
            unsent = self._files.unsent
            checked = sampler.check(item, self._payload, unsent, command, outcome, output)
            return self._coordinator.conclude(item, *checked)
        baseline = self._packed.make_baseline(item, self._files.unsent)
        with self._transfers, self._coordinator.stop_if_undelivered(item):
            seller = command.seller
            run = DeliveredRun(
                self._sweep.link.short_id,
                seller.peer,
                seller.is_trusted(),
                baseline,
                str(item.number),
            )
            delivery = Delivery(self._payload.shipment.project, run)
            report = command.fetch(outcome, delivery, None)
        return self._coordinator.conclude(item, report, outcome)

    def start(self, runs: Sequence[SweepRun]) -> None:
        for run in runs:
            self._unsent.put(run)

    def _keep_sending(self) -> None:
        """One thread sends all inputs, so the seller's queue has them in the node's order."""
        while True:
            batch = [self._unsent.get()]
            while self._may_grow(batch) and not self._unsent.empty():
                batch.append(self._unsent.get())
            try:
                self._send(batch)
            except (Problem, OSError) as error:
                cause = self._array.find_problem() or error
                for run in batch:
                    self._coordinator.note_error(self, run, cause)
            else:
                self._coordinator.note_sent(self, batch)

    def _may_grow(self, batch: Sequence[SweepRun]) -> bool:
        items = (self._coordinator.items[run.index] for run in batch)
        size = sum(count_bytes(entry.recipe) for item in items for entry in self._list_own(item))
        return len(batch) < _BATCH_INPUTS and size < _BATCH_BYTES

    def _send(self, batch: Sequence[SweepRun]) -> None:
        seller = self._make_seller()
        self._send_again_if_suspect(seller)
        items = [self._coordinator.items[run.index] for run in batch]
        own = {entry for item in items for entry in self._list_own(item)}
        transfer.upload(seller, own, self._crew.home.open_chunks, None)
        _, recipes = transfer.upload_manifests(seller, map(self._list_own, items))
        members = tuple(
            ArrayMember(run.id, *self._sweep.encode_command(item), recipe)
            for run, item, recipe in zip(batch, items, recipes, strict=True)
        )
        if not seller.ask(Add(self._array.run, members, is_last=False), Done).is_taken:
            raise seller.make_problem("it no longer has this job")

    def fetch(self, run: SweepRun) -> None:
        self._coordinator.carry_out(self, run, self._fetch)

    def finish(self) -> None:
        """End the sale, and wait for its bill. Call this once no input is left."""
        with suppress(Problem):  # the end of this command cancels the array, too
            if self.duties.is_open:
                self._seller.with_timeout(0).ask(Add(self._array.run, (), is_last=True), Done)
                self._array.await_bill()
