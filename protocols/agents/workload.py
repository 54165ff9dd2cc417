"""Decides how much work a seller takes on, from its worker processes, its queue and its recent run
times.

Before it bids for a task, a seller assesses whether it could finish in time. Its bid also announces
its slots: the number of runs that it will hold at once. The committee's rules limit that number by
the seller's bond (its locked credits).
"""

from dataclasses import dataclass, replace
from typing import Literal

from msgspec import UnsetType

from crdt.facts.resources import Amounts, Needs, is_within
from crdt.facts.tasks import SLOTS_MAX
from econode.formats.pack_format import compute_item_bytes
from protocols.genesis import Parameters
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import BLOB_BYTES_MAX

PREFETCH_MS = 2_000
"""The work to keep queued for each worker, so that it does not idle during the next auction."""
REPORT_MS = 1_000
"""The part of a task's allowed time (its lease) that is kept for reporting the outcome."""
RUNS_MIN = 4
"""A seller declines a task if its recent runs, at least this many, all exceed the task's lease."""
WAIT_MS_MAX = 15_000
"""A seller whose queue takes longer than this does not bid in a task's first auction, so that idle
sellers get the task.
"""

Fit = Literal["fits", "busy", "never"]
_NOTHING = Amounts(0, 0, 0)


@dataclass(frozen=True, slots=True)
class CapabilityLoad:
    """The worker processes of one capability, and their workload.

    `runs_ms` are the times of the capability's last runs. `held` runs, of any capability and
    committee, are under way or queued for these workers, and should take `backlog_ms` together.
    `whole` is the machine's memory, cores and GPUs, if those are counted, and `left` the unused
    part.
    """

    workers: int
    runs_ms: tuple[int, ...] = ()
    held: int = 0
    backlog_ms: int = 0
    input_bytes_max: int = BLOB_BYTES_MAX
    whole: Amounts | None = None
    left: Amounts = _NOTHING

    @property
    def mean_ms(self) -> int:
        """The mean time of the last runs; 0 before the first run."""
        if self.runs_ms:
            return max(1, sum(self.runs_ms) // len(self.runs_ms))
        return 0

    @property
    def slots(self) -> int:
        """How many runs to hold at once: one for each worker, and more where runs are short."""
        ahead = PREFETCH_MS // self.mean_ms if self.runs_ms else 0
        return min(self.workers * (1 + ahead), SLOTS_MAX)


def limit_slots(load: CapabilityLoad, parameters: Parameters) -> int:
    """The number of concurrent runs that a bid announces.

    Slow runs may follow quick ones, so the number is capped however large the bond is. The cap is
    twice the number of tasks that the minimum bond allows (the second half is for checking others'
    tasks), or two runs for each worker process if that is more.
    """
    return min(load.slots, 2 * max(parameters.awards_active_max, load.workers))


def adjust_for_needs(load: CapabilityLoad, needs: Needs | UnsetType) -> CapabilityLoad:
    """Adjust `load` for a task with these hardware needs: the machine's memory, cores or GPUs may
    allow fewer such runs at once than there are worker processes.
    """
    if not needs or load.whole is None:
        return load
    pairs = zip(load.whole, needs.amounts, strict=True)
    runs_per_resource = [total // need for total, need in pairs if need]
    workers = max(1, min([load.workers, *runs_per_resource]))
    if not is_within(needs.amounts, load.left):
        return replace(load, workers=workers, held=max(load.held, workers))
    if load.held < load.workers:  # a worker is idle, so the task would start at once
        return replace(load, workers=workers, held=min(load.held, workers - 1))
    return replace(load, workers=workers)


def assess(load: CapabilityLoad, duty: Duty, open_bids: int) -> Fit:
    """Whether the seller could finish the task in time if it won: "fits", "busy" (not now) or
    "never". Its `open_bids` for the same capability count as work that may come first.
    """
    left_ms = duty.run_ms - REPORT_MS
    is_too_slow = len(load.runs_ms) >= RUNS_MIN and min(load.runs_ms) > left_ms
    item_bytes = compute_item_bytes(duty.input_bytes, duty.items)
    if item_bytes > load.input_bytes_max or left_ms < 0 or is_too_slow:
        return "never"
    # The committee never awards a seller more tasks than the slots that it announced.
    if duty.rules.waiting_for_room:
        open_bids = min(open_bids, load.slots - 1)
    if load.held + open_bids < load.workers:
        return "fits"
    wait_ms = (load.backlog_ms + open_bids * load.mean_ms) // load.workers
    if duty.rules.waiting_for_room and duty.round == 1 and wait_ms > WAIT_MS_MAX:
        return "busy"
    # Before version 5 of the rules, checking others' tasks is extra work that doubles the wait.
    wait_ms *= 1 if duty.rules.waiting_for_room else 2
    return "fits" if wait_ms + load.mean_ms <= left_ms else "busy"
