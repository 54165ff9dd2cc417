"""Runs a command once for each input, on this machine and on all sellers.

Every run starts from the same files, in a copy of its own. `dividing` says which files those are.
"""

import hashlib
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import IO

from econode.machine.machine_size import count_cores, read_memory_bytes
from econode.project.policy import Hold
from node.features.programs.commands import inputs, transfer
from node.features.programs.commands.dividing import Division, find_path
from node.features.programs.commands.including import list_cache_variables
from node.features.programs.commands.launch import Launch, describe_cost, explain_no_seller
from node.features.programs.commands.link import Seller
from node.features.programs.commands.private_copies import PrivateCopy, Snapshot, has_bubblewrap
from node.features.programs.commands.remote import RemoteCommand
from node.features.programs.commands.reporting import OWN_FAILURE_EXIT_CODE, has_failed
from node.features.programs.commands.work_list import HOME, Item, WorkList
from node.features.programs.schemas import CommandBid
from node.folders.accepting import Acceptance
from node.folders.baseline import Baseline
from node.folders.delivery import Delivery
from node.folders.history import History
from node.folders.judging import Run
from node.folders.placing import Report
from node.folders.project import FileChanged
from node.problem import Problem
from node.text.quantities import format_count
from protocols.programs.manifest import Entry, Kind
from protocols.programs.messages import BATCH_BYTES, STDERR, STDOUT

_REPORT_SECONDS = 1.0
_UNREACHABLE_SECONDS_MIN = 20.0
"""An input leaves an unreachable seller for an idle machine after as long as it had run, and at
least this long."""
_TRANSFERS_AT_ONCE = 4
_STOP_SECONDS = 5.0
_SINGLE_RUN_PROBLEMS = ("run-failed", "file-changed")
_INHERITED_VARIABLES = (
    "PATH",
    "HOME",
    "USER",
    "TMPDIR",
    "TZ",
    "VIRTUAL_ENV",
    "PYTHONPATH",
    "PYENV_VERSION",
    "LD_LIBRARY_PATH",
)

_Output = Mapping[int, IO[bytes]]
_Run = Callable[[Item, _Output], str]
"""Returns why the input has failed, or "". Raises Problem or OSError if its machine has."""


@dataclass
class _Partner:
    seller: Seller
    manifest: bytes
    included: bytes
    unsent: set[bytes]
    transfers: threading.Semaphore = field(
        default_factory=partial(threading.Semaphore, _TRANSFERS_AT_ONCE)
    )


def _list_own_variables() -> dict[str, str]:
    """The variables that a run here needs. Others would make it differ from a partner's."""
    prefix = os.environ.get("CONDA_PREFIX") or "\0"
    needed = {
        name: value
        for name, value in os.environ.items()
        if name in _INHERITED_VARIABLES or prefix in value
    }
    return needed | {"LANG": "C.UTF-8"}


class EachRunner:
    """One job of many inputs. Its files are divided once the machines are known."""

    _division: Division

    def __init__(self, launch: Launch, texts: Sequence[str]) -> None:
        self._launch = launch
        self._options = launch.options
        self._display = launch.display
        self._cores = launch.options.cores or 1
        self._items = [Item(number, text) for number, text in enumerate(texts, 1)]
        options = launch.options
        argv = list(options.typed_argv or options.argv)
        command = repr((argv, sorted(options.variables.items()), *options.tools))
        self._history_topic = f"job each {hashlib.sha256(command.encode()).hexdigest()}"
        self._cleanup = ExitStack()
        self._history = self._cleanup.enter_context(closing(History(os.getcwd())))
        self._skip_finished()
        self._work_list = WorkList(())
        self._snapshot: Snapshot | None = None
        self._done = sum(not item.failure for item in self._items)
        self._failed = 0
        self._runs_by_location = Counter[str]()
        self._report = Report()
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._own_variables = _list_own_variables()
        self._fatal_error: BaseException | None = None

    def _locate_input(self, item: Item) -> None:
        shipment = self._launch.shipment
        path = find_path(shipment, item.text)
        if path in shipment.entries:
            item.path = path
        elif item.failure and os.path.lexists(item.text):
            is_included = os.path.abspath(os.fsencode(item.text)) in shipment.scan.included
            if not is_included:
                item.is_local_only = True
                item.failure = "it is not among the files that are sent; see --dry-run"

    def _skip_finished(self) -> None:
        history = self._history
        if not self._options.resumes:
            history.forget(self._history_topic)
        finished = history.read(self._history_topic)
        repeats = Counter[str]()
        for item in self._items:
            repeats[item.text] += 1
            item.key = b"%d %b" % (repeats[item.text], os.fsencode(item.text))
            if finished.get(item.key) == self._fingerprint(item):
                item.failure = ""

    def _fingerprint(self, item: Item) -> bytes:
        """A digest that changes with the input's file, or with any file in its folder."""
        digest = hashlib.sha256()
        paths = [os.fsencode(item.text)]
        paths += [
            os.path.join(top, name)
            for root in paths
            for top, _, names in os.walk(root)
            for name in names
        ]
        for path in sorted(paths):
            with suppress(OSError):  # it is gone, which also shows in the digest
                status = os.stat(path)
                digest.update(repr((path, status.st_size, status.st_mtime_ns)).encode())
        return digest.digest()

    def run(self) -> int:
        """Returns the exit code. Raises Problem."""
        with self._cleanup:
            return self._run_all()

    def _run_all(self) -> int:
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, signal.default_int_handler)
        try:
            if self._done < len(self._items):
                self._start_machines()
            while not self._work_list.wait(_REPORT_SECONDS):
                self._show_progress()
        except BaseException:  # whatever ends the job, its processes must end too
            self._stop()
            with suppress(Problem):
                self._launch.report(done=self._done, failed=self._failed, closed=True)
            if self._runs_by_location:
                self._display.print_status(
                    f"stopped after {self._done} inputs; --resume does the rest"
                )
                self._launch.make_reporter().finish(self._report, may_ask=False)
            raise
        if self._fatal_error is not None:
            self._stop()
            raise self._fatal_error
        return self._print_summary()

    def _start_machines(self) -> None:
        launch = self._launch
        first_argv, _ = inputs.fill_placeholders(self._options.argv, self._items[0].text, 1)
        program = first_argv[0]
        usable_bids = []
        problems = []
        for bid in launch.list_bids():
            try:
                launch.check(bid, program)
                usable_bids.append(bid)
            except Problem as problem:
                problems.append(problem)
        # This machine may have other versions of the programs that --with brings.
        may_run_here = self._options.on is None and not self._options.tools
        local_slots = self._count_own_slots() if may_run_here and shutil.which(program) else 0
        if not (usable_bids or local_slots):
            raise explain_no_seller(problems, program)
        for obstacle in problems if usable_bids else [explain_no_seller(problems)]:
            self._display.print_status(obstacle.detail)
        launch.prepare(usable_bids, runs_here=bool(local_slots))
        self._divide()
        if local_slots:
            local_slots = self._take_snapshot(min(local_slots, len(self._items)), bool(usable_bids))
        self._announce_differences(bool(local_slots), bool(usable_bids))
        locations = [f"{local_slots} here"] if local_slots else []
        locations += [
            f"{self._count_slots(bid)} at {launch.make_seller(bid).name}" for bid in usable_bids
        ]
        left = format_count(len(self._items) - self._done, "input")
        self._display.print_status(f"job {launch.job} runs {left}; at once {', '.join(locations)}")
        for bid in usable_bids:
            self._start_thread(bid.peer, partial(self._open_partner, bid))
        for number in range(local_slots):
            self._start_thread(HOME, partial(self._work_locally, number))

    def _divide(self) -> None:
        shipment = self._launch.shipment
        for item in self._items:
            self._locate_input(item)
        paths = {item.path for item in self._items}
        self._division = Division(shipment, paths, self._options.argv, self._options.shares_inputs)
        self._work_list = WorkList(item for item in self._items if item.failure)
        self._own_variables |= list_cache_variables(shipment)
        Baseline(shipment.baseline.terms, {}, {}).save(shipment.project.history, self._launch.job)

    def _take_snapshot(self, slots: int, has_partners: bool) -> int:
        """Prepare copies for the runs here, if possible. Returns how many may run at once."""
        if not has_partners:  # all runs then see the real folder, as with `xargs`
            return slots
        obstacle = "bubblewrap does not work here"
        if has_bubblewrap():
            snapshot = Snapshot(self._launch.shipment, self._division.common)
            self._cleanup.callback(snapshot.close)
            obstacle = "this disk has no room for a copy"
            if copies := snapshot.count_fitting_copies():
                try:
                    snapshot.take()
                except FileChanged as changed:
                    obstacle = f"{os.fsdecode(changed.path)} is being written"
                else:
                    self._snapshot = snapshot
                    return min(slots, copies)
        self._display.print_status(
            f"runs here share the real folder, since {obstacle}: they also see what stays here,"
            " and can overwrite each other's files. --on PARTNER gives each run its own copy"
        )
        return slots

    def _announce_differences(self, runs_here: bool, has_partners: bool) -> None:
        if not has_partners:
            return
        if self._division.hides_inputs:
            self._display.print_status(
                "a run does not get the other inputs, since they are many or large;"
                " --all-inputs sends them to every run"
            )
        if runs_here and (count := sum(item.is_local_only for item in self._items)):
            self._display.print_status(
                f"{format_count(count, 'input')} can only run here, in the real folder;"
                " --root or --include sends them"
            )

    def _count_own_slots(self) -> int:
        slots = max(1, count_cores() // self._cores)
        return min(slots, read_memory_bytes() // (self._options.memory_bytes or 1))

    def _count_slots(self, bid: CommandBid) -> int:
        slots = max(1, bid.free_cores // self._cores)
        slots_by_memory = bid.memory_bytes // (self._options.memory_bytes or 1)
        return min(slots, slots_by_memory or 1, len(self._items))

    def _start_thread(self, machine: str, work: Callable[[], None]) -> None:
        def guard() -> None:
            try:
                work()
            except BaseException as error:  # the main thread raises it
                self._fatal_error = error
                self._work_list.stop()
            finally:
                self._work_list.leave(machine)

        self._work_list.join(machine)
        threading.Thread(target=guard, daemon=True).start()

    def _show_progress(self) -> None:
        self._display.show_progress(
            f"{self._done} of {len(self._items)} done, {self._failed} failed"
        )
        state = ""
        with suppress(Problem):  # the node is restarting
            state = self._launch.report(done=self._done, failed=self._failed).state
        if state == "cancelled":
            raise Problem("job-cancelled", "the job was cancelled")

    def _stop(self) -> None:
        with self._display.lock:
            self._work_list.stop()
            processes = list(self._processes)
        self._launch.link.runs.close()
        deadline_s = time.monotonic() + _STOP_SECONDS
        for number in (signal.SIGINT, signal.SIGKILL):
            for process in processes:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, number)
            for process in processes:
                with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
                    process.wait(max(0.0, deadline_s - time.monotonic()))

    def _print_summary(self) -> int:
        failed = [item for item in self._items if item.failure]
        for item in failed:
            self._display.print_status(f"failed: {item.text}: {item.failure}")
        line = f"{self._done} of {len(self._items)} done"
        if self._runs_by_location:
            counts = ", ".join(
                f"{count} {location}" for location, count in self._runs_by_location.items()
            )
            line += f" (ran {counts})"
        with suppress(Problem):  # the node has just stopped
            reason = f"{failed[0].text}: {failed[0].failure}" if failed else ""
            job = self._launch.report(reason, done=self._done, failed=len(failed), closed=True)
            line += f", {describe_cost(job)}"
        remedy = "; --resume runs only the failed inputs" if failed else ""
        report = self._report
        if report == Report():
            self._display.print_status(line + remedy)
            return 1 if failed else 0
        reporter = self._launch.make_reporter()
        report.held = Acceptance(self._launch.shipment.project, self._launch.job).list_held()
        self._display.print_status(f"{line}; {reporter.describe_changes(report)}{remedy}")
        reporter.finish(report, may_ask=not self._options.is_confirmed)
        if has_failed(report):
            return OWN_FAILURE_EXIT_CODE
        return 1 if failed or report.held else 0

    # --- workers ----------------------------------------------------------------------------------

    def _process_items(self, machine: str, location: str, run: _Run) -> None:
        while (item := self._work_list.take(machine)) is not None:
            with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
                output = {STDOUT: out, STDERR: errors}
                try:
                    failure = run(item, output)
                except (Problem, OSError) as error:
                    item.failure = str(error)
                    if not self._work_list.is_stopped:
                        self._display.print_status_once(
                            f"{error}; other machines take over if they can"
                        )
                    self._work_list.finish(item, machine)
                    if isinstance(error, Problem) and error.type not in _SINGLE_RUN_PROBLEMS:
                        return
                else:
                    self._finish(item, failure, location, output)

    def _finish(self, item: Item, failure: str, location: str, output: _Output) -> None:
        with self._display.lock:
            if self._work_list.is_stopped:
                return
            for stream, file in output.items():
                file.seek(0)
                while data := file.read(BATCH_BYTES):
                    self._display.write(stream, data)
            item.failure = f"{failure}, {location}" if failure else ""
            self._runs_by_location[location] += 1
            if failure:
                self._failed += 1
            else:
                self._done += 1
                self._history.put(self._history_topic, {item.key: self._fingerprint(item)})
        self._work_list.finish(item)

    def _work_locally(self, number: int) -> None:
        if self._snapshot is None:
            self._process_items(HOME, "here", self._run_locally)
            return
        with closing(PrivateCopy(self._snapshot, number)) as copy:
            self._process_items(HOME, "here", partial(self._run_in_copy, copy))

    def _run_in_copy(self, copy: PrivateCopy, item: Item, output: _Output) -> str:
        if item.is_local_only:
            return self._run_locally(item, output)
        launch = self._launch
        own = self._division.get_own(item.path).values()
        launcher = copy.prepare(self._division.get_entries(item.path), own)
        failure = self._run_locally(item, output, launcher)
        if self._work_list.is_stopped:
            return "it was interrupted"
        run = Run(launch.job, HOME, True, self._make_baseline(item, ()), str(item.number))
        delivery = Delivery(launch.shipment.project, run)
        with self._stop_if_undelivered(item):
            delivery.deliver(copy.collect(), copy.download)
            delivery.close()
        return self._conclude(delivery.report, failure)

    def _run_locally(self, item: Item, output: _Output, launcher: Sequence[str] = ()) -> str:
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        with self._display.lock:
            if self._work_list.is_stopped:
                return "it was interrupted"
            process = subprocess.Popen(
                [*launcher, *argv],
                stdin=subprocess.DEVNULL,
                stdout=output[STDOUT],
                stderr=output[STDERR],
                env=self._own_variables | variables | self._options.variables,
                start_new_session=True,
            )
            self._processes.add(process)
        code = process.wait()
        self._processes.discard(process)
        if code < 0:  # killed by a signal, which shells report as 128 plus its number
            code = 128 - code
        return f"exit code {code}" if code else ""

    def _open_partner(self, bid: CommandBid) -> None:
        seller = self._launch.make_seller(bid)
        common = dict(self._division.common)
        try:
            included = self._launch.upload_surroundings(seller)
        except Problem as problem:
            self._display.print_status(problem.detail)
            return
        manifest = None
        while manifest is None:
            try:
                manifest = transfer.upload(
                    seller, common.values(), self._open_chunks, self._display
                )
            except FileChanged as changed:
                del common[changed.path]  # a run on this machine writes it, so it is an output
                message = f"{os.fsdecode(changed.path)} is being written here, so partners lack it"
                self._display.print_status_once(message)
            except Problem as problem:
                self._display.print_status(problem.detail)
                return
        unsent = self._division.common.keys() - common.keys()
        run = partial(self._run_remotely, _Partner(seller, manifest, included, unsent))
        for _ in range(self._count_slots(bid)):
            self._start_thread(
                bid.peer, partial(self._process_items, bid.peer, f"at {seller.name}", run)
            )

    def _run_remotely(self, partner: _Partner, item: Item, output: _Output) -> str:
        launch = self._launch
        give_up = partial(self._give_up_if_idle, partner.seller, time.monotonic())
        seller = replace(partner.seller, on_unreachable=give_up)
        input_entries = self._division.get_own(item.path)
        with partner.transfers:
            manifests = (
                partner.manifest,
                transfer.upload(seller, input_entries.values(), self._open_chunks, None),
            )
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        order = launch.make_order(
            seller,
            argv,
            variables,
            manifests=manifests,
            included=partner.included,
            is_one_of_many=True,
        )
        command = RemoteCommand(seller)
        command.buy(order, self._cores, self._options)
        try:
            outcome = command.follow(
                lambda stream, data: output[stream].write(data),
                lambda phase: self._display.print_status_once(f"{seller.name}: {phase}"),
            )
        finally:
            command.cancel()
        assert outcome is not None
        if outcome.exit_code is None:
            command.release()
            raise command.find_problem() or Problem(
                "run-failed", f"{seller.name}: {outcome.failure}"
            )
        baseline = self._make_baseline(item, partner.unsent)
        with partner.transfers, self._stop_if_undelivered(item):
            delivery = launch.make_delivery(seller, baseline, str(item.number))
            report = command.fetch(outcome, delivery, None)
        return self._conclude(report, f"exit code {outcome.exit_code}" if outcome.exit_code else "")

    def _open_chunks(self, entries: Collection[Entry]) -> transfer.ChunkSource:
        originals = self._launch.shipment.open_chunks(entries)
        return self._snapshot.open_chunks(originals) if self._snapshot else originals

    def _make_baseline(self, item: Item, unsent: Collection[bytes]) -> Baseline:
        whole = self._launch.shipment.baseline
        if not (self._division.hides_inputs or unsent):
            return whole
        seen = self._division.get_entries(item.path).keys() - unsent
        seen |= {path for path, entry in whole.overlay.items() if entry.kind is Kind.DELETED}
        sent = {path: whole.sent[path] for path in seen if path in whole.sent}
        overlay = {path: whole.overlay[path] for path in seen if path in whole.overlay}
        return replace(whole, sent=sent, overlay=overlay)

    @contextmanager
    def _stop_if_undelivered(self, item: Item) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # further results would be paid for, and lost as well
            detail = f"the files of {item.text} cannot be written: {error}"
            self._fatal_error = Problem(
                "undelivered", detail, remedy="correct that, and add --resume"
            )
            self._work_list.stop()
            raise

    def _conclude(self, report: Report, failure: str) -> str:
        """Add a run's delivery to the job's, and return why its input has failed, if it has."""
        with self._display.lock:
            self._report.add(report)
        clashes = [held.entry.path for held in report.held if held.reason is Hold.CHANGED]
        if clashes and not failure:
            name = os.fsdecode(os.path.basename(clashes[0]))
            return f"another run has written {name} too (a shared log must exist beforehand)"
        return failure

    def _give_up_if_idle(self, seller: Seller, began_s: float, unreachable_s: float) -> None:
        ran_s = time.monotonic() - began_s - unreachable_s
        is_overdue = unreachable_s >= max(_UNREACHABLE_SECONDS_MIN, ran_s)
        if self._work_list.is_stopped or (
            is_overdue and self._work_list.has_idle_elsewhere(seller.peer)
        ):
            raise seller.make_problem("it cannot be reached")
