"""Checks a secret sample of an attended sweep's results, before they are delivered."""

import random
import shutil
import threading
from collections.abc import Collection
from pathlib import Path

from msgspec.structs import asdict

from econode.exec.checks.checked_command import refuse_held_results, refuse_unchecked
from econode.exec.checks.conclusion import Checks, describe, open_scratch
from econode.exec.checks.recruiter import Recruiter
from econode.exec.checks.vote import VoteFinding, WitnessVerdict
from econode.exec.checks.witnesses import WitnessRunner, WitnessTask, collect_result, make_output
from econode.exec.display import OWN_FAILURE_EXIT_CODE
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.formats.messages import Outcome
from econode.exec.pack.payload import SellerPayload
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.sweeps.coordinator import LocalWorker, Output, SweepCoordinator
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.sweep import PackedSweep
from econode.functions.scheduling.records import Records
from econode.text.quantities import format_count
from econode.text.wording import Message

_NO_REPORT: dict[str, object] = {"passed": {}, "doubted": [], "outvoted": []}


class SweepSampler:
    """Thread-safe; methods raise Problem or OSError.

    A result is drawn only once its run has ended, so its seller cannot know beforehand.
    """

    def __init__(
        self,
        packed: PackedSweep,
        coordinator: SweepCoordinator,
        home: LocalWorker,
        recruiter: Recruiter,
    ) -> None:
        self._packed = packed
        self._sweep = sweep = packed.sweep
        self._coordinator = coordinator
        self._home = home
        self._recruiter = recruiter
        self._checks = Checks(sweep.options, sweep.link, sweep.consent.token, recruiter)
        self._records = Records(random.SystemRandom())
        self._lock = threading.Lock()
        self._confirmed: set[str] = set()
        """The sellers with a confirmed result in this job. All results of others are checked."""
        self._disputed: set[str] = set()
        """The sellers with a result that has differed. All their further results are checked."""
        self._results = 0
        self._records.update(_NO_REPORT, map(asdict, self._recruiter.standings.values()))

    def require_checkers(self) -> None:
        """Raise Problem unless each seller has a checker. Any question comes before the work."""
        refuse_held_results(self._packed.shipment, counts_missing=False)
        with open_scratch() as folder:
            task = self._make_task(self._packed.sweep.items[0], (), folder)
            for payload in self._packed.payloads:
                first = self._recruiter.make_witness(task, payload)
                second = self._recruiter.recruit(task, [first])
                if isinstance(second, Message):
                    raise refuse_unchecked(self._sweep.link.display, second)

    def draws(self, peer: str) -> bool:
        with self._lock:
            self._results += 1
            is_unproven = peer in self._disputed or peer not in self._confirmed
            return is_unproven or bool(self._records.draw_sample(peer, [None], 0, 1))

    def _make_task(self, item: SweepItem, unsent: Collection[bytes], folder: Path) -> WitnessTask:
        packed = self._packed
        argv, variables = packed.sweep.fill_command(item)
        common = packed.division.common
        return WitnessTask(
            packed.packed_job,
            argv,
            variables,
            {path: common[path] for path in common.keys() - unsent} if unsent else common,
            packed.get_own(item),
            self._home.open_chunks,
            packed.make_baseline(item, unsent),
            packed.sweep.cores,
            folder,
        )

    def check(
        self,
        item: SweepItem,
        payload: SellerPayload,
        unsent: Collection[bytes],
        command: RemoteCommand,
        outcome: Outcome,
        output: Output,
    ) -> tuple[DeliveryReport, Outcome]:
        """Check a run, and deliver the confirmed result. Its output replaces that in `output`."""
        with open_scratch() as folder:
            task = self._make_task(item, unsent, folder)
            first = self._recruiter.make_witness(task, payload)
            saved = make_output(folder)
            for stream, file in output.items():
                file.seek(0)
                with saved[stream].open("wb") as copy:
                    shutil.copyfileobj(file, copy)
                file.seek(0)
                file.truncate()
            result = collect_result(command, outcome, saved)
            runner = WitnessRunner(self._sweep.link, outcome.run_ms / 1_000)
            with self._checks.decide(task, runner, {first: result}) as verdict:
                self._note(verdict, payload.candidate.peer)
                if verdict.finding not in (VoteFinding.AGREE, VoteFinding.AGREE_IN_PART):
                    self._sweep.link.display.print_status(f"{item.text}: {describe(verdict)}")
                with self._coordinator.stop_if_undelivered(item):
                    report = self._checks.deliver(task, verdict, str(item.number))
                if verdict.winner is None:
                    return report, Outcome(
                        OWN_FAILURE_EXIT_CODE, "no check has confirmed its result"
                    )
                for stream, path in verdict.results[verdict.winner].output.items():
                    with path.open("rb") as file:
                        shutil.copyfileobj(file, output[stream])
                return report, verdict.results[verdict.winner].outcome

    def _note(self, verdict: WitnessVerdict, peer: str) -> None:
        with self._lock:
            self._disputed.update(witness.peer for witness in verdict.doubted)
            if verdict.winner is not None and peer not in self._disputed:
                self._confirmed.add(peer)
                shortest_ms = min(x.outcome.run_ms for x in verdict.results.values())
                self._records.note_passed(peer, shortest_ms / 1_000)

    def print_summary(self) -> None:
        display = self._sweep.link.display
        if display.summary.check is None:
            display.print_status("nothing was checked, since no partner has delivered a result")
            return
        check = display.summary.check
        line = (
            f"checked {check['checks']:,} of the partners' {format_count(self._results, 'result')}"
        )
        counts = ", ".join(f"{count:,} {x.value}" for x, count in self._checks.counts.items())
        line += f": {counts}"
        if check["varying"]:
            line += f"; these vary from run to run: {', '.join(check['varying'][:3])}"
        if self._disputed and check["checks"] < self._results:
            line += "; the unchecked results of a partner that has differed may be wrong, too"
        display.print_status(line)
        self._sweep.status.add_note(line)
