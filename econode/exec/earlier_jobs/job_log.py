"""Shows the output of a job that began earlier: for `econode job logs`, and for `attach`."""

from collections.abc import Sequence
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

from econode.exec.deliver.earlier_command import (
    advise_system,
    find_command,
    find_project,
    find_running,
    is_sweep,
)
from econode.exec.deliver.job_end import await_end
from econode.exec.describe.forms import PortPair
from econode.exec.display import OWN_FAILURE_EXIT_CODE, shorten
from econode.exec.earlier_jobs.retrieval import fetch
from econode.exec.formats.messages import Outcome
from econode.exec.link import NodeLink
from econode.exec.routes import SHOW
from econode.exec.run.late_system import resume
from econode.exec.run.ports import Forwarder
from econode.problem import Problem
from econode.schemas.jobs import JobShown

if TYPE_CHECKING:
    from econode.exec.sweeps.notes import NotedInput


def _follow(link: NodeLink, job: JobShown, waits: bool) -> Outcome | None:
    """Show a command's output. It may move to another seller before it has any."""
    display = link.display
    while True:
        command = find_command(link, job)
        with ExitStack() as cleanup:
            if waits and job.detached and (project := find_project(link, job)):
                cleanup.enter_context(closing(project))
                cleanup.enter_context(resume(project.history, shorten(job.id), command, display))
            outcome = command.follow(
                display.write, lambda x: display.print_status(x.phase), waits=waits
            )
        if outcome is None or not outcome.is_withdrawal or job.state != "running":
            return outcome
        job = link.call_patiently(SHOW, prefix=job.id)


def show_log(
    link: NodeLink,
    prefix: str,
    waits: bool,
    ports: Sequence[PortPair],
    inputs: Sequence[str] = (),
    only_failed: bool = False,
) -> int:
    display = link.display
    with ExitStack() as cleanup:
        job = link.call(SHOW, prefix=prefix)
        link.turn_to(job.id)
        try:
            if ports:
                command = find_running(link, job)
                Forwarder(ports, cleanup).start(command.seller, command.run)
            if is_sweep(job):
                from econode.exec.sweeps.logs import InputSelection, SweepLogs

                while waits and job.state == "running" and job.chain:  # its inputs may yet change
                    job = await_end(link, job, timeout_s=1.0)
                logs = SweepLogs(
                    link, *_read_inputs(link, job), InputSelection(inputs, only_failed)
                )
                return logs.show(job, waits)
            if job.command and (inputs or only_failed):
                detail = f"job {shorten(job.id)} is a single command, and has no inputs to choose"
                raise Problem("invalid-request", detail, remedy="leave out --input and --failed")
            outcome = _follow(link, job, waits)
        finally:
            display.reset_terminal()
    if outcome is None:
        return 0
    if line := outcome.describe_ended_programs():
        display.print_status(line)
    if outcome.exit_code:
        advise_system(link, job)
    if outcome.exit_code is None:
        display.print_status(f"the command did not finish: {outcome.failure}")
        return 1 if waits else 0
    return outcome.exit_code if waits else 0


def _read_inputs(link: NodeLink, job: JobShown) -> "tuple[list[NotedInput], dict[int, str]]":
    from econode.exec.sweeps.notes import load_failures, update_notes

    if (project := find_project(link, job)) is None:
        return [], {}
    short_id = shorten(job.id)
    with closing(project):
        inputs = update_notes(link, project.history, job.id).inputs
        return inputs, load_failures(project.history, short_id)


def attach(link: NodeLink, prefix: str) -> int:
    """Show a command's whole output, and deliver its files at its end. Returns its exit code."""
    job = link.call(SHOW, prefix=prefix)
    if is_sweep(job):
        link.display.announce_attended(job.id)
        show_log(link, job.id, waits=True, ports=())
        exit_code = fetch(link, job.id, accepts=False, paths=())
        return link.display.summary.exit_code or exit_code
    find_command(link, job)
    link.display.announce_attended(job.id)
    outcome = _follow(link, job, waits=True)
    assert outcome is not None
    has_lost_files = fetch(link, job.id, accepts=False, paths=())
    if outcome.exit_code is None:
        return OWN_FAILURE_EXIT_CODE
    return outcome.exit_code or (OWN_FAILURE_EXIT_CODE if has_lost_files else 0)
