"""Follows an attended sweep: takes turns with the node, which places the inputs, and does as told.

The node cannot read the project, so the command sends each input's files, runs the inputs of its
own machine, and delivers all results. A command has effects, so unlike an Executor's call it is
never raced, and runs again only if its machine has failed it.

The main thread takes the turns. Each duty gets a thread, and the node limits their number. Those
threads change shared state only under `display.lock`.
"""

import os
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import IO

from msgspec.structs import replace

from econode.exec import routes, transfer
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import BATCH_BYTES, STDERR, STDOUT, Outcome
from econode.exec.link import SellerFailed
from econode.exec.sweeps.notes import explain_failure
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.resumption import SweepRecorder
from econode.exec.sweeps.run_records import stamp
from econode.exec.sweeps.sweep import PackedSweep
from econode.problem import Problem
from econode.schemas.sweeps import (
    PlaceDuties,
    SweepPlace,
    SweepResult,
    SweepRun,
    SweepTurn,
)
from econode.text.wording import Text, flag

Output = Mapping[int, IO[bytes]]
Work = Callable[[SweepItem, SweepRun, Output], Outcome]
"""Runs or fetches one input. Raises Problem or OSError if its machine has failed it."""
_EAGER_SECONDS = 3.0
_EAGER_TURN_SECONDS = 0.05
_TURN_SECONDS = 0.4
_FAILURE_CHARS_MAX = 500
_NOT_SENT = "it is not among the files that are sent; see " + flag("--dry-run")


class SweepWorker:
    """One machine of the sweep. Without a `sale`, `start` runs each input to its end."""

    def __init__(self, peer: str | None, name: str, slots: int) -> None:
        self.peer = peer
        self.name = name
        self.slots = slots
        self.sale: bytes | None = None
        self.duties = PlaceDuties((), (), True, False, False, "", "")
        """As of the last turn."""
        self.sent: list[SweepRun] = []
        self.results: list[SweepResult] = []
        """These two are the news for the next turn."""
        self.taken: set[tuple[bool, SweepRun]] = set()
        """The listed duties that have a thread. The flag tells a fetch from a start."""

    @property
    def location(self) -> str:
        return "here" if self.peer is None else f"at {self.name}"

    def start(self, runs: Sequence[SweepRun]) -> None:
        """Begin these runs. It must not block."""

    def fetch(self, run: SweepRun) -> None:
        """Begin to deliver a run that has ended in the worker's queue. It must not block."""


class LocalWorker(SweepWorker):
    """The user's own machine. This base runs no input, and reads the project's own files."""

    def __init__(self, shipment: Shipment, slots: int = 0) -> None:
        super().__init__(None, "this machine", slots)
        self._shipment = shipment

    @property
    def shares_real_folder(self) -> bool:
        return False

    def open_chunks(self, entries: Collection[ManifestEntry]) -> transfer.ChunkSource:
        """The source of the files that sellers get."""
        return self._shipment.open_chunks(entries)

    def stop(self) -> None:
        """End the processes of its runs."""


class SweepCoordinator:
    """Passes the node's duties to the workers, and records each input's result.

    `items` are the inputs in the node's order: those that can only run here come first.
    """

    def __init__(self, packed: PackedSweep) -> None:
        self._packed = packed
        self._sweep = sweep = packed.sweep
        self._link = sweep.link
        self._display = sweep.link.display
        self.items = sorted(sweep.pending, key=lambda item: item not in packed.home_only)
        self.failures: dict[SweepItem, Text] = {
            item: _NOT_SENT if item in packed.home_only else "no machine could run it"
            for item in sweep.pending
        }
        """For each input that has not succeeded, the reason to give if the sweep ends now."""
        self._plans = {item: packed.plan_run(item) for item in sweep.pending}
        self._reports: dict[SweepItem, DeliveryReport] = {}
        """The deliveries of the runs that have yet to be recorded."""
        project = packed.shipment.project
        self._prefix = project.prefix
        self._recorder = SweepRecorder(
            sweep.resume_log, sweep.link.short_id, project, sweep.list_skipped_keys()
        )
        self.workers: list[SweepWorker] = []
        self.expected = 0
        """The number of workers that are being opened."""
        self.done = len(sweep.items) - len(sweep.pending)
        self.failed = 0
        self.failing_sellers: set[str] = set()
        self.runs_by_location = Counter[str]()
        self.report = DeliveryReport()
        self.fatal_error: BaseException | None = None
        self.is_over = threading.Event()
        self._news = threading.Event()
        self._news.set()
        self._eager_until_s = 0.0

    def spawn(self, work: Callable[[], None]) -> None:
        def guard() -> None:
            try:
                work()
            except BaseException as error:  # the main thread raises it
                self.fatal_error = self.fatal_error or error
                self.is_over.set()
            finally:
                self._news.set()

        threading.Thread(target=guard, daemon=True).start()

    def open_worker(self, make: Callable[[], SweepWorker | None]) -> None:
        """Have a thread make a worker, which then joins. The sweep waits for it if it must."""

        def join() -> None:
            worker = None
            try:
                worker = make()
            finally:
                with self._display.lock:
                    self.workers += [worker] if worker else []
                    self.expected -= 1

        with self._display.lock:
            self.expected += 1
        self.spawn(join)

    # --- turns ------------------------------------------------------------------------------------

    def take_turn(self) -> None:
        """Wait a moment for news, report it, and begin the new duties. Raises Problem."""
        is_eager = time.monotonic() < self._eager_until_s
        self._news.wait(_EAGER_TURN_SECONDS if is_eager else _TURN_SECONDS)
        self._news.clear()
        with self._display.lock:
            workers = list(self.workers)
            turn = SweepTurn(
                self._packed.shipment.scope.root,
                self._sweep.cores,
                len(self.items),
                len(self._packed.home_only),
                bool(self.expected),
                tuple(map(_take_news, workers)),
            )
        if self.is_over.is_set():
            return
        response = self._link.call_patiently(routes.SWEEP_TURN, turn, prefix=self._link.job)
        if any(worker.sale for worker in workers):
            self._link.connect()  # after the node's restart, this resumes the arrays' purchases
        for worker, duties in zip(workers, response.places, strict=True):
            self._begin_duties(worker, duties)
        if response.is_finished:
            self.is_over.set()

    def _begin_duties(self, worker: SweepWorker, duties: PlaceDuties) -> None:
        worker.duties = duties
        starts = [run for run in duties.to_start if (False, run) not in worker.taken]
        fetches = [run for run in duties.to_fetch if (True, run) not in worker.taken]
        worker.taken = {(False, x) for x in duties.to_start} | {(True, x) for x in duties.to_fetch}
        if worker.sale and (starts or fetches):
            self._eager_until_s = time.monotonic() + _EAGER_SECONDS
        if starts:
            worker.start(starts)
        for run in fetches:
            worker.fetch(run)
        if duties.waits and worker.sale:
            self._display.show_progress(f"{worker.name}: {duties.waits}")
        if duties.remark:
            self._display.print_status_once(
                f"{worker.name}: {duties.remark}; other machines take over"
            )

    def has_idle_elsewhere(self, worker: SweepWorker) -> bool:
        return any(other.duties.is_idle for other in self.workers if other is not worker)

    # --- for the workers' threads -----------------------------------------------------------------

    def note_sent(self, worker: SweepWorker, runs: Sequence[SweepRun]) -> None:
        with self._display.lock:
            worker.sent += runs
        self._news.set()

    def carry_out(self, worker: SweepWorker, run: SweepRun, work: Work) -> None:
        """Have a thread do the work for one input, print its output, and report its end."""
        self.spawn(partial(self._carry_out, worker, run, work))

    def _carry_out(self, worker: SweepWorker, run: SweepRun, work: Work) -> None:
        item = self.items[run.index]
        with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
            output = {STDOUT: out, STDERR: errors}
            try:
                outcome = work(item, run, output)
            except (Problem, OSError) as error:
                self.note_error(worker, run, error)
                return
            if outcome.is_machines_failure:
                self._note_fault(worker, run, outcome)
            else:
                self._finish(worker, run, outcome, output)

    def note_error(self, worker: SweepWorker, run: SweepRun, error: Problem | OSError) -> None:
        """An input could not begin at a machine."""
        self._note_fault(worker, run, Outcome(failure=name_cause(error), has_begun=False))

    def _note_fault(self, worker: SweepWorker, run: SweepRun, outcome: Outcome) -> None:
        """A machine has failed an input. The node gives it to another, if there is one."""
        with self._display.lock:
            if not self.is_over.is_set():
                self.failures[self.items[run.index]] = f"{worker.name}: {outcome.failure}"
                worker.results.append(_make_result(run, outcome))
        self._news.set()

    def _finish(self, worker: SweepWorker, run: SweepRun, outcome: Outcome, output: Output) -> None:
        item = self.items[run.index]
        failure = outcome.failure or explain_failure(outcome.exit_code or 0, DeliveryReport())
        with self._display.lock:
            if self.is_over.is_set():
                return
            failure = self._record(item, failure)
            outcome = outcome if outcome.exit_code else replace(outcome, failure=failure)
            if failure and any(file.seek(0, 2) for file in output.values()):
                self._display.print_status(f"the output of {item.text}, which has failed:")
            for stream, file in output.items():
                file.seek(0)
                while data := file.read(BATCH_BYTES):
                    self._display.write(stream, data)
            self.runs_by_location[worker.location] += 1
            if failure:
                self.failures[item] = f"{failure}, {worker.location}"
                self.failed += 1
                self.failing_sellers.update(filter(None, [worker.peer]))
            else:
                self.failures.pop(item, None)
                self.done += 1
            worker.results.append(_make_result(run, outcome))

    def _record(self, item: SweepItem, failure: str) -> str:
        plan = self._plans[item]
        if (report := self._reports.pop(item, None)) is None:  # it has changed the real folder
            files = filter(os.path.isfile, (self._prefix + name for name in plan.names))
            plan = replace(plan, stamps={path: stamp(path) for path in (*plan.stamps, *files)})
        return self._recorder.note(item.key, plan, report or DeliveryReport(), failure)

    @contextmanager
    def stop_if_undelivered(self, item: SweepItem) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # further results would be paid for, and lost as well
            detail = f"the files of {item.text} cannot be written: {error}"
            self.fatal_error = Problem(
                "undelivered", detail, remedy="correct that, and add " + flag("--resume")
            )
            self.is_over.set()
            raise

    def conclude(self, item: SweepItem, report: DeliveryReport, outcome: Outcome) -> Outcome:
        """Add a run's delivery to the job's. The input fails if its files clash with another's."""
        with self._display.lock:
            self.report.add(report)
            self._reports[item] = report
        return (
            outcome if outcome.exit_code else replace(outcome, failure=explain_failure(0, report))
        )


def name_cause(error: Problem | OSError) -> str:
    """Why a machine has failed an input, without the machine's name."""
    return str(error.reason if isinstance(error, SellerFailed) else error)


def _take_news(worker: SweepWorker) -> SweepPlace:
    news = SweepPlace(
        worker.peer, worker.sale, worker.slots, tuple(worker.sent), tuple(worker.results)
    )
    worker.sent = []
    worker.results = []
    return news


def _make_result(run: SweepRun, outcome: Outcome) -> SweepResult:
    return SweepResult(
        run,
        outcome.exit_code,
        outcome.failure.encode(errors="replace").decode()[:_FAILURE_CHARS_MAX],
        outcome.has_met_limit,
        outcome.has_begun,
        min(outcome.run_ms, 1 << 50),
        min(outcome.memory_bytes, 1 << 50),
    )
