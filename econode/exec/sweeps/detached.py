"""Starts `econode exec --each --detach`: sends the files, and buys an array at each seller.

The node then hands out the inputs. Nothing runs at home.
"""

import os
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from econode.exec import routes, transfer
from econode.exec.folders.project import FileChanged
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import ManifestEntry, count_bytes
from econode.exec.formats.queue_messages import WAITING_MAX, ListQueue, QueueListing
from econode.exec.formats.sweep_rules import deal
from econode.exec.inputs.inherited import describe_source
from econode.exec.place.candidates import Candidate, announce_limits
from econode.exec.place.refusals import explain_no_seller
from econode.exec.preparation import JobPreparer
from econode.exec.routes import CANCEL
from econode.exec.run.absence import arrange_absence
from econode.exec.run.remote_command import (
    CONNECT_TIMEOUT_SECONDS,
    RemoteCommand,
)
from econode.exec.run.upload import Uploader
from econode.exec.sweeps.division import find_path
from econode.exec.sweeps.notes import NotedInput, SweepNotes
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.resumption import name_source
from econode.exec.sweeps.sweep import PackedSweep, Sweep, await_array, interrupt_on_termination
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.schemas.commands import CommandBid
from econode.schemas.sweeps import SWEEP_INPUTS_MAX, SweepArray, SweepInput, SweepPlan
from econode.text.quantities import format_count
from econode.text.wording import flag

SPARE_BYTES_MAX = 64_000_000
"""Every seller gets so much of the last inputs' own files, so that those inputs can move."""
_EACH = flag("--each")
_POLL_SECONDS = 0.2
_PINNED_LOSS_MAX = 0.2
"""A seller with a greater loss is no place for inputs that cannot move. Two witnesses of wrong work
exceed it."""


@dataclass
class _Share:
    """One seller's array. `room` is the number of further commands that may wait there."""

    candidate: Candidate
    command: RemoteCommand
    room: int
    common: bytes = b""
    included: bytes = b""
    own_manifests: tuple[bytes, ...] = ()
    is_bought: bool = False

    @property
    def bid(self) -> CommandBid:
        return self.candidate.bid


class _Shares:
    """The sellers that are left for a sweep, by PeerId, and why the others are not."""

    def __init__(self, sweep: Sweep, preparer: JobPreparer) -> None:
        self._sweep = sweep
        self.by_peer: dict[str, _Share] = {}
        candidates, self._problems = sweep.place(preparer)
        for candidate in candidates:
            seller = candidate.seller.with_timeout(CONNECT_TIMEOUT_SECONDS)
            with self.drop_on_failure(seller.peer):
                entries = seller.ask(ListQueue(is_own_only=True), QueueListing).entries
                room = max(0, WAITING_MAX - sum(entry.tally.waiting for entry in entries))
                self.by_peer[seller.peer] = _Share(candidate, RemoteCommand(seller), room)
        self.require_room()

    @contextmanager
    def drop_on_failure(self, peer: str) -> Iterator[None]:
        try:
            yield
        except FileChanged:
            raise
        except Problem as problem:
            self._problems.append(problem)
            if share := self.by_peer.pop(peer, None):
                share.command.cancel()

    def require_room(self) -> None:
        if not self.by_peer:
            raise explain_no_seller(self._problems, self._sweep.program)
        for problem in self._problems:
            self._sweep.link.display.print_status_once(problem.texts.detail)
        count = len(self._sweep.pending)
        if (room := sum(share.room for share in self.by_peer.values())) < count:
            detail = f"the partners' queues take {room:,} more of your commands"
            detail += f", and this job has {count:,}"
            raise Problem("no-seller", detail, remedy="wait until some have started")


def _explain_unsent(item: SweepItem, shipment: Shipment) -> Problem:
    if find_path(shipment, item.text) in shipment.baseline.overlay:
        cause = f"an earlier job has deleted {item.text}, and that change is held"
        way_out = f"accept it, or delete that job's folder in {RESULTS_FOLDER}"
        return Problem("invalid-request", cause, where=_EACH, remedy=way_out)
    cause = f"{item.text} is not among the files that are sent"
    remedy = flag("--root") + " or " + flag("--include") + " sends it; see " + flag("--dry-run")
    return Problem("invalid-request", cause, where=_EACH, remedy=remedy)


def detach_sweep(sweep: Sweep, preparer: JobPreparer) -> int:
    """Returns the exit code. Raises Problem or OSError."""
    link = sweep.link
    if not (sweep.pending or sweep.source):
        sweep.status.report(done=len(sweep.items), failed=0, closed=True)
        link.display.print_status("all inputs have succeeded before")
        sweep.finish_without_runs()
        link.display.note_state(0)
        link.display.announce_detached(link.job)
        return 0
    if (count := len(sweep.pending)) > SWEEP_INPUTS_MAX:
        detail = f"expected at most {SWEEP_INPUTS_MAX:,} inputs with " + flag("--detach")
        remedy = "give each run several inputs, or leave out " + flag("--detach")
        raise Problem("invalid-request", detail + f", got {count:,}", where=_EACH, remedy=remedy)
    interrupt_on_termination()
    shares = _Shares(sweep, preparer)
    packed = sweep.pack(preparer, [share.candidate for share in shares.by_peer.values()], False)
    if unsent := next((item for item in sweep.pending if item in packed.home_only), None):
        raise _explain_unsent(unsent, packed.shipment)
    packed.announce_hidden_inputs()
    may_be_off = _Detacher(packed, preparer.uploader, shares).run()
    try:
        sweep.take_over_followers()
    except (Problem, OSError) as error:  # the job runs, so the user needs its id
        link.display.print_status(f"the jobs after the resumed one still wait for that: {error}")
    arrange_absence(sweep.options, link, sweep.consent, packed.payloads, may_be_off)
    return 0


class _Detacher:
    """Methods raise Problem or OSError."""

    def __init__(self, packed: PackedSweep, uploader: Uploader, shares: _Shares) -> None:
        self._packed = packed
        self._uploader = uploader
        self._sweep = packed.sweep
        self._link = packed.sweep.link
        self._display = self._link.display
        self._shipment = packed.shipment
        self._payloads = {payload.candidate.peer: payload for payload in packed.payloads}
        self._items = packed.sweep.pending
        self._sellers = shares
        self._shares = shares.by_peer
        self._recipes: dict[SweepItem, bytes] = {}
        source = self._sweep.source
        self._source = source and describe_source(
            self._sweep.options, self._shipment.scope, self._sweep.entry_point
        )
        # Otherwise the arrays must stay open, and only the node can start them.
        self._expects_same_inputs = (
            bool(self._source and self._items and os.path.isfile(self._source.each))
            and len(self._shares) == 1
        )

    def run(self) -> bool:
        """Hand the inputs over. Returns whether this machine may be off."""
        sweep, typed = self._sweep, self._sweep.consent.typed
        chain = None
        if sweep.chain is not None:
            chain = sweep.chain.plan(self._shipment, typed, self._source, self._expects_same_inputs)
        self._save_notes()
        try:
            self._hand_over(self._place())
            return chain is None or chain.announce()
        except BaseException:  # the arrays would otherwise outlive this command
            if any(share.is_bought for share in self._shares.values()):
                with suppress(Problem):  # the first error is the one to report
                    self._link.call(CANCEL, prefix=self._link.job)
            raise

    def _save_notes(self) -> None:
        link, division = self._link, self._packed.division
        baseline = self._shipment.baseline
        notes = SweepNotes(
            os.getcwdb(),
            self._packed.sweep.resume_topic,
            inputs=list(map(self._note_input, self._items)),
            common=list(division.common) if division.hides_inputs else None,
            held_sets=dict(baseline.held_sets),
            start=self._packed.describe_start(),
            skipped=self._sweep.list_skipped_keys(),
            source=self._source,
        )
        baseline.save(self._shipment.project.history, link.short_id)
        notes.save(self._shipment.project.history, link.short_id)

    def _note_input(self, item: SweepItem) -> NotedInput:
        own = [entry.path for entry in self._list_own(item)]
        return NotedInput(
            item.number, os.fsencode(item.text), item.key, b"", own, self._packed.plan_run(item)
        )

    def _list_own(self, item: SweepItem) -> Collection[ManifestEntry]:
        return self._packed.get_own(item).values()

    def _choose_movable(self) -> set[SweepItem]:
        movable = set()
        bytes_left = SPARE_BYTES_MAX
        for item in reversed(self._items):
            size = sum(count_bytes(entry.recipe) for entry in self._list_own(item))
            if size <= bytes_left:
                bytes_left -= size
                movable.add(item)
        return movable

    def _place(self) -> tuple[SweepInput, ...]:
        """Deal the inputs, and open the arrays. If a seller fails, deal again without it."""
        movable = self._choose_movable()
        while True:
            self._sellers.require_room()
            peers = list(self._shares)
            weights = [self._weigh(share.bid) for share in self._shares.values()]
            places = deal(len(self._items), weights, self._list_room(movable))
            sellers = {item: peers[at] for item, at in zip(self._items, places, strict=True)}
            for peer, share in list(self._shares.items()):
                with self._sellers.drop_on_failure(peer):
                    self._upload(share, [x for x in sellers if sellers[x] == peer or x in movable])
            for peer, share in self._shares.items():
                if not share.is_bought:
                    share.is_bought = True
                    self._packed.buy_array(
                        share.command, self._payloads[peer], share.common, share.included
                    )
            for peer, share in list(self._shares.items()):
                with self._sellers.drop_on_failure(peer):
                    await_array(share.command)
            if list(self._shares) == peers:
                return tuple(self._describe(x, sellers[x], x in movable) for x in self._items)

    def _list_room(self, movable: set[SweepItem]) -> list[int]:
        """The most inputs for each seller. The node deals the movable ones again by reputation,
        but the others stay where their files are sent now."""
        shares = self._shares.values()
        reputable = [x.room if x.bid.loss <= _PINNED_LOSS_MAX else 0 for x in shares]
        if len(movable) < len(self._items) <= sum(reputable):
            return reputable
        return [share.room for share in shares]

    def _weigh(self, bid: CommandBid) -> int:
        """A busy core counts half, since fair turns will give this job a share of it."""
        count_slots = self._sweep.count_slots
        return count_slots(bid, bid.cores) + count_slots(bid, bid.free_cores)

    def _upload(self, share: _Share, items: list[SweepItem]) -> None:
        seller = share.command.seller
        source = self._shipment.open_chunks
        share.included = self._uploader.upload_surroundings(self._payloads[seller.peer], seller)
        common = self._packed.division.common.values()
        share.common = transfer.upload(seller, common, source, self._display)
        own = {entry for item in items for entry in self._list_own(item)}
        files = transfer.upload(seller, own, source, self._display)
        manifests, recipes = transfer.upload_manifests(seller, map(self._list_own, items))
        share.own_manifests = files, manifests
        self._recipes.update(zip(items, recipes, strict=True))

    def _describe(self, item: SweepItem, seller: str, may_move: bool) -> SweepInput:
        words, variables = self._sweep.encode_command(item)
        text = os.fsencode(item.text) if self._source else b""
        return SweepInput(
            words, tuple(variables.items()), self._recipes[item], seller, may_move, text
        )

    def _hand_over(self, planned: tuple[SweepInput, ...]) -> None:
        """Give the node the plan, and wait until the sellers have stored every input."""
        link = self._link
        arrays = tuple(
            SweepArray(peer, x.command.run, tuple({x.common, x.included, *x.own_manifests}))
            for peer, x in self._shares.items()
        )
        plan = SweepPlan(
            self._shipment.scope.root,
            self._sweep.cores,
            arrays,
            planned,
            self._sweep.options.may_retry,
            awaits_inputs=bool(self._source) and not self._expects_same_inputs,
        )
        shown = link.call(routes.BEGIN_SWEEP, plan, prefix=link.job)
        self._sweep.begin()
        self._sweep.resume_log.note_detached(link.job, name_source(self._sweep.options))
        while shown.moving:
            left = format_count(len(shown.moving), "input")
            self._display.show_progress(f"waiting until the partners have {left} more")
            time.sleep(_POLL_SECONDS)
            shown = link.call_patiently(routes.SWEEP, prefix=link.job)
        if sum(len(part.inputs) for part in shown.parts) < len(planned):
            raise Problem("seller-failed", f"a partner has refused inputs: {shown.reason}")
        for part in shown.parts:
            share = self._shares[part.seller]
            if problem := share.command.find_problem():
                raise problem
            if not part.inputs and planned:  # it only stands by for inputs that move
                continue
            rate = 3_600 * share.bid.rate * self._sweep.cores
            price = f"each for {rate:,.0f} credits an hour" if rate else "for free"
            count = format_count(len(part.inputs), "input") if planned else "inputs"
            where = f"{count} at {share.command.seller.name}"
            self._display.print_status(f"job {self._link.short_id} runs {where}, {price}")
            announce_limits(self._sweep.options, share.candidate)
