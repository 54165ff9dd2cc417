"""Runs inputs of an attended `--each` on the user's own machine."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial

from econode.environments.choosing import choose
from econode.exec import transfer
from econode.exec.including import list_cache_variables
from econode.exec.resuming import Item
from econode.exec.sweep_notes import explain_failure
from econode.folders.delivery import Delivery
from econode.folders.judging import Run
from econode.folders.placing import Report
from econode.folders.project import FileChanged
from econode.formats.commands.manifest import Entry
from econode.formats.commands.messages import STDERR, STDOUT, TERM_SECONDS
from econode.machine.machine_size import count_cores, read_memory_bytes
from node.features.pooling.exec.commands import inputs
from node.features.pooling.exec.commands.private_copies import PrivateCopy, Snapshot, has_bubblewrap
from node.features.pooling.exec.commands.sweep import Sweep
from node.features.pooling.exec.commands.work_list import HOME
from node.features.pooling.exec.commands.workers import TIMED_OUT, Output, Workers

_STOP_SECONDS = 5.0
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


def _list_own_variables() -> dict[str, str]:
    """The variables that a run here needs. Others would make it differ from a partner's."""
    prefix = os.environ.get("CONDA_PREFIX") or "\0"
    needed = {
        name: value
        for name, value in os.environ.items()
        if name in _INHERITED_VARIABLES or prefix in value
    }
    return needed | {"LANG": "C.UTF-8"}


class LocalRuns:
    def __init__(self, sweep: Sweep, workers: Workers, cleanup: ExitStack) -> None:
        self._sweep = sweep
        self._workers = workers
        self._launch = sweep.launch
        self._options = sweep.launch.options
        self._display = sweep.launch.display
        self._cleanup = cleanup
        self._snapshot: Snapshot | None = None
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._own_variables = _list_own_variables()
        self.slots = 0

    def count_slots(self) -> int:
        # This machine may have other versions of the programs that --with brings.
        may_run_here = self._options.on is None and not self._options.tools
        if not (may_run_here and shutil.which(self._sweep.program)):
            return 0
        slots = max(1, count_cores() // self._sweep.cores)
        slots_by_memory = read_memory_bytes() // (self._options.memory_bytes or 1)
        return min(slots, slots_by_memory, len(self._sweep.items))

    def prepare(self, has_partners: bool) -> None:
        self._own_variables |= list_cache_variables(self._launch.packer.shipment)
        self._activate_environment()
        self.slots = self._take_snapshot(self.count_slots(), has_partners)

    def _activate_environment(self) -> None:
        """Partners activate the command's environment even if the user has not, so runs here do."""
        scope = self._launch.packer.shipment.scope
        program, *arguments = self._options.argv
        folder, root = map(os.fsdecode, (scope.working_folder, scope.root))
        choice = choose(folder, os.environ | self._options.variables, program, root, arguments)
        if choice is None:
            return
        prefix = choice.conda or os.path.dirname(os.path.dirname(choice.python))
        if choice.conda or os.path.isfile(f"{prefix}/pyvenv.cfg"):
            self._own_variables["CONDA_PREFIX" if choice.conda else "VIRTUAL_ENV"] = prefix
            self._own_variables["PATH"] = f"{prefix}/bin:{os.getenv('PATH', os.defpath)}"

    @property
    def shares_real_folder(self) -> bool:
        return bool(self.slots) and self._snapshot is None

    def start(self) -> None:
        for number in range(self.slots):
            self._workers.start(HOME, partial(self._work_locally, number))

    def stop(self) -> None:
        with self._display.lock:
            processes = list(self._processes)
        deadline_s = time.monotonic() + _STOP_SECONDS
        for number in (signal.SIGINT, signal.SIGKILL):
            for process in processes:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, number)
            for process in processes:
                with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
                    process.wait(max(0.0, deadline_s - time.monotonic()))

    def open_chunks(self, entries: Collection[Entry]) -> transfer.ChunkSource:
        originals = self._launch.packer.shipment.open_chunks(entries)
        return self._snapshot.open_chunks(originals) if self._snapshot else originals

    def _take_snapshot(self, slots: int, has_partners: bool) -> int:
        """Prepare copies for the runs here, if possible. Returns how many may run at once."""
        if not has_partners:  # all runs then see the real folder, as with `xargs`
            return slots
        obstacle = "bubblewrap does not work here"
        if has_bubblewrap():
            snapshot = Snapshot(self._launch.packer.shipment, self._sweep.division.common)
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

    def _work_locally(self, number: int) -> None:
        if self._snapshot is None:
            self._workers.process_items(HOME, "here", self._run_locally)
            return
        with closing(PrivateCopy(self._snapshot, number)) as copy:
            self._workers.process_items(HOME, "here", partial(self._run_in_copy, copy))

    def _run_in_copy(self, copy: PrivateCopy, item: Item, output: Output) -> str:
        if item.is_local_only:
            return self._run_locally(item, output)
        launch = self._launch
        own = self._sweep.division.get_own(item.path).values()
        launcher = copy.prepare(self._sweep.division.get_entries(item.path), own)
        exit_code = self._execute(item, output, launcher)
        if self._workers.work_list.is_stopped:
            return "it was interrupted"
        if exit_code is None:
            return TIMED_OUT
        run = Run(launch.job, HOME, True, self._sweep.make_baseline(item), str(item.number))
        delivery = Delivery(launch.packer.shipment.project, run)
        with self._workers.stop_if_undelivered(item):
            delivery.deliver(copy.collect(), copy.download)
            delivery.close()
        return self._workers.conclude(delivery.report, exit_code)

    def _run_locally(self, item: Item, output: Output) -> str:
        exit_code = self._execute(item, output)
        return TIMED_OUT if exit_code is None else explain_failure(exit_code, Report())

    def _execute(self, item: Item, output: Output, launcher: Sequence[str] = ()) -> int | None:
        """Returns the exit code, or None at the time limit."""
        argv, variables = inputs.fill_placeholders(self._options.argv, item.text, item.number)
        with self._display.lock:
            if self._workers.work_list.is_stopped:
                return 128 + signal.SIGINT
            process = subprocess.Popen(
                [*launcher, *argv],
                stdin=subprocess.DEVNULL,
                stdout=output[STDOUT],
                stderr=output[STDERR],
                env=self._own_variables | variables | self._options.variables,
                start_new_session=True,
            )
            self._processes.add(process)
        try:
            code = process.wait(self._options.time_limit_s or None)
        except subprocess.TimeoutExpired:
            for number in (signal.SIGTERM, signal.SIGKILL):
                with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.killpg(process.pid, number)
                    process.wait(TERM_SECONDS)
            return None
        finally:
            self._processes.discard(process)
        if code < 0:  # killed by a signal, which shells report as 128 plus its number
            code = 128 - code
        return code
