"""Runs one checked command. Its standard output and its files wait for the verdict."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from econode.exec.checks.conclusion import Checks, describe, make_summary, open_scratch
from econode.exec.checks.recruiter import MakeOwnWitness, Recruiter
from econode.exec.checks.vote import Finding, Verdict, Witness
from econode.exec.checks.witnesses import Runner, SellerWitness, SharedInput, Task
from econode.exec.deliver.reporter import choose_exit_code
from econode.exec.launch import Launch, describe_cost
from econode.exec.run.single_command import choose_bid
from econode.folders.baseline import Baseline
from econode.folders.held import HeldResults, get_job
from econode.folders.placing import Report
from econode.formats.commands.messages import BATCH_BYTES, STDERR, STDOUT
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count


@contextmanager
def _tell_of_interrupt(launch: Launch) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        launch.display.print_status(f"job {launch.job} is cancelled, and its results are dropped")
        raise


def run_checked(launch: Launch, make_own: MakeOwnWitness | None) -> int:
    """Returns the exit code. Raises Problem or OSError."""
    with _tell_of_interrupt(launch), launch.fail_job_on_error(), open_scratch() as folder:
        if launch.options.after is not None:
            from econode.exec.chains.predecessor import resolve_after  # slow to import

            resolve_after(launch)
        winner = choose_bid(launch, launch.auction.list_bids())
        recruiter = Recruiter(launch, launch.options.argv[0], make_own)
        rival = recruiter.choose_bid([winner.peer])
        bids = [winner, rival] if rival else [winner]
        launch.packer.prepare(bids)
        refuse_held_results(launch, counts_missing=True)
        task = _make_task(launch, bids, folder)
        first = recruiter.make_witness(task, winner)
        first.shows_errors = True
        second = recruiter.recruit(task, [first])
        if isinstance(second, str):
            raise refuse_unchecked(launch, second)
        _announce(launch, task, winner, first, second)
        checks = Checks(launch, recruiter)
        pair = [first, second]
        runner = Runner(launch.link)
        results = dict(zip(pair, runner.run_all(pair), strict=True))
        with checks.decide(task, runner, results) as verdict:
            if verdict.winner is not None:  # it also counts if the delivery fails
                launch.display.summary.exit_code = verdict.results[verdict.winner].outcome.exit_code
            report = _deliver(checks, task, verdict)  # first, since `| head` ends this process
            if verdict.winner is not None:
                _print_output(launch, verdict, shows_errors=verdict.winner is not first)
    return _finish(launch, checks, verdict, report)


def refuse_held_results(launch: Launch, counts_missing: bool) -> None:
    """Raise Problem if the run starts from held results, or would do so at a single seller."""
    shipment = launch.packer.shipment
    results = HeldResults(shipment.project)
    held = [x for x in shipment.continuation.missing if counts_missing and results.is_own(x)]
    held += [x for path in shipment.baseline.overlay for x in results.list_at(path) if x.counts]
    if held:
        job = get_job(held[0].run)
        raise Problem(
            "invalid-request",
            f"this run would start from held results, such as {os.fsdecode(held[0].entry.path)},"
            " which only their partner may get",
            where="--check",
            remedy=f"take them by `econode job fetch {job} --accept`, or delete"
            f" {RESULTS_FOLDER}/{job}",
        )


def refuse_unchecked(launch: Launch, obstacle: str) -> Problem:
    """The end of a job that has run nothing, since no check would be possible."""
    detail = f"it could not be checked, so it has not run: {obstacle}"
    launch.display.summary.check = make_summary(Finding.UNCHECKED, detail)
    return Problem("unchecked", detail, remedy="see `econode status`, or leave out --check")


def _make_task(launch: Launch, bids: list[CommandBid], folder: Path) -> Task:
    shipment = launch.packer.shipment
    Baseline(shipment.baseline.terms, {}, {}).save(shipment.project.history, launch.job)
    is_device = stat.S_ISCHR(os.fstat(0).st_mode)  # nobody could see a prompt in time
    return Task(
        launch.options.argv,
        {},
        shipment.entries,
        None,
        shipment.open_chunks,
        shipment.baseline,
        # Equal numbers of cores make equal sums, and so none is borrowed.
        launch.options.cores or min(bid.free_cores or bid.cores for bid in bids),
        folder,
        None if is_device else SharedInput(folder),
    )


def _announce(
    launch: Launch, task: Task, winner: CommandBid, first: SellerWitness, second: Witness
) -> None:
    for witness in (first, second):
        if isinstance(witness, SellerWitness):
            launch.checker.announce_limits(witness.seller)
    cores = format_count(task.cores, "core")
    launch.display.print_status(
        f"job {launch.job} runs at {first.name}, and for the check at {second.name}, each on"
        f" {cores}; its output follows once they agree"
    )
    launch.note_award(winner)
    launch.display.announce_attended(launch.link.job)


def _deliver(checks: Checks, task: Task, verdict: Verdict) -> Report:
    remedy = "none of your own files is lost; correct that, and run the command again"
    try:
        return checks.deliver(task, verdict)
    except OSError as error:
        detail = f"the command's files cannot all be delivered: {error.strerror or error}"
        raise Problem("undelivered", detail, remedy=remedy) from None
    except Problem as problem:
        problem.remedy = remedy
        raise


def _print_output(launch: Launch, verdict: Verdict, shows_errors: bool) -> None:
    assert verdict.winner is not None
    output = verdict.results[verdict.winner].output
    for stream in (STDERR, STDOUT) if shows_errors else (STDOUT,):
        with output[stream].open("rb") as file:
            while data := file.read(BATCH_BYTES):
                launch.display.write(stream, data)


def _finish(launch: Launch, checks: Checks, verdict: Verdict, report: Report) -> int:
    display = launch.display
    sentence = describe(verdict)
    exit_code = None
    if verdict.winner is not None:
        exit_code = verdict.results[verdict.winner].outcome.exit_code
        display.summary.partner = verdict.winner.peer
        display.print_status(f"checked: {sentence}")
    ending = "not confirmed" if exit_code is None else f"exit code {exit_code}"
    reason = sentence if exit_code is None else f"the exit code is {exit_code}"
    launch.add_note(f"check: {sentence}")
    with suppress(Problem):  # the node has just stopped
        is_done = exit_code == 0
        counts = {"done": int(is_done), "failed": int(not is_done), "closed": True}
        job = launch.report("" if is_done else reason, **counts)
        ending += f", {describe_cost(job)}"
    reporter = launch.make_reporter()
    display.print_status(f"{ending}; {reporter.describe_changes(report)}")
    if exit_code:
        launch.explain_system([witness.peer for witness in verdict.results])
    reporter.finish(report, may_ask=not launch.options.is_confirmed)
    if exit_code is None:
        if not all(witness.peer for witness in verdict.results):
            for line in launch.packer.explain_difference():
                display.print_status(line)
        versions = checks.name_versions()
        remedy = f"the output and the files are in {versions}" if versions else ""
        raise Problem(verdict.finding.value, sentence, remedy=remedy)
    return choose_exit_code(exit_code, report)
