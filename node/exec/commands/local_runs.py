"""Runs inputs of an attended `--each` on the user's own machine."""

import os
import queue
import shutil
import signal
import subprocess
import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing, suppress

from econode.exec import transfer
from econode.exec.environments.choosing import choose
from econode.exec.folders.project import FileChanged
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import STDERR, STDOUT, Outcome
from econode.exec.pack.includes import list_cache_variables
from econode.exec.sweeps.coordinator import LocalWorker, Output, SweepCoordinator
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.sweep import PackedSweep, Sweep
from econode.machine.machine_size import count_cores, read_memory_bytes
from econode.schemas.sweeps import SweepRun
from node.exec.commands.own_processes import supervise
from node.exec.commands.private_copies import PrivateCopy, StartingFiles, has_bubblewrap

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


def count_slots(sweep: Sweep) -> int:
    options = sweep.options
    # This machine may have other versions of the programs that --with or --image brings.
    may_run_here = options.on is None and not (options.tools or options.image)
    if not (may_run_here and shutil.which(sweep.program)):
        return 0
    slots = max(1, count_cores() // sweep.cores)
    slots_by_memory = read_memory_bytes() // (options.memory_bytes or 1)
    return min(slots, slots_by_memory, len(sweep.items))


class LocalRuns(LocalWorker):
    def __init__(
        self, packed: PackedSweep, coordinator: SweepCoordinator, cleanup: ExitStack
    ) -> None:
        super().__init__(packed.shipment)
        self._packed = packed
        self._coordinator = coordinator
        self._link = packed.sweep.link
        self._options = packed.sweep.options
        self._display = self._link.display
        self._cleanup = cleanup
        self._snapshot: StartingFiles | None = None
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._own_variables = _list_own_variables() | list_cache_variables(self._shipment)
        self._own_variables |= packed.packed_job.variables
        self._activate_environment()
        self.slots = self._take_snapshot(count_slots(packed.sweep), bool(packed.payloads))
        self._idle_copies = queue.SimpleQueue[PrivateCopy]()
        for number in range(self.slots if self._snapshot else 0):
            assert self._snapshot is not None
            self._idle_copies.put(
                cleanup.enter_context(closing(PrivateCopy(self._snapshot, number)))
            )

    def _activate_environment(self) -> None:
        """Partners activate the command's environment even if the user has not, so runs here do."""
        scope = self._shipment.scope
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
        return self._snapshot is None

    def start(self, runs: Sequence[SweepRun]) -> None:
        for run in runs:
            self._coordinator.carry_out(self, run, self._run)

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

    def open_chunks(self, entries: Collection[ManifestEntry]) -> transfer.ChunkSource:
        originals = self._shipment.open_chunks(entries)
        return self._snapshot.open_chunks(originals) if self._snapshot else originals

    def _take_snapshot(self, slots: int, has_partners: bool) -> int:
        """Prepare copies for the runs here, if possible. Returns how many may run at once."""
        if not has_partners:  # all runs then see the real folder, as with `xargs`
            return slots
        obstacle = "bubblewrap does not work here"
        if has_bubblewrap():
            snapshot = StartingFiles(self._shipment, self._packed.division.common)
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

    def _run(self, item: SweepItem, _: SweepRun, output: Output) -> Outcome:
        if self._snapshot is None or item in self._packed.home_only:
            return self._execute(item, output)
        copy = self._idle_copies.get()
        try:
            return self._run_in_copy(copy, item, output)
        finally:
            self._idle_copies.put(copy)

    def _run_in_copy(self, copy: PrivateCopy, item: SweepItem, output: Output) -> Outcome:
        own = self._packed.get_own(item).values()
        launcher = copy.prepare(self._packed.get_entries(item), own)
        outcome = self._execute(item, output, launcher)
        if self._coordinator.is_over.is_set():
            return outcome
        changes = copy.collect()  # also after a limit, so that the next run finds a clean copy
        if outcome.exit_code is None:
            return outcome
        run = DeliveredRun(
            self._link.short_id, "", True, self._packed.make_baseline(item), str(item.number)
        )
        delivery = Delivery(self._shipment.project, run)
        with self._coordinator.stop_if_undelivered(item):
            delivery.deliver(changes, copy.download)
            delivery.close()
        return self._coordinator.conclude(item, delivery.report, outcome)

    def _execute(self, item: SweepItem, output: Output, launcher: Sequence[str] = ()) -> Outcome:
        argv, variables = self._packed.sweep.fill_command(item)
        variables = {**self._own_variables, **variables, **self._options.variables}
        if launcher and (programs := self._shipment.find_git_programs()):
            variables["PATH"] = f"{programs}:{variables.get('PATH', os.defpath)}"
        with self._display.lock:
            if self._coordinator.is_over.is_set():
                return Outcome(128 + signal.SIGINT)
            process = subprocess.Popen(
                [*launcher, *argv],
                stdin=subprocess.DEVNULL,
                stdout=output[STDOUT],
                stderr=output[STDERR],
                env=variables,
                start_new_session=True,
            )
            self._processes.add(process)
        try:
            return supervise(process, self._options.time_limit_s, self._options.memory_bytes)
        finally:
            self._processes.discard(process)
