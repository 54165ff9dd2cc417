"""Runs an attended `--each` on this machine and on all sellers, and shows its progress."""

import os
import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol

import msgspec

from econode.exec.deliver.reporter import has_failed, make_reporter
from econode.exec.describe.options import Options
from econode.exec.display import describe_cost
from econode.exec.folders.baseline import Baseline
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.outdated import OutdatedFiles
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.job import JobStatus
from econode.exec.path_names import PathNames
from econode.exec.place.refusals import explain_no_seller
from econode.exec.preparation import JobPreparer
from econode.exec.routes import CANCEL, SHOW
from econode.exec.sweeps.coordinator import LocalWorker, SweepCoordinator
from econode.exec.sweeps.notes import NotedInput, SweepNotes
from econode.exec.sweeps.resume_log import SweepItem
from econode.exec.sweeps.run_records import Present, list_baseline, list_changed
from econode.exec.sweeps.scout import Scout
from econode.exec.sweeps.seller_workers import Crew
from econode.exec.sweeps.sweep import PackedSweep, Sweep, interrupt_on_termination
from econode.problem import Problem
from econode.text.quantities import format_count
from econode.text.wording import Text, flag

if TYPE_CHECKING:
    from econode.exec.checks.vote import Witness
    from econode.exec.checks.witnesses import WitnessTask

_REPORT_SECONDS = 1.0


class SweepHome(Protocol):
    """The user's own machine, as a worker of a sweep and as a witness of a check.

    Both need a seller's checkouts and containers, which only the node's package has. So only the
    command line can offer it.
    """

    def count_slots(self, sweep: Sweep) -> int:
        """The most inputs that can run here at once."""

    def open_worker(
        self, packed: PackedSweep, coordinator: SweepCoordinator, cleanup: ExitStack
    ) -> LocalWorker:
        """Call this only if there are slots. Raises Problem or OSError."""

    def make_witness(self, options: Options, task: "WitnessTask") -> "Witness":
        """Raises Problem if this machine cannot be one."""


def attend_sweep(sweep: Sweep, preparer: JobPreparer, own: SweepHome | None) -> int:
    """Returns the exit code. Raises Problem."""
    interrupt_on_termination()
    if not sweep.pending:
        count = len(sweep.items)
        cost = _close(sweep.status, count, {})
        sweep.link.display.print_status(f"{count} of {count} done{cost}")
        sweep.finish_without_runs()
        return 0
    with ExitStack() as cleanup:
        with sweep.status.fail_on_error():
            crew = _gather(sweep, preparer, own, cleanup)
        return _Attendant(crew, preparer).run()


def _gather(sweep: Sweep, preparer: JobPreparer, own: SweepHome | None, cleanup: ExitStack) -> Crew:
    options, link = sweep.options, sweep.link
    if own is not None and sweep.has_partners_inputs():
        link.display.print_status("no input runs on this machine, since a job has written them")
        own = None
    candidates, problems = sweep.place(preparer)
    runs_here = own is not None and bool(own.count_slots(sweep))
    if not (candidates or runs_here):
        raise explain_no_seller(problems, sweep.program)
    for obstacle in problems if candidates else [explain_no_seller(problems)]:
        link.display.print_status_once(obstacle.texts.detail)
    packed = sweep.pack(preparer, candidates, runs_here)
    coordinator = SweepCoordinator(packed)
    shipment = packed.shipment
    Baseline(shipment.baseline.terms, {}, {}).save(shipment.project.history, link.short_id)
    names = [NotedInput(x.number, os.fsencode(x.text), b"", b"", []) for x in coordinator.items]
    SweepNotes(os.getcwdb(), "", names, None, {}).save(shipment.project.history, link.short_id)
    home = (
        own.open_worker(packed, coordinator, cleanup)
        if own and runs_here
        else LocalWorker(shipment)
    )
    sampler = None
    if options.is_checked:
        from econode.exec.checks.recruiter import Recruiter  # slow to import
        from econode.exec.sweeps.sampler import SweepSampler

        make_own = own.make_witness if own else None
        recruiter = Recruiter(options, link, sweep.consent, preparer, sweep.program, make_own)
        sampler = SweepSampler(packed, coordinator, home, recruiter)
        sampler.require_checkers()
    return Crew(packed, preparer.uploader, coordinator, home, sampler)


def _close(status: JobStatus, done: int, failures: Mapping[SweepItem, Text]) -> str:
    """Report the job's end. Returns its cost, as the end of a line."""
    reason = next((f"{item.text}: {why}" for item, why in failures.items()), "")
    with suppress(Problem):  # the node has just stopped
        shown = status.report(reason, done=done, failed=len(failures), closed=True)
        return f", {describe_cost(shown)}"
    return ""


class _Attendant:
    def __init__(self, crew: Crew, preparer: JobPreparer) -> None:
        self._crew = crew
        self._preparer = preparer
        self._scout = Scout(crew, preparer)
        self._sweep = crew.packed.sweep
        self._shipment = crew.packed.shipment
        self._coordinator = crew.coordinator
        self._link = self._sweep.link
        self._display = self._link.display
        self._edited_code: set[bytes] = set()
        """The code that has changed under the runs in the real folder."""
        listing = list_baseline(self._shipment.baseline)
        self._start = msgspec.structs.replace(crew.packed.describe_start(), listing=listing)

    def run(self) -> int:
        coordinator = self._coordinator
        try:
            self._announce()
            self._note_start()
            if self._crew.home.slots:
                coordinator.workers.append(self._crew.home)
            self._scout.start()
            self._follow()
        except BaseException as error:  # whatever ends the job, its processes must end too
            self._stop(error)
            self._note_written()
            if coordinator.runs_by_location:
                self._print_interruption()
            raise
        self._note_written()
        if coordinator.fatal_error is not None:
            self._stop(coordinator.fatal_error)
            raise coordinator.fatal_error
        exit_code = self._print_summary()
        if self._edited_code:
            raise self._explain_edit()
        if not coordinator.failures:
            self._sweep.take_over_followers()
        return exit_code

    def _explain_edit(self) -> Problem:
        scope = self._shipment.scope
        names = PathNames(scope.root, scope.working_folder).summarize(self._edited_code)
        detail = f"the results may be of two versions, since these changed meanwhile: {names}"
        remedy = "run the sweep again, or keep the results by adding " + flag("--resume")
        return Problem("file-changed", detail, remedy=remedy + " " + flag("--after-edit", "keep"))

    def _note_start(self) -> None:
        self._sweep.begin()
        self._sweep.resume_log.note_start(self._link.short_id, self._start)

    def _note_written(self) -> None:
        """Runs in the real folder deliver nothing, so a second scan finds their results."""
        if not (
            self._crew.home.shares_real_folder
            or (self._crew.home.slots and self._crew.packed.home_only)
        ):
            return
        with suppress(Problem, OSError):  # without it, `--resume` only runs more inputs again
            present = Present(self._shipment.project, self._shipment.scope)
            now, sent = present.listing, self._shipment.entries
            # The user may have corrected these meanwhile. Runs here have stamped their own files.
            records = self._sweep.resume_log.read_runs().values()
            own = (x for x in records if x.job == self._link.short_id and x.results)
            data = (x for x in self._start.data if x in sent and not present.extends(sent[x]))
            watched = {*data, *(name for record in own for name in record.plan.names)}
            changed = list_changed(self._start.listing, now) & self._start.listing.keys()
            self._edited_code = self._crew.packed.list_code(changed)
            watched |= self._edited_code
            now = now | {x: self._start.listing[x] for x in watched & self._start.listing.keys()}
            written = sorted(list_changed(self._start.listing, now))
            start = msgspec.structs.replace(self._start, listing=now, written=written)
            self._sweep.resume_log.note_start(self._link.short_id, start)

    def _announce(self) -> None:
        packed, slots_here = self._crew.packed, self._crew.home.slots
        if packed.payloads:
            packed.announce_hidden_inputs()
        if packed.payloads and slots_here and packed.home_only:
            count = format_count(len(packed.home_only), "input")
            line = f"{count} can only run here, in the real folder; " + flag("--dry-run")
            line += " says why a file stays, and " + flag("--root") + " or " + flag("--include")
            self._display.print_status(line + " sends more")
        locations = [f"{slots_here} here"] if slots_here else []
        for payload in packed.payloads:
            bid = payload.candidate.bid
            limit = "up to " if bid.free_cores < bid.cores else ""
            slots = self._sweep.count_slots(bid, bid.cores)
            locations.append(f"{limit}{slots} at {payload.candidate.seller.name}")
        left = format_count(len(self._sweep.pending), "input")
        link = self._link
        self._display.print_status(
            f"job {link.short_id} runs {left}; at once {', '.join(locations)}"
        )
        self._display.announce_attended(link.job)

    def _follow(self) -> None:
        coordinator = self._coordinator
        reported_s = time.monotonic()
        while not coordinator.is_over.is_set():
            coordinator.take_turn()
            if time.monotonic() > reported_s + _REPORT_SECONDS:
                reported_s = time.monotonic()
                self._show_progress()
        if coordinator.fatal_error is None:
            for worker in list(self._scout.workers.values()):
                worker.finish()

    def _show_progress(self) -> None:
        done, failed = self._coordinator.done, self._coordinator.failed
        self._display.show_progress(f"{done} of {len(self._sweep.items)} done, {failed} failed")
        state = ""
        with suppress(Problem):  # the node is restarting
            state = self._sweep.status.report(done=done, failed=failed).state
        if state == "cancelled":
            raise Problem("job-cancelled", "the job was cancelled")

    def _stop(self, cause: BaseException) -> None:
        coordinator = self._coordinator
        with self._display.lock:
            coordinator.is_over.set()
        link = self._link
        try:
            # The report comes first, since the node cancels a job whose line closes without one.
            with suppress(Problem):  # the node has stopped
                if isinstance(cause, KeyboardInterrupt):
                    link.call(CANCEL, prefix=link.job)
                self._sweep.status.report(
                    done=coordinator.done, failed=coordinator.failed, closed=True
                )
        finally:
            link.runs.close()
            self._crew.home.stop()

    def _print_interruption(self) -> None:
        link = self._link
        line = f"stopped after {format_count(self._coordinator.done, 'input')}"
        with suppress(Problem):  # the node has stopped
            # The runs that were just cancelled may still bill their last seconds.
            line += f", {describe_cost(link.call(SHOW, prefix=link.job))} so far"
        self._display.print_status(f"{line}; " + flag("--resume") + " does the rest")
        make_reporter(self._link, self._shipment).finish(self._coordinator.report, may_ask=False)

    def _print_summary(self) -> int:
        coordinator = self._coordinator
        failures = coordinator.failures
        for item, reason in failures.items():
            self._display.report_failed_input(item.text, reason)
        if payloads := self._preparer.list_payloads(coordinator.failing_sellers):
            from econode.exec.deliver.failure_hints import explain_systems  # slow to import

            explain_systems(self._display, self._sweep.consent, payloads)
        if self._crew.sampler is not None:
            self._crew.sampler.print_summary()
        line = f"{coordinator.done} of {len(self._sweep.items)} done"
        if counts := [f"{count} {where}" for where, count in coordinator.runs_by_location.items()]:
            line += f" (ran {', '.join(counts)})"
        line += _close(self._sweep.status, coordinator.done, failures)
        remedy = "; " + flag("--resume") + " runs only the failed inputs" if failures else ""
        if coordinator.report == DeliveryReport():
            self._display.print_status(line + remedy)
            return 1 if failures else 0
        reporter = make_reporter(self._link, self._shipment)
        held = Acceptance(self._shipment.project, self._link.short_id).list_held()
        report = replace(coordinator.report, held=held)
        self._display.print_status(f"{line}; {reporter.describe_changes(report)}" + remedy)
        report = reporter.finish(report, may_ask=not self._sweep.options.is_confirmed)
        files = OutdatedFiles(self._shipment.project, self._shipment.baseline.terms)
        if failures or (any(map(files.is_needed, report.held)) and not has_failed(report)):
            return 1
        return reporter.conclude(0, report)
