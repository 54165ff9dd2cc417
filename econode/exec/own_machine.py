"""The user's own machine, as a worker of a sweep's inputs and as a witness of a check.

Both need a seller's checkouts and containers, which only the node's package has. So only the
command line can offer it.
"""

from contextlib import ExitStack
from typing import Protocol

from econode.exec.checks.vote import Witness
from econode.exec.checks.witnesses import Task
from econode.exec.job import OpenJob
from econode.exec.sweeps.coordinator import LocalWorker, SweepCoordinator
from econode.exec.sweeps.sweep import PackedSweep, Sweep


class OwnMachine(Protocol):
    def count_slots(self, sweep: Sweep) -> int:
        """The most inputs that can run here at once."""

    def open_worker(
        self, packed: PackedSweep, coordinator: SweepCoordinator, cleanup: ExitStack
    ) -> LocalWorker:
        """Call this only if there are slots. Raises Problem or OSError."""

    def make_witness(self, job: OpenJob, task: Task) -> Witness:
        """Raises Problem if this machine cannot be one."""
