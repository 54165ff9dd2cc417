"""Opens the sellers of an attended sweep, also those that appear or return while it runs."""

import os
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from econode.exec import transfer
from econode.exec.link import Seller
from econode.exec.sweeps.attendance import Attendance, Place
from econode.exec.sweeps.seller_places import (
    ArrayPlace,
    OldSellerPlace,
    SellerPlace,
    SentFiles,
)
from econode.exec.sweeps.sweep import Sweep
from econode.folders.project import FileChanged
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from node.features.pooling.exec.commands.local_runs import LocalRuns

if TYPE_CHECKING:
    from econode.exec.checks.sampler import Sampler

_SCOUT_SECONDS = 2.0
_REJOIN_SECONDS = 15.0
"""The time until a seller that has failed is tried again. It doubles with each try."""


class Scout:
    def __init__(self, sweep: Sweep, attendance: Attendance, local: LocalRuns) -> None:
        self._sweep = sweep
        self._attendance = attendance
        self._launch = sweep.launch
        self._display = sweep.launch.display
        self._local = local
        self.sampler: Sampler | None = None
        self.places: dict[str, SellerPlace] = {}
        """The newest place of each seller."""
        self._opening: set[str] = set()
        self._tries = Counter[str]()
        self._next_try_s: dict[str, float] = {}

    def start(self, bids: Sequence[CommandBid]) -> None:
        for bid in bids:
            self._take_try(bid.peer)
            self._begin_opening(bid, is_late=False)
        self._attendance.spawn(self._scout)

    def _scout(self) -> None:
        while not self._attendance.is_over.wait(_SCOUT_SECONDS):
            bids = []
            with suppress(Problem):  # the node restarts, or the partner of --on has paused
                bids = [bid for bid in self._launch.auction.list_bids() if not bid.obstacle]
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
        launch = self._launch
        if bid.peer in self._opening:
            return
        if (place := self.places.get(bid.peer)) and place.duties.is_open:
            place.follow_bid(bid)
            return
        if not (self._take_try(bid.peer) and launch.packer.may_join(bid.peer)):
            return
        launch.checker.check(bid, self._sweep.program)
        launch.packer.admit(bid)
        self._display.print_status(f"{launch.checker.make_seller(bid).name} joins the job")
        if self._local.shares_real_folder:
            self._display.print_status_once("its runs get only the files that --dry-run lists")
        self._sweep.announce_hidden_inputs()
        self._begin_opening(bid, is_late=True)

    def _begin_opening(self, bid: CommandBid, is_late: bool) -> None:
        self._opening.add(bid.peer)
        self._attendance.open_place(partial(self._open, bid, is_late))

    def _open(self, bid: CommandBid, is_late: bool) -> Place | None:
        checker = self._launch.checker
        seller = checker.make_seller(bid)
        checker.announce_limits(seller)
        try:
            files = self._send_files(seller, is_late)
            kind = ArrayPlace if checker.get_abilities(bid.peer).runs_arrays else OldSellerPlace
            place = kind(self._sweep, self._attendance, self._local, bid, files, self.sampler)
            if isinstance(place, ArrayPlace):
                place.open(bid)
            self.places[bid.peer] = place
        except Problem as problem:
            if not self._attendance.is_over.is_set():
                self._display.print_status(str(problem))
            return None
        finally:
            self._opening.discard(bid.peer)
        return place

    def _send_files(self, seller: Seller, is_late: bool) -> SentFiles:
        included = self._launch.packer.upload_surroundings(seller)
        common = dict(self._sweep.division.common)
        while True:
            try:
                manifest = transfer.upload(
                    seller, common.values(), self._local.open_chunks, self._display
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
                unsent = self._sweep.division.common.keys() - common.keys()
                return SentFiles(common.values(), manifest, included, unsent)
