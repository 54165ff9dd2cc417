"""What a buyer learns from its commands: sellers' speeds, and their lost and late runs."""

from dataclasses import dataclass
from itertools import islice
from pathlib import PurePosixPath

from econode.exec.formats.messages import PRODUCT, Outcome
from econode.exec.formats.states import RunState
from econode.exec.place import award
from econode.schemas.jobs import JobCommand
from node.calls.buyer import Buyer
from node.machine.beat import await_beat, read_trio_ms
from node.place import NodeContext
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.calls.routing import HISTORY_MS, CallExperience
from protocols.exec.bidding import find_wait_s

_TIMED_JOBS_MAX = 500


@dataclass(slots=True)
class _Promise:
    seller: bytes
    wait_s: int
    waited_s: int = 0


class Experience:
    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._buyer = node.services[Buyer]
        self._promises: dict[TrackedJob, _Promise] = {}

    def learn_speeds(self) -> dict[str, float]:
        return award.learn_speeds(
            ((command.folder, job.record.order.name), command.seller, job.record.core_ms / 1_000)
            for job, command in self._list_timed()
        )

    def estimate_demand(
        self, name: str, folder: str, speeds: dict[str, float]
    ) -> award.CommandDemand:
        """The size of a command, by its last run in the project around this folder."""
        for job, command in self._list_timed():
            record = job.record
            if record.order.name == name and PurePosixPath(folder).is_relative_to(command.folder):
                run_ms = sum(usage.run_ms for usage in record.machines.values())
                busy_cores = record.core_ms / max(1, run_ms)
                # A parallel program may have lacked cores, so it could use some more.
                cores = 1 if busy_cores < 1.5 else 2 * busy_cores
                return award.CommandDemand(
                    record.core_ms / 1_000 * speeds.get(command.seller, 1), cores
                )
        return award.CommandDemand()

    def _list_timed(self) -> list[tuple[TrackedJob, JobCommand]]:
        timed = (
            (job, job.record.command)
            for job in self._jobs.list_newest()
            if job.record.command and job.record.core_ms
        )
        return list(islice(timed, _TIMED_JOBS_MAX))

    def note_outcome(self, job: TrackedJob, seller: bytes, outcome: Outcome, price: int) -> None:
        """Rate a seller. A program's own failure, or a limit that it has met, counts for nobody.
        Nor does a part in a sweep that has ended without an input."""
        was_idle = outcome.tally is not None and not (outcome.tally.done or outcome.tally.failed)
        if outcome.is_lost or (outcome.exit_code is not None and not was_idle):
            self._buyer.scout.note_outcome(seller, not outcome.is_lost, price)
        if outcome.exit_code == 0 and not outcome.is_lost:
            job.record.core_ms = outcome.core_ms

    def expect_start(self, job: TrackedJob, record: CallExperience, cores: int) -> None:
        """Hold a seller to its bid, unless that is old, or this account has other work there."""
        self._promises.pop(job, None)
        is_fresh = read_trio_ms() < record.quoted_ms + HISTORY_MS
        if record.quote and record.quote.bid and is_fresh:
            wait_s = find_wait_s(record.quote.bid, cores, is_urgent=False)
            self._promises[job] = _Promise(record.seller, wait_s)

    async def run(self) -> None:
        while True:
            await await_beat(1.0)
            for job, promise in list(self._promises.items()):
                if not self._is_pending(job, promise):
                    del self._promises[job]
                elif award.is_late(promise.wait_s, promise.waited_s):
                    del self._promises[job]
                    self._buyer.scout.note_outcome(promise.seller, False, 0)
                elif job.run_state is RunState.QUEUED and not job.stall_reason:
                    promise.waited_s += 1  # ticks, since this machine's sleep must not count

    def _is_pending(self, job: TrackedJob, promise: _Promise) -> bool:
        has_other_work = any(
            (run.seller, run.capability) == (promise.seller, PRODUCT) and run.job != job.record.id
            for run in self._buyer.suppliers.runs.records.values()
        )
        is_waiting = job.run_state in (RunState.RECEIVING, RunState.QUEUED)
        return is_waiting and not (has_other_work or job.record.report.closed)
