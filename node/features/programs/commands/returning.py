"""Implements `econode job logs` and `econode job fetch`, for a command that was started earlier."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from econode.machine.cache_folder import find_cache
from node.commands.common import shorten
from node.commands.naming import name_end
from node.features.jobs.routes import SHOW
from node.features.jobs.schemas import JobShown
from node.features.programs.commands.display import Display, describe_changes
from node.features.programs.commands.launch import Launch, describe_cost
from node.features.programs.commands.link import Link, Seller
from node.features.programs.commands.remote import RemoteCommand
from node.features.sharing.routes import TRUSTED
from node.folders.delivery import Delivery, Report
from node.folders.scanning import Project
from node.problem import Problem
from protocols.programs.manifest import decode_manifest, encode_manifest

_CONNECT_TIMEOUT_SECONDS = 30.0
_OFFSET_PAST_LOG_END = 1 << 62


def save_base(launch: Launch) -> None:
    """Save the manifest of the sent files (the base) and the output folders, for a later fetch.
    The seller cannot be trusted to supply them."""
    history = launch.project.history
    history.put(f"job {launch.job}", {b"base": encode_manifest(launch.scan.entries.values())})
    history.put(f"job {launch.job} outputs", dict.fromkeys(launch.options.outputs, b""))


def forget_base(project: Project, job: str) -> None:
    project.history.put(f"job {job}", {b"base": b""})


@contextmanager
def explain_delivery_errors(job: str) -> Iterator[None]:
    remedy = f"none of your files is lost; correct that, and run: econode job fetch {job}"
    try:
        yield
    except OSError as error:
        detail = f"the command's files cannot all be delivered: {error.strerror or error}"
        where = os.fsdecode(error.filename or "")
        raise Problem("undelivered", detail, where=where, remedy=remedy) from None
    except Problem as problem:
        problem.remedy = problem.remedy or remedy
        raise


def _find_command(link: Link, job: JobShown) -> RemoteCommand:
    """The job's command, once its seller has responded."""
    if job.command is None:
        detail = f"job {shorten(job.id)} has no log or files at a partner; "
        detail += "only an `exec` without --each has"
        raise Problem("not-found", detail, remedy="see `econode job list`")
    link.job = job.id
    seller = Seller(link, job.command.seller, name_end(job.command.seller))
    run = bytes.fromhex(job.command.run)
    RemoteCommand(seller.with_timeout(_CONNECT_TIMEOUT_SECONDS), run).poll(_OFFSET_PAST_LOG_END)
    return RemoteCommand(seller, run)


def show_log(prefix: str, waits: bool, home: Path | None) -> int:
    display = Display()
    with closing(Link(home, display)) as link:
        command = _find_command(link, link.call(SHOW, prefix=prefix))
        try:
            outcome = command.follow(display.write, display.print_status, waits=waits)
        finally:
            display.reset_terminal()
    if outcome is None:
        return 0
    if outcome.exit_code is None:
        display.print_status(f"the command did not finish: {outcome.failure}")
        return 1 if waits else 0
    return outcome.exit_code if waits else 0


def fetch(prefix: str, accepts: bool, home: Path | None) -> int:
    display = Display()
    with closing(Link(home, display)) as link:
        job = link.call(SHOW, prefix=prefix)
        short_id = shorten(job.id)
        project = _open_project(job)
        with closing(project.history), explain_delivery_errors(short_id):
            report = Report()
            state = "accepted"
            is_delivered = project.history.get(f"job {short_id}", b"base") == b""
            has_set_aside_changes = is_delivered and project.history.read(f"job {short_id} aside")
            only_accepts = accepts and (job.command is None or has_set_aside_changes)
            if not only_accepts:
                report, state = _download_changes(link, job, project)
            if accepts:
                report.set_aside.clear()
                report.add(Delivery(project, short_id).accept())
    where = "" if project.folder == os.getcwd() else f" in {project.folder}"
    display.print_status(f"{state}; {describe_changes(report)}{where}")
    if accepts and report.applied:
        display.print_status(f"any earlier versions stay in {find_cache() / 'replaced'} for a week")
    display.report_unapplied(report, short_id)
    return 0


def _open_project(job: JobShown) -> Project:
    """The folder in which this user began the job, or else the current one.

    Any token that may trade can name a job's folder, so the user's own record must confirm it.
    """
    if job.command is not None and os.path.isdir(job.command.folder):
        project = Project(job.command.folder)
        if project.history.get(f"job {shorten(job.id)}", b"base") is not None:
            return project
        project.history.close()
    return Project(os.getcwd())


def _download_changes(link: Link, job: JobShown, project: Project) -> tuple[Report, str]:
    short_id = shorten(job.id)
    command = _find_command(link, job)
    outcome = command.poll(_OFFSET_PAST_LOG_END).outcome
    base = decode_manifest(project.history.get(f"job {short_id}", b"base") or b"")
    outputs = list(project.history.read(f"job {short_id} outputs"))
    delivery = Delivery(
        project, short_id, "", outputs, command.seller.peer in link.call(TRUSTED).peers
    )
    report = command.fetch(outcome, {entry.path: entry for entry in base}, delivery, link.display)
    cost = describe_cost(link.call(SHOW, prefix=job.id))
    if outcome is None:
        return report, f"still running, {cost} so far"
    forget_base(project, short_id)
    ending = outcome.failure or f"exit code {outcome.exit_code}"
    return report, f"{ending}, {cost}"
