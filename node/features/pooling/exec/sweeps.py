"""Looks after this account's detached sweeps: hands out their inputs, moves and counts them.

Each step is stored before its request is sent, and repeated until the seller answers. So after a
crash no input is lost, and none starts twice. `protocols.runs.sweeps` has the rules.
"""

from contextlib import suppress
from math import inf

import msgspec
import trio
from msgspec.structs import replace

from econode.formats.commands import messages
from econode.formats.commands.messages import Done, Lacking, Offer, Outcome, Poll, Progress, Refusal
from econode.formats.commands.queue_messages import (
    MEMBERS_AT_ONCE,
    Add,
    ListQueue,
    Member,
    QueueListing,
    Withdraw,
    Withdrawn,
)
from econode.formats.commands.states import RunState
from econode.schemas.commands import SweepInput, SweepPart, SweepPlan, SweepShown
from econode.schemas.jobs import REASON_CHARS_MAX
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.features.calls.calls.buyer import Buyer
from node.features.calls.calls.market import replace_unprintable
from node.features.pooling.exec.channel import Channel
from node.features.pooling.runs.store import RunStore
from node.features.tasks.jobs.service import Jobs
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from protocols.runs.sweeps import Array, SweepRecord

_LISTING_SECONDS = 5.0
_REPLY_SECONDS = 60.0
_REST_SECONDS = 20.0
"""For this long no input moves to a seller that had free cores, but could not use them."""
_BATCH_BYTES = messages.MESSAGE_BYTES_MAX // 2


class Shepherd:
    """Takes one sweep to its end, by a `step` about every second."""

    def __init__(self, sweep: SweepRecord, store: RunStore, channel: Channel) -> None:
        self._sweep = sweep
        self._store = store
        self._channel = channel
        self._rests_until: dict[Array, float] = {}

    async def step(self) -> None:
        """Raises OSError."""
        await self._settle()
        live = [array for array in self._sweep.arrays if not array.has_ended]
        free_cores: dict[Array, int] = {}
        async with trio.open_nursery() as nursery:
            for array in live:
                nursery.start_soon(self._read_queue, array, free_cores)
        for target in free_cores:
            if await self._begin_move(target, free_cores):
                await self._settle()
                return
        if all(array.is_settled for array in live):
            sources = [array for array in live if self._sweep.list_movable(array)]
            if not sources or len(live) == 1:
                for array in free_cores:
                    await self._close(array)

    async def _ask(self, array: Array, request: messages.Request) -> messages.Response | None:
        response: messages.Response | None = None
        with trio.move_on_after(_REPLY_SECONDS), suppress(Problem, InvalidBytes):
            data = await self._channel.ask(array.seller, self._sweep.job, messages.encode(request))
            response = messages.decode(data, messages.Response)
        return response

    async def _save(self) -> None:
        self._store.put(("sweep", b"", self._sweep.job), self._sweep)
        await self._store.flush()

    async def _read_queue(self, array: Array, free_cores: dict[Array, int]) -> None:
        listing = None
        with trio.move_on_after(_LISTING_SECONDS):
            listing = await self._ask(array, ListQueue(is_own_only=True))
        if isinstance(listing, QueueListing) and not array.has_ended:
            for entry in listing.entries:
                if entry.job == self._sweep.job:
                    array.tally = entry.tally
                    free_cores[array] = listing.free_cores

    async def _begin_move(self, target: Array, free_cores: dict[Array, int]) -> bool:
        sweep = self._sweep
        if trio.current_time() < self._rests_until.get(target, -inf):
            return False
        if (move := sweep.plan_move(target, free_cores[target], free_cores)) is None:
            return False
        if not await self._has_files(target):
            self._rests_until[target] = trio.current_time() + _REST_SECONDS
            return False
        source, inputs = move
        source.leaving = inputs
        source.target = sweep.arrays.index(target)
        if free_cores[source] >= sweep.cores:
            self._rests_until[source] = trio.current_time() + _REST_SECONDS
        return True

    async def _has_files(self, array: Array) -> bool:
        """Whether a seller takes commands now, and has not evicted the sweep's files."""
        for recipe in array.manifests:
            lacking = await self._ask(array, Offer(recipe))
            if not isinstance(lacking, Lacking) or any(lacking.flags):
                return False
        return True

    async def _settle(self) -> None:
        """Finish the withdrawals and the hand-overs that have begun."""
        sweep = self._sweep
        for array in sweep.arrays:
            if array.leaving:
                await self._save()
                request = Withdraw(tuple(map(sweep.compute_run_id, array.leaving)))
                if isinstance(response := await self._ask(array, request), Withdrawn):
                    sweep.note_withdrawn(array, set(response.runs))
        for array in sweep.arrays:
            if array.unsent and not array.has_ended:
                await self._send_inputs(array)

    async def _send_inputs(self, array: Array) -> None:
        sweep = self._sweep
        await self._save()
        data = await self._store.read(("inputs", b"", sweep.job))
        inputs = msgspec.msgpack.decode(data, type=list[SweepInput])
        while array.unsent:
            members = tuple(
                _make_member(sweep.compute_run_id(index), inputs[index])
                for index in array.unsent[0]
            )
            is_last = len(sweep.arrays) == len(array.unsent) == 1
            response = await self._ask(array, Add(array.sale, members, is_last))
            if isinstance(response, Refusal):
                # The seller may have taken an earlier request, whose response was lost.
                progress = await self._ask(array, Poll(members[0].run, None))
                if not isinstance(progress, Progress):
                    return
                if not progress.is_known:
                    sweep.reason = response.detail
                    sweep.note_refused(array)
                    await self._save()
                    return
            elif not (isinstance(response, Done) and response.is_taken):
                return
            del array.unsent[0]
            array.tally = replace(array.tally, waiting=array.tally.waiting + len(members))
            await self._save()

    async def _close(self, array: Array) -> None:
        # An idle array that is still listed has missed the request, or lost it in a crash.
        if not (array.is_closed and (array.tally.waiting or array.tally.started)):
            array.is_closed = True
            await self._save()
            await self._ask(array, Add(array.sale, (), is_last=True))


def _make_member(run: bytes, given: SweepInput) -> Member:
    return Member(run, given.argv, dict(given.variables), given.manifest)


class Sweeps:
    """The sweeps of all jobs that the node remembers. Methods for the API raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._store = node.services[RunStore]
        self._sweeps: dict[bytes, SweepRecord] = {}
        self._nursery: trio.Nursery | None = None

    async def load(self) -> None:
        for _, job, sweep in await self._store.read_all("sweep", SweepRecord):
            self._sweeps[job] = sweep

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            try:
                for sweep in self._sweeps.values():
                    self._nursery.start_soon(self._follow, sweep)
                await trio.sleep_forever()
            finally:
                self._nursery = None

    async def _follow(self, sweep: SweepRecord) -> None:
        shepherd = Shepherd(sweep, self._store, self._node.services[Channel])
        while not sweep.has_ended:
            with suppress(OSError):  # the store's warning reports it
                await shepherd.step()
            self._update_job(sweep)
            await await_beat(1.0)
            for array in sweep.arrays:
                run = self._node.services[Buyer].runs.find(array.sale)
                array.has_ended |= run is None or run.is_cancelled
        self._store.put(("inputs", b"", sweep.job), None)
        self._update_job(sweep)

    def _update_job(self, sweep: SweepRecord) -> None:
        if (job := self._jobs.find(sweep.job)) is None:
            return
        record = job.record
        done, failed = sweep.count_results()
        skipped = max(0, (record.order.total or 0) - sweep.count)
        if record.is_cancelled:  # cancelled inputs do not count as failed
            failed = record.report.failed or 0
        reason = sweep.reason or "an input has failed; `econode job fetch` lists them"
        report = replace(
            record.report,
            done=skipped + done,
            failed=failed,
            closed=sweep.has_ended,
            reason=replace_unprintable(reason)[:REASON_CHARS_MAX] if failed else "",
        )
        if report != record.report:
            record.report = report
            self._jobs.save(job)
            self._store.put(("sweep", b"", sweep.job), sweep)

    def note_outcome(self, job: bytes, seller: bytes, outcome: Outcome) -> None:
        """Record the end of a job's call, if that is an array."""
        if (sweep := self._sweeps.get(job)) is None:
            return
        for array in sweep.arrays:
            if array.seller == seller:
                array.has_ended = True
                array.tally = outcome.tally or array.tally
                sweep.reason = outcome.failure or sweep.reason
        self._store.put(("sweep", b"", job), sweep)
        self._update_job(sweep)

    # --- for the local API ------------------------------------------------------------------------

    async def begin(self, prefix: str, plan: SweepPlan) -> SweepShown:
        job = self._jobs.get_own(prefix)
        id_ = job.record.id
        if id_ not in self._sweeps:
            self._forget_old()
            sweep = self._sweeps[id_] = _make_record(id_, plan)
            self._store.put(("inputs", b"", id_), msgspec.msgpack.encode(plan.inputs))
            self._store.put(("sweep", b"", id_), sweep)
            job.record.is_detached = True
            job.run_state = RunState.QUEUED
            self._jobs.save(job)
            if self._nursery is not None:
                self._nursery.start_soon(self._follow, sweep)
        await self._jobs.flush()
        try:
            await self._store.flush()
        except OSError as error:
            detail = f"the sweep cannot be stored: {error.strerror}"
            raise Problem(
                "jobs-not-kept", detail, remedy="see `econode status`", status=503
            ) from None
        return self.show(prefix)

    def _forget_old(self) -> None:
        for id_, sweep in list(self._sweeps.items()):
            if sweep.has_ended and self._jobs.find(id_) is None:
                del self._sweeps[id_]
                self._store.put(("sweep", b"", id_), None)

    def _get(self, prefix: str) -> SweepRecord:
        if sweep := self._sweeps.get(self._jobs.get_own(prefix).record.id):
            return sweep
        detail = f"this node has no record of a detached --each for job {prefix[:12]}"
        raise Problem("not-found", detail, remedy="see `econode job list`", status=404)

    def show(self, prefix: str) -> SweepShown:
        sweep = self._get(prefix)
        parts = []
        moving = set[int]()
        for array in sweep.arrays:
            if not sweep.has_ended:
                moving.update(array.leaving, *(() if array.has_ended else array.unsent))
            inputs = tuple(index for index in array.inputs if index not in moving)
            runs = tuple(map(sweep.compute_run_id, inputs))
            parts.append(SweepPart(compute_peer_id(array.seller), inputs, runs))
        reason = replace_unprintable(sweep.reason)
        return SweepShown(sweep.folder, tuple(parts), tuple(sorted(moving)), reason)

    def note_fetched(self, prefix: str, done: int) -> SweepShown:
        sweep = self._get(prefix)
        sweep.delivered = min(done, sweep.count)
        self._store.put(("sweep", b"", sweep.job), sweep)
        job = self._jobs.get_own(prefix)
        job.record.is_fetched = True
        self._jobs.save(job)
        self._update_job(sweep)
        return self.show(prefix)


def _make_record(job: bytes, plan: SweepPlan) -> SweepRecord:
    arrays = {
        x.seller: Array(read_peer_id(x.seller, "seller"), x.sale, x.manifests) for x in plan.arrays
    }
    shares: dict[str, list[int]] = {seller: [] for seller in arrays}
    for index, given in enumerate(plan.inputs):
        if given.seller not in shares:
            detail = f"expected the seller of an array, got {given.seller[:64]!r}"
            raise Problem("invalid-request", detail, where="inputs")
        shares[given.seller].append(index)
    size = max(len(msgspec.msgpack.encode(given)) for given in plan.inputs)
    if size > _BATCH_BYTES:
        detail = f"expected a command of at most {_BATCH_BYTES:,} bytes, got {size:,}"
        raise Problem("invalid-request", detail, where="inputs")
    sweep = SweepRecord(
        job,
        plan.folder,
        count=len(plan.inputs),
        cores=plan.cores,
        batch_size=min(MEMBERS_AT_ONCE, _BATCH_BYTES // size),
        arrays=list(arrays.values()),
        pinned={index for index, given in enumerate(plan.inputs) if not given.may_move},
    )
    for seller, inputs in shares.items():
        sweep.assign(arrays[seller], inputs)
    return sweep
