"""Stores this account's sweeps, gives each a `SweepSupervisor`, and reports them as jobs."""

import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

import msgspec
import trio
from msgspec.structs import replace

from econode.exec.formats import messages
from econode.exec.formats.messages import Outcome
from econode.exec.formats.queue_messages import MEMBERS_AT_ONCE
from econode.exec.formats.states import RunState
from econode.schemas.jobs import REASON_CHARS_MAX
from econode.schemas.sweeps import (
    SWEEP_INPUTS_MAX,
    InputShown,
    InputState,
    SweepDuties,
    SweepInput,
    SweepPart,
    SweepPlan,
    SweepShown,
    SweepTurn,
)
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.market import replace_unprintable
from node.exec.buyer import turns
from node.exec.buyer.supervisor import SweepSupervisor, make_key
from node.exec.channel import Channel
from node.exec.queue.store import RunStore
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from node.services.avoided import AVOIDED
from node.services.direct_scores import DirectScores
from node.tasks.jobs.machines import OWN_MACHINE
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.exec.placing import FULL_TRUST, compute_trust, deal_by_trust
from protocols.exec.sweeps import HOME, Array, InputEnding, SweepRecord

_REPLY_SECONDS = 60.0
_BATCH_BYTES = messages.MESSAGE_BYTES_MAX // 2
_PAGE_INPUTS = 250
_EAGER_SECONDS = 3.0
_EAGER_STEP_SECONDS = 0.05
"""An attended sweep is stepped quickly for a while after an input has gone to or left a seller."""
_SLOW_STEP_SECONDS = 10.0
_RECORD_LOST = "this node has lost the record of its inputs, probably by a restore; run it again"


class Sweeps:
    """The sweeps of all jobs that the node remembers. Methods for the API raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._store = node.services[RunStore]
        self._supervisors: dict[bytes, SweepSupervisor] = {}
        self._pages: dict[bytes, dict[int, dict[int, InputEnding]]] = {}
        """The endings of attended sweeps, by job and page. Only a changed page is written."""
        self._eager_until: dict[Array, float] = {}
        self._wake_ups: dict[Array, trio.Event] = {}
        self._nursery: trio.Nursery | None = None

    async def load(self) -> None:
        for kind in ("sweep", "attended"):
            for _, job, sweep in await self._store.read_all(kind, SweepRecord):
                self._update_job(self._register(sweep))
                self._pages[job] = {}
        for job, number, page in await self._store.read_all("endings", dict[int, InputEnding]):
            self._pages.setdefault(job, {})[int(number)] = page
        if not self._store.is_unreadable:
            self._restore_lost()

    def _restore_lost(self) -> None:
        """Take up the detached sweeps of a backup, whose jobs hold a copy of their records.

        Backups of release 0.6.0 lack the copy. Nothing of such a sweep can be fetched, so it must
        neither cost nor count as unfetched.
        """
        for job in list(self._jobs.list_newest()):
            record = job.record
            is_sweep = record.is_detached and record.command is None
            if not is_sweep or record.is_fetched or record.id in self._supervisors:
                continue
            if record.sweep:
                sweep = msgspec.msgpack.decode(record.sweep, type=SweepRecord)
                self._store.put(make_key(self._register(sweep).sweep), sweep)
            elif not record.is_cancelled:
                record.is_cancelled = True
                record.report = replace(record.report, reason=_RECORD_LOST)
                self._jobs.save(job)

    def _register(self, sweep: SweepRecord) -> SweepSupervisor:
        ask = partial(self._ask, sweep.job)
        supervisor = SweepSupervisor(
            sweep, self._store, ask, lambda: read_clock_ms() / 1_000, self._read_trust
        )
        self._supervisors[sweep.job] = supervisor
        return supervisor

    def _read_trust(self, seller: bytes) -> int:
        return compute_trust(self._node.services[DirectScores].read_verdict(seller).witnesses_ppm)

    def find(self, job: bytes) -> SweepRecord | None:
        return supervisor.sweep if (supervisor := self._supervisors.get(job)) else None

    def list_unfetched(self) -> list[SweepRecord]:
        sweeps = (supervisor.sweep for supervisor in self._supervisors.values())
        return [sweep for sweep in sweeps if not sweep.is_attended and sweep.delivered is None]

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            try:
                for supervisor in self._supervisors.values():
                    self._begin_tending(supervisor, supervisor.sweep.arrays)
                await trio.sleep_forever()
            finally:
                self._nursery = None

    def _begin_tending(self, supervisor: SweepSupervisor, arrays: list[Array]) -> None:
        for array in arrays:
            if self._nursery is not None and not array.is_direct:
                self._nursery.start_soon(self._tend, supervisor, array)

    async def _tend(self, supervisor: SweepSupervisor, array: Array) -> None:
        sweep = supervisor.sweep
        while self._needs_tending(sweep, array):
            with suppress(OSError):  # the store's warning reports it
                await supervisor.step(array)
            await self._follow_sale(supervisor, array)
            self._update_job(supervisor)
            await self._await_next_step(supervisor, array)
        self._eager_until.pop(array, None)
        self._wake_ups.pop(array, None)
        if sweep.has_ended and not any(each.unsent for each in sweep.arrays):
            self._store.put(("inputs", b"", sweep.job), None)

    def _needs_tending(self, sweep: SweepRecord, array: Array) -> bool:
        if (job := self._jobs.find(sweep.job)) is None:
            return False
        if sweep.is_attended and (job.record.is_cancelled or job.record.report.closed):
            return False
        if not array.has_ended:
            return True
        if sweep.is_attended:
            return len(array.inputs) > len(array.undelivered)
        return sweep.delivered is None and bool(sweep.list_unfinished(array))

    async def _await_next_step(self, supervisor: SweepSupervisor, array: Array) -> None:
        sweep = supervisor.sweep
        if not sweep.is_attended:
            is_idle = sweep.has_ended and not supervisor.views[array].is_reachable
            await await_beat(_SLOW_STEP_SECONDS if is_idle else 1.0)
            return
        await trio.sleep(_EAGER_STEP_SECONDS)
        if trio.current_time() > self._eager_until.get(array, 0.0) and not array.leaving:
            with trio.move_on_after(0.5):
                await self._wake_ups.setdefault(array, trio.Event()).wait()
        self._wake_ups.pop(array, None)

    async def _follow_sale(self, supervisor: SweepSupervisor, array: Array) -> None:
        """Notice a sale that this node has cancelled, and cancel one that has lost its inputs."""
        buyer = self._node.services[Buyer]
        run = buyer.runs.find(array.sale)
        if run is not None and run.job != supervisor.sweep.job:  # a token has named another's sale
            run = None
        if run is not None and array.is_abandoned and not array.has_ended:
            with suppress(OSError):  # else a crash could leave its inputs in a cancelled sale
                await supervisor.save()
                buyer.runs.cancel(array.sale)
        if not array.has_ended and (run is None or run.is_cancelled):
            array.has_ended = True
            self._store.put(make_key(supervisor.sweep), supervisor.sweep)

    async def _ask(
        self, job: bytes, seller: bytes, request: messages.Request
    ) -> messages.Response | None:
        response: messages.Response | None = None
        with trio.move_on_after(_REPLY_SECONDS), suppress(Problem, InvalidBytes):
            data = await self._node.services[Channel].ask(seller, job, messages.encode(request))
            response = messages.decode(data, messages.Response)
        return response

    # --- the job ----------------------------------------------------------------------------------

    def _update_job(self, supervisor: SweepSupervisor) -> None:
        sweep = supervisor.sweep
        if (job := self._jobs.find(sweep.job)) is None:
            return
        placement = supervisor.look()
        standstills = ((x, placement.explain_standstill(x)) for x in sweep.arrays)
        reasons = (_name_place(array, reason) for array, reason in standstills if reason)
        job.part_reason = "; ".join(reasons)[: 4 * REASON_CHARS_MAX]
        job.remarks = tuple(
            f"inputs have left {_name_place(array, array.remark)}"
            for array in sweep.arrays
            if array.remark
        )
        if not sweep.is_attended:  # else the command reports
            self._report(sweep, job)

    def _report(self, sweep: SweepRecord, job: TrackedJob) -> None:
        record = job.record
        # No backup holds a chain, so a restored node must cancel a follower that still waited.
        is_restorable = not (record.is_fetched or sweep.awaits_inputs or job.chain_state)
        copy = msgspec.msgpack.encode(sweep.freeze()) if is_restorable else b""
        if copy != record.sweep:
            record.sweep = copy
            self._jobs.save(job)
        done, failed = sweep.count_results()
        skipped = max(0, (record.total or 0) - sweep.count)
        if sweep.has_ended and sweep.awaits_inputs:
            failed = max(failed, 1)
            sweep.reason = sweep.reason or "it has ended before it had its inputs"
        if record.is_cancelled:  # cancelled inputs do not count as failed
            failed = record.report.failed or 0
        report = replace(
            record.report,
            done=skipped + done,
            failed=failed,
            closed=sweep.has_ended,
            reason=_explain_failures(sweep)[:REASON_CHARS_MAX] if failed else "",
        )
        if report != record.report:
            record.report = report
            self._jobs.save(job)
            self._store.put(make_key(sweep), sweep)

    def note_outcome(self, job: bytes, sale: bytes, outcome: Outcome) -> None:
        """Record the end of a job's call, if that is an array."""
        if (supervisor := self._supervisors.get(job)) is None:
            return
        sweep = supervisor.sweep
        for array in sweep.arrays:
            if array.sale == sale and not array.is_abandoned:
                array.has_ended = True
                array.tally = outcome.tally or array.tally
                sweep.reason = outcome.failure or sweep.reason
        self._store.put(make_key(sweep), sweep)
        self._update_job(supervisor)

    # --- for the local API ------------------------------------------------------------------------

    async def begin(self, prefix: str, plan: SweepPlan) -> SweepShown:
        job = self._jobs.get_own(prefix)
        id_ = job.record.id
        if id_ not in self._supervisors:
            self._forget_old()
            supervisor = self._register(_make_record(id_, plan, self._read_trust))
            self._store.put(("inputs", b"", id_), msgspec.msgpack.encode(plan.inputs))
            job.record.is_detached = True
            job.run_state = RunState.QUEUED
            self._jobs.save(job)
            self._update_job(supervisor)
            self._begin_tending(supervisor, supervisor.sweep.arrays)
        await self._save(self._supervisors[id_])
        await self._jobs.flush()
        return self.show(prefix)

    async def take_inputs(self, job: TrackedJob, commands: Sequence[SweepInput]) -> bool:
        """Let a waiting sweep run these inputs. False if it must be asked again. Raises Problem.

        An input that it had before keeps its files, and the others get none of their own.
        """
        supervisor = self._supervisors[job.record.id]
        sweep = supervisor.sweep
        # A fetch names the results by this list, so it must be stored before the inputs change.
        job.record.inherited_inputs = zlib.compress(msgspec.msgpack.encode(commands))
        self._jobs.save(job)
        await self._jobs.flush()
        await self._save(supervisor)
        stored = await self._store.read(("inputs", b"", sweep.job))
        former = msgspec.msgpack.decode(stored, type=list[SweepInput])
        if not all(array.is_settled for array in sweep.arrays):
            return False
        by_text = {each.text: each for each in former}
        inputs = [
            replace(by_text[x.text], argv=x.argv, variables=x.variables) if x.text in by_text else x
            for x in commands
        ]
        if inputs != former:
            if all(array.seller in self._node.avoided for array in sweep.arrays):
                raise Problem("no-seller", f"its partner gets no new inputs, since {AVOIDED}")
            for array in sweep.arrays:  # the owner may have changed the list since the job began
                array.has_refused = array.seller in self._node.avoided
            arrays = {compute_peer_id(array.seller): array for array in sweep.arrays}
            pinned = {index: arrays[x.seller] for index, x in enumerate(inputs) if not x.may_move}
            sweep.batch_size = _choose_batch_size(inputs)
            sweep.replace_inputs(len(inputs), pinned)
            self._store.put(("inputs", b"", sweep.job), msgspec.msgpack.encode(inputs))
        sweep.awaits_inputs = False
        self._store.put(make_key(sweep), sweep)  # in one transaction with its inputs
        job.record.report = replace(job.record.report, total=len(inputs))
        self._jobs.save(job)
        await self._jobs.flush()
        await self._save(supervisor)
        return True

    def is_replacing_inputs(self, job: bytes, sale: bytes) -> bool:
        """Whether a sale has yet to get its new inputs, or to give up its former ones."""
        arrays = sweep.arrays if (sweep := self.find(job)) else []
        return any(x.sale == sale and (x.unsent or x.disowned) for x in arrays)

    async def take_turn(self, prefix: str, turn: SweepTurn) -> SweepDuties:
        """Take an attending command's news, and say what it must do next."""
        job = self._jobs.get_own(prefix)
        id_ = job.record.id
        if id_ not in self._supervisors:
            self._forget_old()
            self._register(turns.make_record(id_, turn))
        supervisor = self._supervisors[id_]
        sweep = supervisor.sweep
        known = len(sweep.arrays)
        changed = turns.apply(supervisor, turn)
        self._begin_tending(supervisor, sweep.arrays[known:])
        self._file_endings(sweep, job)
        supervisor.look().decide()
        for array in sweep.arrays:
            if not array.is_direct and (array in changed or array.leaving):
                self._eager_until[array] = trio.current_time() + _EAGER_SECONDS
                self._wake_ups.get(array, trio.Event()).set()
        duties = turns.list_duties(supervisor)
        await self._save(supervisor)  # before the command acts on it
        self._update_job(supervisor)
        return duties

    def _file_endings(self, sweep: SweepRecord, job: TrackedJob) -> None:
        pages = self._pages.setdefault(sweep.job, {})
        for index, ending in sweep.endings.items():
            number = index // _PAGE_INPUTS
            seller = sweep.arrays[ending.array].seller
            machine = OWN_MACHINE if seller == HOME else compute_peer_id(seller)
            self._jobs.note_input(job, machine, ending.run_ms)
            pages.setdefault(number, {})[index] = ending
            self._store.put(("endings", sweep.job, b"%d" % number), pages[number])
        sweep.endings = {}

    async def _save(self, supervisor: SweepSupervisor) -> None:
        try:
            await supervisor.save()
        except OSError as error:
            detail = f"the sweep cannot be stored: {error.strerror}"
            raise Problem(
                "jobs-not-kept", detail, remedy="see `econode status`", status=507
            ) from None

    def _forget_old(self) -> None:
        for id_ in list(self._supervisors):
            if self._jobs.find(id_) is None:
                self._store.put(make_key(self._supervisors.pop(id_).sweep), None)
                self._store.put(("inputs", b"", id_), None)
                for number in self._pages.pop(id_, {}):
                    self._store.put(("endings", id_, b"%d" % number), None)

    def _get(self, prefix: str) -> SweepSupervisor:
        record = self._jobs.get_own(prefix).record
        if supervisor := self._supervisors.get(record.id):
            return supervisor
        detail = f"this node has no record of an --each for job {prefix[:12]}"
        is_lost = record.is_detached and record.command is None and not record.is_fetched
        remedy = "run it again" if is_lost else "see `econode job list`"
        raise Problem("not-found", detail, remedy=remedy, status=404)

    def show(
        self, prefix: str, first: int | None = None, *, only_failed: bool = False
    ) -> SweepShown:
        """With `first`, it lists the inputs from that index on."""
        sweep = self._get(prefix).sweep
        parts = []
        moving = set[int]() if sweep.has_ended else set(sweep.unplaced)
        for array in () if sweep.is_attended else sweep.arrays:
            if not sweep.has_ended:
                moving.update(array.leaving, *(() if array.has_ended else array.unsent))
            inputs = tuple(index for index in array.inputs if index not in moving)
            runs = tuple(map(sweep.compute_run_id, inputs))
            parts.append(SweepPart(compute_peer_id(array.seller), inputs, runs))
        reason = replace_unprintable(sweep.reason)
        listed = () if first is None else tuple(self._list_inputs(sweep, first, only_failed))
        inherited: tuple[SweepInput, ...] = ()
        if first is not None and (stored := self._jobs.get_own(prefix).record.inherited_inputs):
            inherited = msgspec.msgpack.decode(zlib.decompress(stored), type=tuple[SweepInput, ...])
        moved = tuple(sorted(moving))
        return SweepShown(sweep.folder, tuple(parts), moved, reason, sweep.count, listed, inherited)

    async def show_failed(self, prefix: str, first: int) -> SweepShown:
        """Like `show`, but it lists only the failed ones of those inputs, and names them."""
        job = self._get(prefix).sweep.job.hex()
        shown = self.show(prefix, first, only_failed=True)
        return await trio.to_thread.run_sync(_keep_failed, job, shown)

    def find_run(self, prefix: str, index: int) -> tuple[bytes, bytes]:
        """The seller and the run of a detached sweep's input."""
        sweep = self._get(prefix).sweep
        for array in () if sweep.is_attended else sweep.arrays:
            if index in array.inputs:
                return array.seller, sweep.compute_run_id(index)
        detail = f"expected an input that a seller has of a detached sweep, got {index}"
        remedy = "`econode job show` lists the inputs"
        raise Problem("not-found", detail, where="input", remedy=remedy, status=404)

    def _list_inputs(
        self, sweep: SweepRecord, first: int, only_failed: bool
    ) -> Iterator[InputShown]:
        job = self._jobs.find(sweep.job)
        is_over = job is None or job.record.report.closed or job.record.is_cancelled
        sellers = [None if x.seller == HOME else compute_peer_id(x.seller) for x in sweep.arrays]
        under_way: dict[int, tuple[InputState, str | None]] = {}
        for array, seller in zip(sweep.arrays, sellers, strict=True):
            waiting = 0 if array.is_direct else array.tally.waiting + sum(map(len, array.unsent))
            for position, index in enumerate(reversed(sweep.list_unfinished(array))):
                state: InputState = "waiting" if position < waiting else "running"
                under_way[index] = "unknown" if is_over or array.has_ended else state, seller
        pages = self._pages.get(sweep.job, {})
        indexes: Sequence[int] = range(first, sweep.count)
        if only_failed and sweep.is_attended:  # a detached one's fetch may find more failures
            endings = (each for page in (sweep.endings, *pages.values()) for each in page.items())
            indexes = sorted({index for index, x in endings if index >= first and not x.is_success})
        for index in indexes[:SWEEP_INPUTS_MAX]:
            ending = sweep.endings.get(index) or pages.get(index // _PAGE_INPUTS, {}).get(index)
            if ending is None:
                unplaced: InputState = "skipped" if is_over else "waiting"
                yield InputShown(index, *under_way.get(index, (unplaced, None)))
                continue
            yield InputShown(
                index,
                "done" if ending.is_success else "failed",
                sellers[ending.array],
                ending.exit_code,
                replace_unprintable(ending.failure),
                ending.is_machines_failure,
                ending.run_ms or None,
                ending.memory_bytes or None,
            )

    def note_fetched(self, prefix: str, done: int) -> SweepShown:
        supervisor = self._get(prefix)
        sweep = supervisor.sweep
        sweep.delivered = min(done, sweep.count)
        self._store.put(make_key(sweep), sweep)
        job = self._jobs.get_own(prefix)
        job.record.is_fetched = True
        self._jobs.save(job)
        self._update_job(supervisor)
        return self.show(prefix)


def _keep_failed(job: str, shown: SweepShown) -> SweepShown:
    from econode.exec.earlier_jobs.input_names import name_inputs  # slow to import

    failed = (each for each in name_inputs(job, shown, shown.inputs) if each.state == "failed")
    return replace(shown, parts=(), inputs=tuple(failed), inherited=())


def _name_place(array: Array, text: str) -> str:
    name = "this machine" if array.seller == HOME else compute_peer_id(array.seller)
    return f"{name}: {replace_unprintable(text)}"[:REASON_CHARS_MAX]


def _explain_failures(sweep: SweepRecord) -> str:
    """A machine's failure comes first, since the user cannot find it in any input's output."""
    for ending in sweep.endings.values():
        if ending.is_machines_failure and not sweep.reason:
            return _name_place(sweep.arrays[ending.array], ending.failure)
    hint = f"an input has failed; see `econode job logs {sweep.job.hex()[:12]} --failed`"
    return replace_unprintable(sweep.reason) or hint


def _make_record(job: bytes, plan: SweepPlan, read_trust: Callable[[bytes], int]) -> SweepRecord:
    arrays = {
        x.seller: Array(read_peer_id(x.seller, "seller"), x.sale, x.manifests) for x in plan.arrays
    }
    shares: dict[str, list[int]] = {seller: [] for seller in arrays}
    for index, given in enumerate(plan.inputs):
        if given.seller not in shares:
            detail = f"expected the seller of an array, got {given.seller[:64]!r}"
            raise Problem("invalid-request", detail, where="inputs")
        shares[given.seller].append(index)
    sweep = SweepRecord(
        job,
        plan.folder,
        count=len(plan.inputs),
        cores=plan.cores,
        batch_size=_choose_batch_size(plan.inputs),
        arrays=list(arrays.values()),
        pinned={index for index, given in enumerate(plan.inputs) if not given.may_move},
        may_repeat=plan.may_retry,
        awaits_inputs=plan.awaits_inputs,
    )
    planned = list(shares.values())
    trusts = [read_trust(array.seller) for array in sweep.arrays]
    if min(trusts) < FULL_TRUST:
        planned = _deal_again(planned, trusts, sweep.pinned)
    for array, inputs in zip(sweep.arrays, planned, strict=True):
        sweep.assign(array, inputs)
    return sweep


def _choose_batch_size(inputs: Sequence[SweepInput]) -> int:
    size = max((len(msgspec.msgpack.encode(given)) for given in inputs), default=1)
    if size > _BATCH_BYTES:
        detail = f"expected a command of at most {_BATCH_BYTES:,} bytes, got {size:,}"
        raise Problem("invalid-request", detail, where="inputs")
    return min(MEMBERS_AT_ONCE, _BATCH_BYTES // size)


def _deal_again(planned: list[list[int]], trusts: list[int], pinned: set[int]) -> list[list[int]]:
    """Weigh the command's shares by the reports of wrong work, before any input is sent."""
    shares = [[index for index in share if index in pinned] for share in planned]
    movable = sorted(index for share in planned for index in share if index not in pinned)
    places = deal_by_trust(len(movable), list(map(len, planned)), trusts)
    for index, place in zip(movable, places, strict=True):
        shares[place].append(index)
    return shares
