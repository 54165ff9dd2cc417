"""Carries out the placing of one sweep: asks each seller how it gets on, and moves the inputs.

Each step is stored before its request is sent, and repeated until the seller answers. So after a
crash no input is lost, and none starts twice unasked. `protocols.exec.placing` has the rule.

Each array has a task of its own, so that a dead seller holds up no other. Only that task empties
the array's `leaving`; but any task's `decide` may add inputs, or take them from an unreachable one.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable
from math import inf

import msgspec
import trio

from econode.exec.formats import messages
from econode.exec.formats.messages import (
    OFFSET_PAST_LOG_END,
    Done,
    Lacking,
    Offer,
    Poll,
    Progress,
    Refusal,
    RunStatus,
    Surveyed,
)
from econode.exec.formats.queue_messages import (
    MEMBERS_AT_ONCE,
    Add,
    ArrayMember,
    ListQueue,
    QueueListing,
    SetPause,
    Survey,
    Withdraw,
    Withdrawn,
)
from econode.exec.formats.states import RunState
from econode.exec.formats.sweep_rules import UNREACHABLE
from econode.schemas.sweeps import SweepInput
from node.exec.queue.store import Key, RunStore
from protocols.exec.placing import FULL_TRUST, REST_SECONDS, SlotView, SweepPlacement
from protocols.exec.sweeps import FORGOTTEN, Array, SweepRecord

Ask = Callable[[bytes, messages.Request], Awaitable[messages.Response | None]]
"""Sends a request to a seller. Returns None if no valid response comes."""
_LISTING_SECONDS = 5.0
_FILES_SECONDS = 60.0
_TICK_SECONDS_MAX = 15.0
"""A longer time between two steps means that this machine has slept."""
_RECONNECT_STEPS = 10
_POLLS_AT_ONCE = 32


def make_key(sweep: SweepRecord) -> Key:
    """The key under which a sweep is stored."""
    return "attended" if sweep.is_attended else "sweep", b"", sweep.job


class SweepSupervisor:
    """Takes one sweep to its end. Call `step` for each array about every second."""

    def __init__(
        self,
        sweep: SweepRecord,
        store: RunStore,
        ask: Ask,
        read_clock_s: Callable[[], float],
        read_trust: Callable[[bytes], int] = lambda _: FULL_TRUST,
    ) -> None:
        self.sweep = sweep
        self.views = defaultdict[Array, SlotView](SlotView)
        self._store = store
        self._ask = ask
        self._read_clock_s = read_clock_s
        self._read_trust = read_trust
        self._gaps_s = defaultdict[Array, list[float]](list)
        self._stepped_at: dict[Array, float] = {}
        self._files_due_at: dict[Array, float] = {}
        self._unanswered: set[Array] = set()
        """The arrays whose last withdrawal has got no answer."""
        self._saved = b""

    def look(self) -> SweepPlacement:
        for array in self.sweep.arrays:
            self.views[array].trust = self._read_trust(array.seller)
        return SweepPlacement(self.sweep, self.views, trio.current_time())

    async def save(self) -> None:
        """Make the record durable. Raises OSError."""
        encoded = msgspec.msgpack.encode(self.sweep)
        if encoded != self._saved:
            self._store.put(make_key(self.sweep), self.sweep)
            await self._store.flush()
            self._saved = encoded

    async def step(self, array: Array) -> None:
        """Raises OSError."""
        await self._settle(array)
        is_reachable = await self._read_queue(array)
        # A seller whose disk is wholly full lists its queue, but cannot record a withdrawal.
        self._count_time(array, is_reachable and not (array.leaving and array in self._unanswered))
        if is_reachable:
            await self._survey(array)
            await self._check_files(array)
        self.look().decide()
        await self._settle(array)
        if is_reachable and not array.has_ended:
            if (seconds := self.look().choose_pause_s(array)) is not None:
                await self._ask(array.seller, SetPause(array.sale, seconds))
            if self.look().may_close(array):
                await self._close(array)
        await self.save()

    # --- observing --------------------------------------------------------------------------------

    async def _read_queue(self, array: Array) -> bool:
        view = self.views[array]
        listing = None
        with trio.move_on_after(_LISTING_SECONDS):
            listing = await self._ask(array.seller, ListQueue(is_own_only=True))
        view.is_reachable = listing is not None
        view.reason = "" if view.is_reachable else UNREACHABLE
        view.pause = None
        view.is_frozen = False
        view.free_cores = 0
        if isinstance(listing, QueueListing) and not array.has_ended:
            view.cores = listing.cores
            for entry in listing.entries:
                if entry.job == self.sweep.job:
                    array.tally = entry.tally
                    view.free_cores = listing.free_cores
                    view.pause = entry.pause
                    view.reason = entry.reason
                    view.is_frozen = entry.state is RunState.FROZEN
        return view.is_reachable

    def _count_time(self, array: Array, is_answering: bool) -> None:
        """This machine's sleep counts against a seller only if that was unreachable before it, and
        still is after a chance to reconnect."""
        view = self.views[array]
        now_s = self._read_clock_s()
        passed_s = max(0.0, now_s - self._stepped_at.get(array, now_s))
        self._stepped_at[array] = now_s
        slept_s = max(0.0, passed_s - _TICK_SECONDS_MAX)
        gaps_s = self._gaps_s[array]
        if is_answering:
            gaps_s.clear()
            view.unreachable_s = 0.0
            view.busy_s = view.busy_s + passed_s - slept_s if array.tally.started else 0.0
        elif any(self.views[x].is_reachable for x in self.sweep.arrays if x is not array):
            gaps_s.append(slept_s if view.unreachable_s else 0.0)
            view.unreachable_s += passed_s - slept_s
            view.unreachable_s += gaps_s.pop(0) if len(gaps_s) > _RECONNECT_STEPS else 0.0

    async def _survey(self, array: Array) -> None:
        """Learn how inputs have ended. They start in order, so the first are asked about first."""
        sweep = self.sweep
        inputs = sweep.list_at_seller(array)
        known = array.done + array.failed + len(array.undelivered)
        unseen = array.tally.done + array.tally.failed - known
        # Inputs that the tally does not account for have ended with the sale, or were lost.
        missing = len(inputs) - array.tally.waiting - array.tally.started
        wanted = len(inputs) if array.has_ended else max(unseen, missing)
        while wanted > 0 and inputs:
            count = min(wanted + array.tally.started, MEMBERS_AT_ONCE)
            runs = {index: sweep.compute_run_id(index) for index in inputs[:count]}
            del inputs[:count]
            if (statuses := await self._read_statuses(array, tuple(runs.values()))) is None:
                return
            present = set(sweep.list_at_seller(array))
            outcomes = {
                index: outcome
                for (index, run), status in zip(runs.items(), statuses, strict=True)
                if index in present
                and run == sweep.compute_run_id(index)
                and (outcome := status.outcome if status.state else FORGOTTEN)
            }
            if sweep.is_attended:
                array.undelivered += outcomes
            else:
                sweep.note_outcomes(array, outcomes)
            if outcomes:
                self.views[array].busy_s = 0.0
            wanted -= sum(not status.state or status.state.is_over for status in statuses)

    async def _read_statuses(self, array: Array, runs: tuple[bytes, ...]) -> list[RunStatus] | None:
        response = await self._ask(array.seller, Survey(runs))
        if isinstance(response, Surveyed) and len(response.runs) == len(runs):
            return list(response.runs)
        return await self._poll_each(array, runs) if isinstance(response, Refusal) else None

    async def _poll_each(self, array: Array, runs: tuple[bytes, ...]) -> list[RunStatus]:
        """Without this, a stored sweep would never get its results from a seller of release 0.5.0.
        That knows no `Survey`, and does not say whether a failed run had begun."""
        statuses = [RunStatus(RunState.QUEUED)] * len(runs)

        async def poll(first: int) -> None:
            for position in range(first, len(runs), _POLLS_AT_ONCE):
                progress = await self._ask(array.seller, Poll(runs[position], OFFSET_PAST_LOG_END))
                if not isinstance(progress, Progress):
                    return
                if not progress.is_known:
                    statuses[position] = RunStatus()
                elif outcome := progress.outcome:
                    begun = msgspec.structs.replace(outcome, has_begun=True)
                    statuses[position] = RunStatus(RunState.ENDED, begun)

        async with trio.open_nursery() as nursery:
            for first in range(min(len(runs), _POLLS_AT_ONCE)):
                nursery.start_soon(poll, first)
        return statuses

    async def _check_files(self, array: Array) -> None:
        """Ask whether a seller takes commands now, and has not evicted the sweep's files."""
        view = self.views[array]
        if not array.takes_more or trio.current_time() < self._files_due_at.get(array, -inf):
            return
        has_files: bool | None = True
        for recipe in array.manifests:
            lacking = await self._ask(array.seller, Offer(recipe))
            if not isinstance(lacking, Lacking) or any(lacking.flags):
                has_files = False if isinstance(lacking, Lacking) else None
                break
        view.has_files = has_files
        pause_s = _FILES_SECONDS if has_files else REST_SECONDS / 4
        self._files_due_at[array] = trio.current_time() + pause_s

    # --- acting -----------------------------------------------------------------------------------

    async def _settle(self, array: Array) -> None:
        """Finish the withdrawals and the hand-overs that have begun."""
        sweep = self.sweep
        if array.leaving:
            runs = tuple(map(sweep.compute_run_id, array.leaving))
            await self.save()
            response = await self._ask(array.seller, Withdraw(runs))
            self._unanswered.add(array)
            if isinstance(response, Withdrawn):
                self._unanswered.discard(array)
                if not sweep.note_withdrawn(array, set(response.runs)):
                    self.views[array].gives_none_until_s = trio.current_time() + REST_SECONDS / 4
        await self._disown(array)
        # An attending command sends its inputs itself, with their files.
        if array.unsent and not sweep.is_attended and len(array.disowned) <= 1:
            await self._send_inputs(array)
            await self._disown(array)

    async def _disown(self, array: Array) -> None:
        """Withdraw replaced inputs, which take up the queue's room. A closed array ends with its
        last run, so that one stays until the new inputs are there."""
        sweep = self.sweep
        may_take = array.takes_more and self.views[array].has_files is not False
        awaits_new = array.unsent or (may_take and sweep.unplaced and len(sweep.arrays) == 1)
        kept = 1 if awaits_new else 0
        if runs := tuple(array.disowned[kept : kept + MEMBERS_AT_ONCE]):
            await self.save()
            if isinstance(await self._ask(array.seller, Withdraw(runs)), Withdrawn):
                del array.disowned[kept : kept + len(runs)]

    async def _send_inputs(self, array: Array) -> None:
        sweep = self.sweep
        await self.save()  # also the inputs, if they have just been replaced
        data = await self._store.read(("inputs", b"", sweep.job))
        inputs = msgspec.msgpack.decode(data, type=list[SweepInput])
        while array.unsent:
            batch = array.unsent[0]
            members = tuple(_make_member(sweep.compute_run_id(x), inputs[x]) for x in batch)
            is_last = len(sweep.arrays) == len(array.unsent) == 1 and not sweep.awaits_inputs
            await self.save()
            # A sale that has ended gets no request that could start anything.
            request = Add(array.sale, members, is_last)
            response = None if array.has_ended else await self._ask(array.seller, request)
            is_taken = isinstance(response, Done) and response.is_taken
            if isinstance(response, Refusal) or array.has_ended:
                # The seller may have taken an earlier request, whose response was lost.
                progress = await self._ask(array.seller, Poll(members[0].run, None))
                if not isinstance(progress, Progress):
                    return
                is_taken = progress.is_known
            elif not is_taken:
                return
            if not any(batch is unsent for unsent in array.unsent):  # it has left meanwhile
                return
            if is_taken:
                sweep.note_sent(array, batch)
                array.is_closed |= is_last
            else:
                sweep.reason = response.detail if isinstance(response, Refusal) else sweep.reason
                sweep.note_refused(array)
        await self.save()

    async def _close(self, array: Array) -> None:
        # An idle array that is still listed has missed the request, or lost it in a crash.
        if not (array.is_closed and (array.tally.waiting or array.tally.started)):
            array.is_closed = True
            await self.save()
            await self._ask(array.seller, Add(array.sale, (), is_last=True))


def _make_member(run: bytes, given: SweepInput) -> ArrayMember:
    return ArrayMember(run, given.argv, dict(given.variables), given.manifest)
