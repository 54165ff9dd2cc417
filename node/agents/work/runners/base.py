"""The interface of a runner, which runs one kind of program, and the context that it gets."""

from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from itertools import accumulate
from pathlib import Path
from secrets import token_hex

import trio

import node
from econode.agents import worker
from econode.machine.machine_size import count_cores
from node.agents.work.context import RunContext
from node.agents.work.guests import Guests, Visit
from node.agents.work.hirers import Hirers
from node.agents.work.items import RunResult
from node.agents.work.limits import CallLimits
from node.agents.work.run_logs import RunLog
from node.agents.work.worker_process import WorkerProcess
from node.home.capability import CapabilitySpec

THREADS_PER_CORE = 4
"""The threads per core that one run is assumed to start, for BLAS, OpenMP and the like."""
_ITEM_BYTES = 32
"""An upper bound on a request's overhead in bytes: for each input, and for its header."""


@dataclass(slots=True)
class RunnerContext:
    """The settings and resources that one executor's runners share.

    `kept` is the number of idle worker processes to keep alive.
    """

    folder: Path
    scratch: Path
    limits: CallLimits
    workers: int
    environment_bytes_max: int
    guests: Guests
    kept: int = 1
    generation: int = 0
    """Incremented whenever the limits or the priority change. A process keeps those that it started
    with, so one from an earlier generation must not be reused.
    """
    runners: list[CapabilityRunner] = field(default_factory=list)
    hirers: Hirers = field(default_factory=Hirers)

    def find(self, spec: CapabilitySpec, skip: CapabilityRunner | None = None) -> CapabilityRunner:
        """The first runner, other than `skip`, that handles the capability."""
        return next(
            runner for runner in self.runners if runner is not skip and runner.handles(spec)
        )

    async def start_process(
        self, argv: Sequence[str] | None = None, bounds_addresses: bool = False
    ) -> WorkerProcess:
        """Start the command `argv`, or else a Python worker, with limits and a private folder."""
        limits = asdict(self.limits)
        path = (str(Path(node.__file__).parents[1]), str(self.folder))
        # The kernel's process limit counts all threads of the user, including other workers'.
        limits["processes_max"] += (self.workers - 1) * THREADS_PER_CORE * count_cores()
        folder = self.scratch / token_hex(8)
        return await WorkerProcess.start(
            folder,
            limits,
            argv=argv,
            sys_path=path,
            bounds_addresses=bounds_addresses,
            priority=self.guests.priority,
        )


@dataclass(slots=True)
class CapabilityRun:
    """The run of one input, or of all inputs of a pack (a task with many)."""

    spec: CapabilitySpec
    limits: CallLimits
    name: bytes | None
    lease_ms: int
    context: RunContext
    log: RunLog
    is_lent: bool
    visit: Visit
    timer: trio.CancelScope = field(init=False)
    """The timeout of the program's current call."""
    folder: Path | None = None
    """Set by the runner: where the program may write its progress."""
    takes_several: bool = False
    """Whether the program takes several inputs in one call, as its first response shows."""

    def fit(self, items: Sequence[bytes]) -> Sequence[bytes]:
        """The longest prefix of `items` that fits into one request to the program."""
        sizes = list(accumulate(len(item) + _ITEM_BYTES for item in items))
        bytes_max = min(worker.BATCH_BYTES, self.limits.input_bytes_max) - _ITEM_BYTES
        return items[: bisect_right(sizes, bytes_max)]


class CapabilityRunner(ABC):
    """Runs one kind of program. The executor queues, times and cancels its calls."""

    def __init__(self, shared: RunnerContext) -> None:
        self.shared = shared

    @abstractmethod
    def handles(self, spec: CapabilitySpec) -> bool:
        """Whether the capability is of this kind."""

    @abstractmethod
    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        """The outcome for one input. May also raise RunFailed, or OSError if nothing starts."""

    async def call_several(
        self, run: CapabilityRun, items: Sequence[bytes]
    ) -> list[RunResult] | None:
        """The outcomes for a prefix of the items, from one call of the program.

        Empty if the call failed as a whole; None if the program takes one input at a time.
        """
        return None

    def find_refusal(self, run: CapabilityRun, data: bytes) -> RunResult | None:
        """A failure if the input must not be run at all; None if it may run."""
        return None

    def get_wall_s(self, run: CapabilityRun) -> float:
        return run.limits.wall_s

    def counts_for_health(self, result: RunResult) -> bool:
        """Whether the outcome counts when deciding if the capability is broken.

        False for a failure that a buyer can cause at will. Rejected inputs and exceeded limits need
        no handling here: `CapabilityHealth` ignores them.
        """
        return True

    async def start(self, specs: Sequence[CapabilitySpec], nursery: trio.Nursery) -> None:
        """Prepare for the runner's configured capabilities, which may be none."""
        return

    def forget(self, capability_id: bytes) -> None:
        """Drop the state of a capability whose serving program has gone."""
        return

    async def end_idle(self) -> None:
        """End the processes that wait for their next call."""
        return

    async def close(self) -> None:
        """End everything, after the last call."""
        await self.end_idle()
