"""Opens the sellers of an attended sweep, also those that appear or return while it runs."""

import os
import time
from collections import Counter
from contextlib import suppress
from functools import partial
from math import inf

from econode.exec import transfer
from econode.exec.folders.project import FileChanged
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.auction import Ties
from econode.exec.place.candidates import announce_limits
from econode.exec.preparation import JobPreparer
from econode.exec.sweeps.coordinator import SweepWorker
from econode.exec.sweeps.seller_workers import (
    Crew,
    SellerWorker,
    SentFiles,
)
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.text.wording import flag

_SCOUT_SECONDS = 2.0
_REJOIN_SECONDS = 15.0
"""The time until a seller that has failed is tried again. It doubles with each try."""


class Scout:
    def __init__(self, crew: Crew, preparer: JobPreparer) -> None:
        self._crew = crew
        self._preparer = preparer
        self._packed = crew.packed
        self._coordinator = crew.coordinator
        self._sweep = crew.packed.sweep
        self._display = self._sweep.link.display
        self.workers: dict[str, SellerWorker] = {}
        """The newest worker of each seller."""
        self._opening: set[str] = set()
        self._tries = Counter[str]()
        self._next_try_s: dict[str, float] = {}

    def start(self) -> None:
        for payload in self._packed.payloads:
            self._take_try(payload.candidate.peer)
            self._begin_opening(payload, is_late=False)
        self._coordinator.spawn(self._scout)

    def _scout(self) -> None:
        while not self._coordinator.is_over.wait(_SCOUT_SECONDS):
            bids = []
            with suppress(Problem):  # the node restarts, or the partner of --on has paused
                ranking = self._preparer.auction.rank(Ties(self._sweep.consent.list_sellers()))
                bids = [bid for bid in ranking.bids if not bid.obstacle]
            for bid in bids:
                try:
                    self._use(bid)
                except Problem as problem:
                    self._display.print_status_once(problem.texts.detail)
                except OSError as error:
                    self._display.print_status_once(str(error))

    def _take_try(self, peer: str) -> bool:
        if time.monotonic() < self._next_try_s.get(peer, -inf):
            return False
        self._next_try_s[peer] = time.monotonic() + _REJOIN_SECONDS * 2 ** self._tries[peer]
        self._tries[peer] += 1
        return True

    def _use(self, bid: CommandBid) -> None:
        if bid.peer in self._opening:
            return
        if (worker := self.workers.get(bid.peer)) and worker.duties.is_open:
            return
        preparer, packed_job = self._preparer, self._packed.packed_job
        if not (self._take_try(bid.peer) and preparer.may_join(packed_job, bid.peer)):
            return
        candidate = preparer.placer.check(bid, self._sweep.program)
        payload = preparer.admit(packed_job, candidate)
        self._display.print_status(f"{candidate.seller.name} joins the job")
        if self._crew.home.shares_real_folder:
            line = "its runs get only the files that " + flag("--dry-run") + " lists"
            self._display.print_status_once(line)
        self._packed.announce_hidden_inputs()
        self._begin_opening(payload, is_late=True)

    def _begin_opening(self, payload: SellerPayload, is_late: bool) -> None:
        self._opening.add(payload.candidate.peer)
        self._coordinator.open_worker(partial(self._open, payload, is_late))

    def _open(self, payload: SellerPayload, is_late: bool) -> SweepWorker | None:
        candidate = payload.candidate
        announce_limits(self._sweep.options, candidate)
        try:
            worker = SellerWorker(self._crew, payload, self._send_files(payload, is_late))
            self.workers[candidate.peer] = worker
        except Problem as problem:
            if not self._coordinator.is_over.is_set():
                self._display.print_status(problem.texts.detail)
            return None
        finally:
            self._opening.discard(candidate.peer)
        return worker

    def _send_files(self, payload: SellerPayload, is_late: bool) -> SentFiles:
        seller = payload.candidate.seller
        included = self._crew.uploader.upload_surroundings(payload, seller)
        common = dict(self._packed.division.common)
        while True:
            try:
                manifest = transfer.upload(
                    seller, common.values(), self._crew.home.open_chunks, self._display
                )
            except FileChanged as changed:
                name = os.fsdecode(changed.path)
                if is_late:  # the earlier runs had that file
                    cause = f"it gets no inputs, since {name} has changed since the start"
                    raise seller.make_problem(cause) from None
                del common[changed.path]  # a run on this machine writes it, so it is an output
                self._display.print_status_once(
                    f"{name} is being written here, so partners lack it"
                )
            else:
                unsent = self._packed.division.common.keys() - common.keys()
                return SentFiles(common.values(), manifest, included, unsent)
