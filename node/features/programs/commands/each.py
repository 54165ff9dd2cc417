"""Runs a command once for each input, on this machine and on all sellers.

At a seller, a run sees the folder without the other inputs. So each input crosses only to the
machine that runs it.
"""

import hashlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections import ChainMap, Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import IO

from econode.machine.machine_size import count_cores, read_memory_bytes
from node.features.programs.commands import inputs, transfer
from node.features.programs.commands.display import describe_changes
from node.features.programs.commands.launch import Launch, describe_cost, explain_no_seller
from node.features.programs.commands.link import Seller
from node.features.programs.commands.remote import RemoteCommand
from node.features.programs.commands.work_list import HOME, Item, WorkList
from node.features.programs.schemas import CommandBid
from node.folders.delivery import CHANGED_HERE, Report
from node.folders.scanning import FileChanged
from node.problem import Problem
from node.text.quantities import format_count
from protocols.programs.manifest import Entry, Kind, list_parents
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
    common: dict[bytes, Entry]
    manifest: bytes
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
    def __init__(self, launch: Launch, texts: Sequence[str]) -> None:
        self._launch = launch
        self._options = launch.options
        self._display = launch.display
        self._cores = launch.options.cores or 1
        self._items = [self._make_item(*pair) for pair in enumerate(texts, 1)]
        self._input_paths = {item.path for item in self._items}
        self._entries_by_input = defaultdict[bytes, dict[bytes, Entry]](dict)
        self._common: dict[bytes, Entry] = {}
        self._divide_folder()
        command = repr((list(self._options.argv), sorted(self._options.variables.items())))
        self._history_topic = f"job each {hashlib.sha256(command.encode()).hexdigest()}"
        self._skip_finished()
        self._work_list = WorkList(item for item in self._items if item.failure)
        self._done = sum(not item.failure for item in self._items)
        self._failed = 0
        self._runs_by_location = Counter[str]()
        self._report = Report()
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._own_variables = _list_own_variables()
        self._fatal_error: BaseException | None = None

    def _make_item(self, number: int, text: str) -> Item:
        if not os.path.lexists(text):
            return Item(number, text)
        path = os.fsencode(os.path.relpath(text))
        if path in self._launch.scan.entries:
            return Item(number, text, path)
        failure = "it is not among the files that are sent; see --dry-run"
        return Item(number, text, is_local_only=True, failure=failure)

    def _divide_folder(self) -> None:
        # A file that the command names, such as its script, may match the pattern too.
        argv = self._options.argv
        words = [*argv, *re.findall(r"""[^\s=,;:<>|&()'"]+""", " ".join(argv))]
        entries = self._launch.scan.entries
        links = (path for path, entry in entries.items() if entry.kind is Kind.LINK)
        referenced = {os.fsencode(os.path.normpath(word)) for word in words}
        referenced.update(os.path.relpath(os.path.realpath(path)) for path in links)
        folders = {path for path, entry in entries.items() if entry.kind is Kind.FOLDER}
        referenced -= folders - self._input_paths
        for path in entries:
            lineage = [path, *list_parents(path)]
            owners = self._input_paths.intersection(lineage)
            for owner in owners:
                self._entries_by_input[owner].update((part, entries[part]) for part in lineage)
            if not owners or not referenced.isdisjoint(lineage):
                self._common.update((part, entries[part]) for part in lineage)

    def _skip_finished(self) -> None:
        history = self._launch.project.history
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
        paths = [os.fsencode(item.text)] if item.path or item.is_local_only else []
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
                self._display.report_unapplied(self._report, self._launch.job)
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
        local_slots = (
            self._count_own_slots() if self._options.on is None and shutil.which(program) else 0
        )
        if not (usable_bids or local_slots):
            raise explain_no_seller(problems)
        for obstacle in problems if usable_bids else [explain_no_seller(problems)]:
            self._display.print_status(obstacle.detail)
        launch.confirm(usable_bids)
        locations = [f"{local_slots} here"] if local_slots else []
        locations += [
            f"{self._count_slots(bid)} at {launch.make_seller(bid).name}" for bid in usable_bids
        ]
        left = format_count(len(self._items) - self._done, "input")
        self._display.print_status(f"job {launch.job} runs {left}; at once {', '.join(locations)}")
        for bid in usable_bids:
            self._start_thread(bid.peer, partial(self._open_partner, bid))
        for _ in range(local_slots):
            self._start_thread(HOME, partial(self._process_items, HOME, "here", self._run_locally))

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
        if self._report.applied or self._report.set_aside:
            line += f"; partners: {describe_changes(self._report)}"
        if failed:
            line += "; --resume runs only the failed inputs"
        self._display.print_status(line)
        self._display.report_unapplied(self._report, self._launch.job)
        return 1 if failed or self._report.set_aside else 0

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
                self._launch.project.history.put(
                    self._history_topic, {item.key: self._fingerprint(item)}
                )
        self._work_list.finish(item)

    def _run_locally(self, item: Item, output: _Output) -> str:
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        with self._display.lock:
            if self._work_list.is_stopped:
                return "it was interrupted"
            process = subprocess.Popen(
                argv,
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
        common = dict(self._common)
        manifest = None
        while manifest is None:
            try:
                manifest = transfer.upload(
                    seller, self._launch.project, common.values(), self._display
                )
            except FileChanged as changed:
                del common[changed.path]  # a run on this machine writes it, so it is an output
                message = f"{os.fsdecode(changed.path)} is being written here, so partners lack it"
                self._display.print_status_once(message)
            except Problem as problem:
                self._display.print_status(problem.detail)
                return
        run = partial(self._run_remotely, _Partner(seller, common, manifest))
        for _ in range(self._count_slots(bid)):
            self._start_thread(
                bid.peer, partial(self._process_items, bid.peer, f"at {seller.name}", run)
            )

    def _run_remotely(self, partner: _Partner, item: Item, output: _Output) -> str:
        launch = self._launch
        give_up = partial(self._give_up_if_idle, partner.seller, time.monotonic())
        seller = replace(partner.seller, on_unreachable=give_up)
        input_entries = self._entries_by_input.get(item.path, {})
        with partner.transfers:
            manifests = (
                partner.manifest,
                transfer.upload(seller, launch.project, input_entries.values(), None),
            )
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        order = launch.make_order(argv, variables, manifests=manifests, is_one_of_many=True)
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
        delivery = launch.make_delivery(seller, str(item.number))
        try:
            with partner.transfers:
                report = command.fetch(
                    outcome, ChainMap(input_entries, partner.common), delivery, None
                )
        except OSError as error:  # further results would be paid for, and lost as well
            detail = f"the files of {item.text} cannot be written: {error}"
            self._fatal_error = Problem(
                "undelivered", detail, remedy="correct that, and add --resume"
            )
            self._work_list.stop()
            raise
        with self._display.lock:
            self._report.add(report)
        if outcome.exit_code:
            return f"exit code {outcome.exit_code}"
        has_clash = CHANGED_HERE in report.set_aside.values()
        if has_clash:
            return "it changed a file that another run has changed too"
        return ""

    def _give_up_if_idle(self, seller: Seller, began_s: float, unreachable_s: float) -> None:
        ran_s = time.monotonic() - began_s - unreachable_s
        is_overdue = unreachable_s >= max(_UNREACHABLE_SECONDS_MIN, ran_s)
        if self._work_list.is_stopped or (
            is_overdue and self._work_list.has_idle_elsewhere(seller.peer)
        ):
            raise seller.make_problem("it cannot be reached")
