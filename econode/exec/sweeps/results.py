"""Delivers the files of a detached `--each`.

Only inputs that have ended are delivered, and each once, since their lines may be merged.
"""

import os
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial

import msgspec

from econode.exec import routes
from econode.exec.display import describe_cost, shorten
from econode.exec.folders.baseline import note_delivered
from econode.exec.folders.inheriting import load_start, note_left
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.formats import messages
from econode.exec.formats.messages import OFFSET_PAST_LOG_END, Done, Outcome, Poll, Progress
from econode.exec.link import NodeLink, SellerLink
from econode.exec.routes import SHOW
from econode.exec.run.remote_command import (
    CONNECT_TIMEOUT_SECONDS,
    RemoteCommand,
)
from econode.exec.sweeps.notes import (
    TRANSFERS_AT_ONCE,
    explain_failure,
    load_failures,
    note_failure,
    update_notes,
)
from econode.exec.sweeps.resume_log import ResumeLog
from econode.exec.sweeps.resumption import SweepRecorder
from econode.exec.sweeps.run_records import list_baseline
from econode.problem import Problem
from econode.schemas.jobs import JobShown
from econode.schemas.sweeps import SweepPart, SweepReceipt
from econode.text.wording import Text, flag

_POLLS_AT_ONCE = 128
_LOST = Outcome(failure="the partner no longer has it")


def poll_part(
    seller: SellerLink, part: SweepPart, skipped: Collection[int], offset: int
) -> Iterator[tuple[int, RemoteCommand, Progress]]:
    """Yield each input's index, run and progress, without a round trip for each."""
    runs = {x: run for x, run in zip(part.inputs, part.runs, strict=True) if x not in skipped}
    requests = (messages.encode(Poll(run, offset)) for run in runs.values())
    responses = seller.ask_all(requests, Progress, _POLLS_AT_ONCE)
    for index, progress in zip(runs, responses, strict=True):
        command = RemoteCommand(seller, runs[index])
        yield index, command, command.poll(offset) if progress.is_withheld else progress


def _has_exit_code(progress: Progress) -> bool:
    return progress.outcome is not None and progress.outcome.exit_code is not None


class SweepFetch:
    """One `job fetch`. `problems` are those of single sellers. Methods raise Problem or OSError."""

    def __init__(self, link: NodeLink, job: JobShown, project: Project) -> None:
        self._link = link
        self._job = job
        self._id = shorten(job.id)
        self._project = project
        self._history = project.history
        self._stopped_topic = f"job {self._id} stopped"
        self._notes = update_notes(link, self._history, job.id)
        self._failures: dict[int, str] = {}
        """Why each fetched input has failed; empty for a success."""
        baseline, self._inherited = load_start(project, self._id)
        self._baseline = replace(baseline, held_sets=self._notes.held_sets)
        self._resume_log = ResumeLog(self._notes.working_folder, self._notes.resume_topic)
        self._recorder = SweepRecorder(self._resume_log, self._id, project, self._notes.skipped)
        self.report = DeliveryReport()
        self.problems: list[Problem] = []

    def run(self) -> Text:
        """Deliver the new results, and list the failed inputs. Returns the job's state in words."""
        with closing(self._resume_log), self._history.lock("fetching"):
            self._failures = load_failures(self._history, self._id)
            if self._job.chain:  # nothing has begun, and its inputs may yet change
                return f"it has not begun: {self._link.name_peers_in(self._job.waits)}"
            if not self._baseline.is_delivered:
                self._note_start()
                self._fetch_all()
            left = len(self._notes.inputs) - len(self._failures)
            has_all = not (self._job.state == "running" or self.problems)
            if not left or has_all or self._job.state == "cancelled":
                self._resume_log.note_fetched(self._job.id)
            if not (left or self._baseline.is_delivered):
                receipt = SweepReceipt(sum(not text for text in self._failures.values()))
                self._link.call(routes.SWEEP_RECEIPT, receipt, prefix=self._job.id)
                note_delivered(self._history, self._id)
        return self._summarize(0 if self._baseline.is_delivered else left)

    def has_stopped_inputs(self) -> bool:
        """Whether an input has got no exit code of its own, or the job was cancelled."""
        stopped = self._history.read(self._stopped_topic)
        return bool(stopped) or self._job.state == "cancelled"

    def _note_start(self) -> None:
        if (start := self._notes.start) is not None:
            listing = list_baseline(self._baseline)
            self._resume_log.note_start(self._id, msgspec.structs.replace(start, listing=listing))

    def _summarize(self, left: int) -> Text:
        failed = sorted(index for index, failure in self._failures.items() if failure)
        for index in failed:
            text = os.fsdecode(self._notes.inputs[index].text)
            self._link.display.report_failed_input(text, self._failures[index])
        job = self._link.call(SHOW, prefix=self._job.id)
        for note in job.notes:
            self._link.display.print_status_once(self._link.name_peers_in(note))
        line = f"{(job.total or 0) - left - len(failed)} of {job.total} done"
        if left:
            return f"{line}, {left} still to come, {describe_cost(job)} so far"
        if job.failed and not self._notes.inputs:
            self._link.display.note_state(1)
            return f"no input has run: {job.reason}"
        self._link.display.note_state(1 if failed else 0)
        remedy = " (" + flag("--resume") + " runs only the failed inputs)" if failed else ""
        return line + remedy + f", {describe_cost(job)}"

    def _fetch_all(self) -> None:
        shown = self._link.call(routes.SWEEP, prefix=self._job.id)
        placed = set(shown.moving).union(*(part.inputs for part in shown.parts))
        for index in set(range(len(self._notes.inputs))) - placed:
            self._note_stopped(index, f"no partner took it: {shown.reason}".removesuffix(": "))
        for part in shown.parts:
            try:
                self._fetch_part(part)
            except Problem as problem:
                self.problems.append(problem)

    def _fetch_part(self, part: SweepPart) -> None:
        seller = self._link.make_seller(part.seller).with_timeout(CONNECT_TIMEOUT_SECONDS)
        polls = list(poll_part(seller, part, self._failures, OFFSET_PAST_LOG_END))
        # A run may have ended only because the node has just moved its input.
        shown = self._link.call(routes.SWEEP, prefix=self._job.id, first=0)
        current = {run for each in shown.parts for run in each.runs}
        # If a machine has failed an input, the node may yet give that to another.
        undecided = {x.index for x in shown.inputs if x.state in ("waiting", "running")}
        if self._job.state == "running":
            undecided |= {x.index for x in shown.inputs if x.state == "unknown"}
        polls = [x for x in polls if x[0] not in undecided or _has_exit_code(x[2])]
        deliver = partial(self._deliver, seller.is_trusted())
        pool = ThreadPoolExecutor(TRANSFERS_AT_ONCE)
        try:
            deliveries = [
                pool.submit(deliver, index, command, progress.outcome or _LOST)
                for index, command, progress in polls
                if command.run in current and (progress.outcome or not progress.is_known)
            ]
            for delivery in deliveries:
                delivery.result()
                count = f"{len(self._failures)} of {len(self._notes.inputs)}"
                self._link.display.show_progress(f"fetched {count} inputs")
        finally:
            pool.shutdown(cancel_futures=True)

    def _deliver(
        self, is_trusted: bool, index: int, command: RemoteCommand, outcome: Outcome
    ) -> None:
        seller = command.seller
        if outcome.exit_code is None:
            self._note_stopped(index, f"{outcome.failure}, at {seller.name}")
            if outcome is not _LOST:  # waiting keeps thousands of requests from piling up
                seller.ask(messages.Fetched(command.run), Done)
            return
        noted = self._notes.inputs[index]
        baseline = self._baseline
        if self._notes.common is not None:
            baseline = baseline.narrow([*self._notes.common, *noted.own, *self._inherited])
        is_old_success = (
            not noted.plan and self._resume_log.stamp_input(noted.text) == noted.fingerprint
        )
        run = DeliveredRun(self._id, seller.peer, is_trusted, baseline, str(noted.number))
        delivery = Delivery(self._project, run)
        # After a broken fetch, a merged file would count as this run's own, and be replaced.
        delivery.close()
        try:
            report = command.fetch(outcome, delivery, None)
        except Problem as problem:
            command.poll(OFFSET_PAST_LOG_END)  # raises if the seller fails all inputs
            self.problems.append(problem)
            return
        failure = explain_failure(outcome.exit_code, report)
        if not outcome.exit_code:
            note_left(self._history, self._id, command.changes)
        if noted.plan is not None:
            failure = self._recorder.note(noted.key, noted.plan, report, failure)
        elif is_old_success and not failure:
            self._resume_log.note_old_success(noted.key, noted.text)
        self._note(index, failure and f"{failure}, at {seller.name}")
        with self._link.display.lock:
            self.report.add(report)

    def _note_stopped(self, index: int, failure: str) -> None:
        self._history.put(self._stopped_topic, {b"%d" % index: b""})
        self._note(index, failure)

    def _note(self, index: int, failure: str) -> None:
        note_failure(self._history, self._id, index, failure)
        self._failures[index] = failure
