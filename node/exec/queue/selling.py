"""All sales and runs of this machine: accepts them, restores them at a start, and lists them."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from math import inf

import msgspec
import trio
from msgspec.structs import replace

from econode.exec.formats import messages
from econode.exec.formats.messages import PRODUCT, Outcome
from econode.exec.formats.queue_messages import (
    ENTRIES_MAX,
    WAITING_MAX,
    QueueEntry,
    QueueListing,
)
from econode.exec.formats.states import RunState
from node.calls.products import CallWork
from node.calls.seller import CallSeller
from node.calls.stored_calls import StoredCall
from node.exec.queue.attempt import Stop
from node.exec.queue.hosted import BuyerRuns, HostedRun
from node.exec.queue.records import RunRecord, SaleRecord
from node.exec.queue.sale import NODE_STOPPED, QueueRunner, Sale
from node.exec.queue.store import RunStore
from node.machine.beat import await_beat
from node.place import NodeContext
from node.sharing.blocking import AccountBlocks
from protocols.bounded import put_newest

ALL_WAITING_MAX = 5 * WAITING_MAX
DRAIN_SECONDS = 10.0
"""A drain lapses unless it is renewed within this time, so that Ctrl-C undoes `down --drain`."""
DRAINING = "its owner is about to stop the node"
_STOP_GRACE_SECONDS = 3.0
_STOP_SECONDS_MAX = 5.0
_NO_JOB = bytes(32)
_SHOWN_JOB_BYTES = 6
_SAVE_USE_SECONDS = 60.0
_WITHDRAWN_JOBS_MAX = 1_024


class HostedSales:
    """`runs` has each buyer's runs by id. `arrival` is set whenever runs or sales are stored."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._store = node.services[RunStore]
        self._calls = node.services[CallSeller].stored_calls
        self._sales: dict[tuple[bytes, bytes], Sale] = {}
        self.runs = defaultdict[bytes, BuyerRuns](BuyerRuns)
        self.arrival = trio.Event()
        self._past_surcharges = Counter[bytes]()
        self._drains_until = self._use_saved_at = -inf
        self.withdrawn_jobs: dict[tuple[bytes, bytes], None] = {}
        """The buyers and ids of the latest jobs that have left this queue, and may come back."""

    @property
    def is_draining(self) -> bool:
        return trio.current_time() < self._drains_until

    def find(self, buyer: bytes, id_: bytes) -> Sale | None:
        return self._sales.get((buyer, id_))

    def find_run(self, buyer: bytes, job: bytes, id_: bytes) -> HostedRun | None:
        run = self.runs[buyer].get(id_) if buyer in self.runs else None
        is_known = run and run.record.job == job and run.state is not RunState.RECEIVING
        return run if is_known else None

    def list_unfinished(self) -> list[Sale]:
        return [sale for sale in self._sales.values() if not sale.is_over]

    def list_awaited_jobs(self, buyer: bytes) -> set[bytes]:
        """The jobs whose files a follower of this buyer still needs."""
        waits = (x.record.wait for x in self.list_unfinished() if x.call.buyer == buyer)
        return {job for wait in waits if wait for job, _ in wait.after}

    def count_cores(self) -> int:
        executor = self._node.executor
        return min(executor.get_load(PRODUCT).workers, executor.admission.resources.cores)

    def find_group(self, buyer: bytes) -> bytes:
        """The account under which the queue counts a buyer's use."""
        if buyer in self._node.own_machines:
            return self._node.key.public
        return self._node.services[AccountBlocks].find_guest(buyer)

    def count_surcharges(self) -> Counter[bytes]:
        """What each buyer has ever paid for its turns here, in millionths of a credit."""
        surcharges = self._past_surcharges.copy()
        for sale in self._sales.values():
            surcharges[sale.call.buyer] += sale.count_surcharge()
        return surcharges

    # --- starting and stopping --------------------------------------------------------------------

    async def restore(self, runner: QueueRunner) -> None:
        """Load all records, and have the feature `calls` continue the sales."""
        store = self._store
        stored_runs = await store.read_all("run", RunRecord)
        stored_sales = await store.read_all("sale", SaleRecord)
        for _, _, use in await store.read_all("use", dict[bytes, float]):
            self._node.executor.admission.queue.use.by_buyer = use
        for buyer, _, amount in await store.read_all("surcharge", int):
            self._past_surcharges[buyer] = amount
        if store.is_unreadable:
            return
        by_sale = defaultdict[tuple[bytes, bytes], list[HostedRun]](list)
        for buyer, id_, record in (*self._read_old_records(), *stored_runs):
            self.runs[buyer].add(HostedRun(store, buyer, id_, record))
        for buyer, runs in self.runs.items():
            for run in runs.values():
                run.read_sizes()
                by_sale[buyer, run.record.sale].append(run)
        for buyer, id_, sale_record in stored_sales:
            call = self._calls.restore(buyer, id_, PRODUCT, sale_record.terms, self.carry_out)
            sale_record.is_open &= sale_record.is_array
            self._register(call, sale_record, runner).add(by_sale.pop((buyer, id_), []))
        for runs_without_sale in by_sale.values():
            for run in runs_without_sale:
                if not run.state.is_over:
                    run.end(run.record.outcome or Outcome(failure=NODE_STOPPED))

    def _read_old_records(self) -> Iterator[tuple[bytes, bytes, RunRecord]]:
        """Read the files in which release 0.4.0 kept its records. The store's take precedence."""
        for path in self._store.folder.glob("*/runs/*/record"):
            with suppress(OSError, ValueError, msgspec.DecodeError):  # as in that release
                fields = msgspec.msgpack.decode(path.read_bytes(), type=dict)
                record = msgspec.convert(fields, RunRecord)
                if record.outcome is not None:
                    is_fetched = fields.get("is_fetched")
                    record.state = RunState.RELEASED if is_fetched else RunState.ENDED
                yield bytes.fromhex(path.parts[-4]), bytes.fromhex(path.parts[-2]), record

    async def run(self) -> None:
        while True:
            await await_beat(1.0)
            for sale in list(self._sales.values()):
                self._supervise(sale)
            if self._sales:
                self._update_obstacles()
                if trio.current_time() > self._use_saved_at + _SAVE_USE_SECONDS:
                    self._save_use()

    async def leave(self) -> None:
        if not self._sales:
            return
        self.drain(inf)
        for sale in self._sales.values():
            sale.stop_started(Stop(NODE_STOPPED, is_shutdown=True), _STOP_GRACE_SECONDS)
        with trio.move_on_after(_STOP_SECONDS_MAX):
            while any(sale.tally().started for sale in self._sales.values()):
                await trio.sleep(0.02)
        for sale in list(self._sales.values()):
            sale.save()
            self._forget_if_released(sale)
        self._save_use()

    def drain(self, seconds: float = DRAIN_SECONDS) -> None:
        """Neither accept nor start any command for this long."""
        self._drains_until = max(self._drains_until, trio.current_time() + seconds)
        self._update_obstacles()

    def _update_obstacles(self) -> None:
        # The queue must see all changes at once, or the oldest sale would get every free core.
        with self._node.executor.admission.gather_changes():
            for sale in self.list_unfinished():
                sale.set_obstacle(self._find_obstacle(sale))

    def _find_obstacle(self, sale: Sale) -> str | None:
        return DRAINING if self.is_draining else sale.runner.find_obstacle(sale)

    def _supervise(self, sale: Sale) -> None:
        if not sale.is_over and (reason := sale.runner.find_revocation(sale)) is not None:
            sale.stop(reason, 0)
        sale.tick()
        self._forget_if_released(sale)

    def _forget_if_released(self, sale: Sale) -> None:
        call = sale.call
        if not (sale.is_over and call.is_released):
            return
        runs = self.runs[call.buyer]
        for run in runs.values() if sale.record.is_array else filter(None, [runs.get(call.id)]):
            if run.call is call:
                run.call = None
                if not call.is_paid():
                    run.record.is_unpaid = True
                    run.save()
        if surcharge := sale.count_surcharge():
            self._past_surcharges[call.buyer] += surcharge
            self._store.put(("surcharge", call.buyer, b""), self._past_surcharges[call.buyer])
        sale.forget()
        del self._sales[call.buyer, call.id]

    def _save_use(self) -> None:
        self._store.put(("use", b"", b""), self._node.executor.admission.queue.use.by_buyer)
        self._use_saved_at = trio.current_time()

    # --- accepting --------------------------------------------------------------------------------

    def find_refusal(self, buyer: bytes, count: int) -> str:
        """Why so many further commands of a buyer cannot wait here; empty if they can."""
        waiting = [(sale.call.buyer, sale.tally().waiting) for sale in self._sales.values()]
        remedy = "wait until some have started"
        if count + sum(number for owner, number in waiting if owner == buyer) > WAITING_MAX:
            return f"its queue holds at most {WAITING_MAX:,} commands of one account; {remedy}"
        if count + sum(number for _, number in waiting) > ALL_WAITING_MAX:
            return f"its queue holds at most {ALL_WAITING_MAX:,} commands; {remedy}"
        return ""

    def open(self, call: StoredCall, record: SaleRecord, order: bytes, runner: QueueRunner) -> Sale:
        """Begin a sale. It is stored with the first `add`, and runs during `carry_out`."""
        self._store.put(("order", call.buyer, call.id), order)
        sale = self._register(call, record, runner)
        sale.set_obstacle(self._find_obstacle(sale))
        return sale

    def _register(self, call: StoredCall, record: SaleRecord, runner: QueueRunner) -> Sale:
        group = self.find_group(call.buyer)
        sale = Sale(call, record, group, runner, self._node.executor, self._store)
        sale.set_obstacle("the seller's node is starting")
        call.set_stopwatch(sale)
        self._sales[call.buyer, call.id] = sale
        return sale

    async def add(self, sale: Sale, records: Mapping[bytes, RunRecord], is_last: bool) -> None:
        """Store new runs by id, and then queue them. If that fails, the sale ends with OSError."""
        buyer = sale.call.buyer
        runs = [HostedRun(self._store, buyer, id_, record) for id_, record in records.items()]
        for run in runs:
            self.runs[buyer].add(run)
            run.save()
        sale.save()
        try:
            await self._store.flush()
        except OSError as error:
            sale.stop(f"its disk cannot be used: {error.strerror}", 0)
            raise
        finally:
            sale.add(runs)
            if is_last:
                sale.close()
            self.arrival.set()
            self.arrival = trio.Event()

    async def carry_out(self, work: CallWork) -> None:
        """Run a sale, and send its outcome as the call's output."""
        if sale := self.find(work.buyer, work.run):  # else its buyer has given it up meanwhile
            await work.emit(messages.encode(await sale.carry_out()))

    async def withdraw(self, buyer: bytes, job: bytes, ids: tuple[bytes, ...]) -> list[bytes]:
        """Returns the ids of the runs that will never start. Raises OSError."""
        runs = list(filter(None, map(partial(self.find_run, buyer, job), dict.fromkeys(ids))))
        for sale_id in {run.record.sale for run in runs}:
            if sale := self.find(buyer, sale_id):
                sale.withdraw(runs)
        withdrawn = [run.id for run in runs if run.is_withdrawn]
        if withdrawn:
            put_newest(self.withdrawn_jobs, (buyer, job), None, _WITHDRAWN_JOBS_MAX)
        for run in runs:
            if run.is_withdrawn and run.state is RunState.ENDED:
                run.change_state(RunState.RELEASED)  # it has nothing to fetch
        await self._store.flush()
        return withdrawn

    # --- listing ----------------------------------------------------------------------------------

    def explain_wait(self, run: HostedRun) -> str:
        """What a run waits for, in words for its buyer; empty if it runs or has ended."""
        sale = self.find(run.buyer, run.record.sale)
        if sale is None or run.record.outcome is not None:
            return ""
        return sale.explain_wait(run) or run.phase

    def list_queue(
        self, viewer: bytes | None, is_own_only: bool = False, job: bytes = _NO_JOB
    ) -> QueueListing:
        """The queue as a buyer may see it. The viewer None is the machine's owner.

        A request in the name of a `job` may come from any token, so it sees only that job's line.
        """
        # A list that is cut short must keep the started ones: `down --drain` waits for those.
        unfinished = sorted(self.list_unfinished(), key=lambda sale: not sale.tally().started)
        sales = [sale for sale in unfinished if sale.call.buyer == viewer]
        if not is_own_only:
            sales += [sale for sale in unfinished if sale.call.buyer != viewer]
        entries = tuple(_redact(sale.describe(), viewer, job) for sale in sales[:ENTRIES_MAX])
        executor = self._node.executor
        cores = self.count_cores()
        free_cores = min(cores - executor.count_busy(), executor.admission.queue.count_free().cores)
        return QueueListing(cores, max(0, free_cores), entries, len(sales) - len(entries))


def _redact(entry: QueueEntry, viewer: bytes | None, job: bytes) -> QueueEntry:
    if viewer in (None, entry.buyer) and job in (_NO_JOB, entry.job):
        return entry
    return replace(entry, job=entry.job[:_SHOWN_JOB_BYTES], command="")
