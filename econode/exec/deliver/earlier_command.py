"""Finds the seller and the project of a job that began earlier."""

import os
from contextlib import closing, suppress
from pathlib import Path

from econode.exec.deliver.job_end import await_end
from econode.exec.display import shorten
from econode.exec.folders.history import locate_history
from econode.exec.folders.project import Project
from econode.exec.formats.messages import OFFSET_PAST_LOG_END
from econode.exec.link import NodeLink, get_token
from econode.exec.place.system_answers import explain_detached_failure
from econode.exec.place.vetting import vet_release
from econode.exec.routes import SHOW, SWEEP
from econode.exec.run.remote_command import (
    CONNECT_TIMEOUT_SECONDS,
    CommandForgotten,
    RemoteCommand,
)
from econode.problem import Problem
from econode.schemas.jobs import JobShown
from econode.text.wording import Text, flag

_END_SECONDS = 5.0


def find_command(link: NodeLink, job: JobShown) -> RemoteCommand:
    """The job's command, once its seller has responded."""
    if job.command is None:
        detail = f"job {shorten(job.id)} has no log or files at a partner; "
        detail += "a checked command and an attended sweep keep none"
        remedy: Text = "see `econode job list`"
        if job.kind == "exec":
            remedy = f"its output went to its terminal; `econode job show {shorten(job.id)}` tells"
            remedy += " how it went, and " + flag("--detach") + " keeps logs"
        raise Problem("not-found", detail, remedy=remedy)
    link.turn_to(job.id)
    while True:
        assert job.command is not None
        seller = link.make_seller(job.command.seller)
        run = bytes.fromhex(job.command.run)
        try:
            command = RemoteCommand(seller.with_timeout(CONNECT_TIMEOUT_SECONDS), run)
            outcome = command.poll(OFFSET_PAST_LOG_END).outcome
            is_there = outcome is None or not outcome.is_withdrawal
        except CommandForgotten:
            if not job.moving:  # else the new seller has yet to get the order
                raise
            is_there = False
        if is_there or job.state != "running":
            return RemoteCommand(seller, run)
        link.display.print_status_once("it is moving to another partner")
        job = await_end(link, job, timeout_s=0.1)


def find_running(link: NodeLink, job: JobShown) -> RemoteCommand:
    """The job's command, if it can have a shell or a port. A waiting one will have."""
    if job.command is None or job.state != "running":
        detail = f"job {shorten(job.id)} is no single command"
        detail = detail if job.command is None else _describe_end(link, job)
        raise Problem("not-found", detail, remedy="see `econode job list`")
    command = find_command(link, job)
    progress = command.poll(OFFSET_PAST_LOG_END)
    if objection := vet_release(progress.revision):
        raise command.seller.make_problem(*objection)
    if progress.is_waiting:
        link.display.print_status(f"{command.seller.name}: {progress.phase}")
    return command


def _describe_end(link: NodeLink, job: JobShown) -> str:
    reason = job.reason or ("it was cancelled" if job.state == "cancelled" else "")
    return f"job {shorten(job.id)} has ended: {link.name_peers_in(reason)}".removesuffix(": ")


def explain_end(link: NodeLink, prefix: str, sellers_reason: Text) -> Problem:
    """Why a job takes no more steps. Only the buyer's node knows of a budget or a cancellation."""
    reason = sellers_reason
    with suppress(Problem):
        job = await_end(link, link.call(SHOW, prefix=prefix), timeout_s=_END_SECONDS)
        if job.state == "cancelled" or (job.reason and job.state != "done"):
            reason = _describe_end(link, job)
    remedy = f"its files wait for: econode job fetch {shorten(prefix)}"
    return Problem("seller-failed", reason, remedy=remedy)


def is_sweep(job: JobShown) -> bool:
    return job.detached and job.command is None


def find_root(link: NodeLink, prefix: str) -> str:
    """The folder in which this user began a job. Raises Problem."""
    with closing(open_known_project(link, link.call(SHOW, prefix=prefix))) as project:
        return project.folder


def open_known_project(link: NodeLink, job: JobShown) -> Project:
    if (project := find_project(link, job)) is None:
        detail = "the job's folder is gone, or this user has no record of it"
        remedy = f"in the right folder, run: econode job fetch {shorten(job.id)}"
        raise Problem("not-found", detail, remedy=remedy)
    return project


def find_project(link: NodeLink, job: JobShown) -> Project | None:
    """The project in which this user began the job.

    Any token that may trade can name a job's folder, so the user's own record must confirm it.
    """
    named = [job.command.folder] if job.command else []
    if is_sweep(job):
        with suppress(Problem):  # a restored home lacks the record, which an undo does not need
            named = [os.fsdecode(link.call(SWEEP, prefix=job.id).folder)]
    for folder in (*named, *map(str, (Path.cwd(), *Path.cwd().parents))):
        if os.path.isdir(folder) and locate_history(folder).exists():
            project = Project(folder, token=get_token(job))
            if project.history.get(f"job {shorten(job.id)}", b"base") is not None:
                return project
            project.close()
    return None


def advise_system(link: NodeLink, job: JobShown) -> None:
    """Name `--system` if a job that has failed was detached in its seller's system."""
    if job.detached and (project := find_project(link, job)):
        with closing(project):
            if line := explain_detached_failure(project.history, shorten(job.id)):
                link.display.print_status_once(line)
