"""Runs one checked command. Its standard output and its files wait for the verdict."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from econode.exec.checks.conclusion import Checks, describe, make_summary, open_scratch
from econode.exec.checks.recruiter import MakeWitness, Recruiter
from econode.exec.checks.vote import VoteFinding, Witness, WitnessVerdict
from econode.exec.checks.witnesses import SellerWitness, SharedInput, WitnessRunner, WitnessTask
from econode.exec.deliver.reporter import make_reporter
from econode.exec.describe.options import Options
from econode.exec.display import Display, describe_cost
from econode.exec.folders.baseline import Baseline
from econode.exec.folders.receiving.held import HeldResults, get_job
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.messages import BATCH_BYTES, STDERR, STDOUT
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.candidates import announce_limits
from econode.exec.preparation import JobPreparer
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.text.quantities import format_count
from econode.text.wording import Message, Text, flag


@contextmanager
def _tell_of_interrupt(link: NodeLink) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        link.display.print_status(f"job {link.short_id} is cancelled, and its results are dropped")
        raise


def run_checked(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    status: JobStatus,
    preparer: JobPreparer,
    make_own_witness: MakeWitness | None,
) -> int:
    """Returns the exit code. Raises Problem or OSError."""
    with _tell_of_interrupt(link), status.fail_on_error(), open_scratch() as folder:
        if options.after:
            from econode.exec.chains.predecessor import resolve_after  # slow to import

            resolve_after(options, link, status, preparer.open_project)
        ranking = preparer.rank_bids()
        winner = preparer.placer.choose(ranking.bids)
        recruiter = Recruiter(options, link, consent, preparer, winner.program, make_own_witness)
        rival = recruiter.choose([winner.peer])
        packed_job = preparer.pack([winner, rival] if rival else [winner])
        refuse_held_results(packed_job.shipment, counts_missing=True)
        task = _make_task(options, link.short_id, packed_job, folder)
        first = recruiter.make_witness(task, packed_job.payloads[0], shows_errors=True)
        second = recruiter.recruit(task, [first])
        if isinstance(second, Message):
            raise refuse_unchecked(link.display, second)
        _announce(options, link, task, first, second)
        status.replace_notes(ranking.describe_bids(winner.bid))
        link.display.announce_attended(link.job)
        checks = Checks(options, link, consent.token, recruiter)
        pair = [first, second]
        runner = WitnessRunner(link)
        results = dict(zip(pair, runner.run_all(pair), strict=True))
        with checks.decide(task, runner, results) as verdict:
            if verdict.winner is not None:  # it also counts if the delivery fails
                link.display.note_state(verdict.results[verdict.winner].outcome.exit_code)
            report = _deliver(checks, task, verdict)  # first, since `| head` ends this process
            if verdict.winner is not None:
                _print_output(link.display, verdict, shows_errors=verdict.winner is not first)
    payloads = preparer.list_payloads([witness.peer for witness in verdict.results])
    return _finish(options, link, consent, status, payloads, checks, task, verdict, report)


def refuse_held_results(shipment: Shipment, counts_missing: bool) -> None:
    """Raise Problem if the run starts from held results, or would do so at a single seller."""
    results = HeldResults(shipment.project)
    held = [x for x in shipment.continuation.missing if counts_missing and results.is_own(x)]
    held += [x for path in shipment.baseline.overlay for x in results.list_at(path) if x.counts]
    if held:
        job = get_job(held[0].run)
        raise Problem(
            "invalid-request",
            f"this run would start from held results, such as {os.fsdecode(held[0].entry.path)},"
            " which only their partner may get",
            where=flag("--check"),
            remedy=f"take them by `econode job fetch {job} --accept`, or delete"
            f" {RESULTS_FOLDER}/{job}",
        )


def refuse_unchecked(display: Display, obstacle: Text) -> Problem:
    """The end of a job that has run nothing, since no check would be possible."""
    detail = "it could not be checked, so it has not run: " + obstacle
    display.note_check(make_summary(VoteFinding.UNCHECKED, display.word(detail)))
    return Problem(
        "unchecked", detail, remedy="see `econode status`, or leave out " + flag("--check")
    )


def _make_task(options: Options, job: str, packed_job: PackedJob, folder: Path) -> WitnessTask:
    shipment = packed_job.shipment
    bids = [payload.candidate.bid for payload in packed_job.payloads]
    Baseline(shipment.baseline.terms, {}, {}).save(shipment.project.history, job)
    is_device = stat.S_ISCHR(os.fstat(0).st_mode)  # nobody could see a prompt in time
    return WitnessTask(
        packed_job,
        options.argv,
        {},
        shipment.entries,
        None,
        shipment.open_chunks,
        shipment.baseline,
        # Equal numbers of cores make equal sums, and so none is borrowed.
        options.cores or min(bid.free_cores or bid.cores for bid in bids),
        folder,
        None if is_device else SharedInput(folder),
    )


def _announce(
    options: Options, link: NodeLink, task: WitnessTask, first: SellerWitness, second: Witness
) -> None:
    for witness in (first, second):
        if isinstance(witness, SellerWitness):
            announce_limits(options, witness.payload.candidate)
    cores = format_count(task.cores, "core")
    link.display.print_status(
        f"job {link.short_id} runs at {first.name}, and for the check at {second.name}, each on"
        f" {cores}; its output follows once they agree"
    )


def _deliver(checks: Checks, task: WitnessTask, verdict: WitnessVerdict) -> DeliveryReport:
    remedy = "none of your own files is lost; correct that, and run the command again"
    try:
        return checks.deliver(task, verdict)
    except OSError as error:
        detail = f"the command's files cannot all be delivered: {error.strerror or error}"
        raise Problem("undelivered", detail, remedy=remedy) from None
    except Problem as problem:
        raise problem.reword(remedy=remedy) from None


def _print_output(display: Display, verdict: WitnessVerdict, shows_errors: bool) -> None:
    assert verdict.winner is not None
    output = verdict.results[verdict.winner].output
    for stream in (STDERR, STDOUT) if shows_errors else (STDOUT,):
        with output[stream].open("rb") as file:
            while data := file.read(BATCH_BYTES):
                display.write(stream, data)


def _finish(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    status: JobStatus,
    payloads: list[SellerPayload],
    checks: Checks,
    task: WitnessTask,
    verdict: WitnessVerdict,
    report: DeliveryReport,
) -> int:
    display = link.display
    sentence = describe(verdict)
    exit_code = None
    if verdict.winner is not None:
        exit_code = verdict.results[verdict.winner].outcome.exit_code
        display.note_partner(verdict.winner.peer)
        display.print_status(f"checked: {sentence}")
    ending = "not confirmed" if exit_code is None else f"exit code {exit_code}"
    reason = sentence if exit_code is None else f"the exit code is {exit_code}"
    status.add_note(f"check: {sentence}")
    with suppress(Problem):  # the node has just stopped
        is_done = exit_code == 0
        counts = {"done": int(is_done), "failed": int(not is_done), "closed": True}
        shown = status.report("" if is_done else reason, **counts)
        ending += f", {describe_cost(shown)}"
    reporter = make_reporter(link, task.shipment)
    display.print_status(f"{ending}; {reporter.describe_changes(report)}")
    if exit_code:
        from econode.exec.deliver.failure_hints import explain_systems  # slow to import

        explain_systems(display, consent, payloads)
    report = reporter.finish(report, may_ask=not options.is_confirmed)
    if exit_code is None:
        versions = checks.name_versions(task)
        remedy = f"the output and the files are in {versions}" if versions else ""
        raise Problem(verdict.finding.value, sentence, remedy=remedy)
    return reporter.conclude(exit_code, report)
