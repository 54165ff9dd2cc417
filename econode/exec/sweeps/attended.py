"""Runs an attended `--each` on this machine and on all sellers, and shows its progress."""

import os
import time
from contextlib import ExitStack, suppress

from econode.exec.deliver.reporter import has_failed
from econode.exec.display import OWN_FAILURE_EXIT_CODE
from econode.exec.launch import describe_cost
from econode.exec.place.candidates import explain_no_seller
from econode.exec.routes import CANCEL, SHOW
from econode.exec.sweeps.attendance import Attendance
from econode.exec.sweeps.notes import NotedInput, SweepNotes
from econode.exec.sweeps.scout import Scout
from econode.exec.sweeps.sweep import Sweep, interrupt_on_termination
from econode.folders.accepting import Acceptance
from econode.folders.baseline import Baseline
from econode.folders.placing import Report
from econode.problem import Problem
from econode.text.quantities import format_count
from node.features.pooling.exec.commands.local_runs import LocalRuns

_REPORT_SECONDS = 1.0


class EachRunner:
    def __init__(self, sweep: Sweep) -> None:
        self._sweep = sweep
        self._launch = sweep.launch
        self._display = sweep.launch.display
        self._cleanup = ExitStack()
        self._attendance = Attendance(sweep)
        self._local = LocalRuns(sweep, self._attendance, self._cleanup)
        self._scout = Scout(sweep, self._attendance, self._local)

    def run(self) -> int:
        """Returns the exit code. Raises Problem."""
        with self._cleanup:
            return self._run_all()

    def _run_all(self) -> int:
        interrupt_on_termination()
        try:
            if self._attendance.done < len(self._sweep.items):
                self._start_machines()
                self._follow()
        except BaseException as error:  # whatever ends the job, its processes must end too
            self._stop(error)
            if self._attendance.runs_by_location:
                self._print_interruption()
            raise
        if self._attendance.fatal_error is not None:
            self._stop(self._attendance.fatal_error)
            raise self._attendance.fatal_error
        exit_code = self._print_summary()
        if not self._sweep.list_unfinished():
            self._sweep.take_over_followers()
        return exit_code

    def _follow(self) -> None:
        attendance = self._attendance
        reported_s = time.monotonic()
        while not attendance.is_over.is_set():
            attendance.take_turn()
            if time.monotonic() > reported_s + _REPORT_SECONDS:
                reported_s = time.monotonic()
                self._show_progress()
        if attendance.fatal_error is None:
            for place in list(self._scout.places.values()):
                place.finish()

    def _start_machines(self) -> None:
        launch = self._launch
        sweep = self._sweep
        bids, problems = sweep.check_sellers()
        runs_here = bool(self._local.count_slots())
        if not (bids or runs_here):
            raise explain_no_seller(problems, sweep.program)
        for obstacle in problems if bids else [explain_no_seller(problems)]:
            self._display.print_status_once(obstacle.detail)
        launch.packer.prepare(bids, runs_here)
        sweep.divide()
        self._attendance.begin()
        shipment = launch.packer.shipment
        Baseline(shipment.baseline.terms, {}, {}).save(shipment.project.history, launch.job)
        names = [
            NotedInput(x.number, os.fsencode(x.text), b"", b"", []) for x in self._attendance.items
        ]
        SweepNotes(os.getcwdb(), "", names, None, {}).save(shipment.project.history, launch.job)
        if runs_here:
            self._local.prepare(has_partners=bool(bids))
        if launch.options.is_checked:
            from econode.exec.checks.sampler import Sampler  # slow to import

            self._scout.sampler = Sampler(sweep, self._attendance, self._local)
            self._scout.sampler.prepare(bids)
        if bids:
            self._announce_differences(runs_here)
        locations = [f"{self._local.slots} here"] if runs_here else []
        for bid in bids:
            limit = "up to " if bid.free_cores < bid.cores else ""
            slots = sweep.count_slots(bid, bid.cores)
            locations.append(f"{limit}{slots} at {launch.checker.make_seller(bid).name}")
        left = format_count(len(sweep.list_unfinished()), "input")
        self._display.print_status(f"job {launch.job} runs {left}; at once {', '.join(locations)}")
        self._attendance.places += [self._local] if runs_here else []
        self._scout.start(bids)

    def _announce_differences(self, runs_here: bool) -> None:
        self._sweep.announce_hidden_inputs()
        if runs_here and (count := sum(item.is_local_only for item in self._sweep.items)):
            self._display.print_status(
                f"{format_count(count, 'input')} can only run here, in the real folder;"
                " --dry-run says why a file stays, and --root or --include sends more"
            )

    def _show_progress(self) -> None:
        attendance = self._attendance
        self._display.show_progress(
            f"{attendance.done} of {len(self._sweep.items)} done, {attendance.failed} failed"
        )
        state = ""
        with suppress(Problem):  # the node is restarting
            state = self._launch.report(
                done=self._attendance.done, failed=self._attendance.failed
            ).state
        if state == "cancelled":
            raise Problem("job-cancelled", "the job was cancelled")

    def _stop(self, cause: BaseException) -> None:
        with self._display.lock:
            self._attendance.is_over.set()
        link = self._launch.link
        try:
            # The report comes first, since the node cancels a job whose line closes without one.
            with suppress(Problem):  # the node has stopped
                if isinstance(cause, KeyboardInterrupt):
                    link.call(CANCEL, prefix=link.job)
                self._launch.report(
                    done=self._attendance.done, failed=self._attendance.failed, closed=True
                )
        finally:
            link.runs.close()
            self._local.stop()

    def _print_interruption(self) -> None:
        link = self._launch.link
        line = f"stopped after {format_count(self._attendance.done, 'input')}"
        with suppress(Problem):  # the node has stopped
            # The runs that were just cancelled may still bill their last seconds.
            line += f", {describe_cost(link.call(SHOW, prefix=link.job))} so far"
        self._display.print_status(f"{line}; --resume does the rest")
        self._launch.make_reporter().finish(self._attendance.report, may_ask=False)

    def _print_summary(self) -> int:
        failed = self._sweep.list_unfinished()
        for item in failed:
            self._display.report_failed_input(item.text, item.failure)
        self._launch.explain_system(self._attendance.failing_sellers)
        if self._scout.sampler is not None:
            self._scout.sampler.print_summary()
        line = f"{self._attendance.done} of {len(self._sweep.items)} done"
        if self._attendance.runs_by_location:
            counts = ", ".join(
                f"{count} {location}"
                for location, count in self._attendance.runs_by_location.items()
            )
            line += f" (ran {counts})"
        with suppress(Problem):  # the node has just stopped
            reason = f"{failed[0].text}: {failed[0].failure}" if failed else ""
            job = self._launch.report(
                reason, done=self._attendance.done, failed=len(failed), closed=True
            )
            line += f", {describe_cost(job)}"
        remedy = "; --resume runs only the failed inputs" if failed else ""
        report = self._attendance.report
        if report == Report():
            self._display.print_status(line + remedy)
            return 1 if failed else 0
        reporter = self._launch.make_reporter()
        report.held = Acceptance(self._launch.packer.shipment.project, self._launch.job).list_held()
        self._display.print_status(f"{line}; {reporter.describe_changes(report)}{remedy}")
        reporter.finish(report, may_ask=not self._launch.options.is_confirmed)
        if has_failed(report) and not failed:
            return OWN_FAILURE_EXIT_CODE
        return 1 if failed or not all(held.is_bound for held in report.held) else 0
