"""The command line's `OwnMachine`. A command needs only one of its parts, so each loads late."""

from contextlib import ExitStack
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from econode.exec.checks.vote import Witness
    from econode.exec.checks.witnesses import WitnessTask
    from econode.exec.describe.options import Options
    from econode.exec.sweeps.coordinator import LocalWorker, SweepCoordinator
    from econode.exec.sweeps.sweep import PackedSweep, Sweep


class ThisMachine:
    def count_slots(self, sweep: Sweep) -> int:
        from node.exec.commands.local_runs import count_slots

        return count_slots(sweep)

    def open_worker(
        self, packed: PackedSweep, coordinator: SweepCoordinator, cleanup: ExitStack
    ) -> LocalWorker:
        from node.exec.commands.local_runs import LocalRuns

        return LocalRuns(packed, coordinator, cleanup)

    def make_witness(self, options: Options, task: WitnessTask) -> Witness:
        from node.exec.commands.own_witness import OwnWitness

        return OwnWitness(options, task)
