"""Finds the job that `--after` names, and what the new job must wait for."""

import os
import time
from collections.abc import Callable
from contextlib import suppress

from econode.exec import routes
from econode.exec.chains.chain import JobChain
from econode.exec.deliver.earlier_command import find_root
from econode.exec.deliver.job_end import await_end
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.display import shorten
from econode.exec.earlier_jobs.retrieval import fetch_whole
from econode.exec.folders.baseline import is_attended, load_baseline
from econode.exec.folders.following import note_followed
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink
from econode.problem import Problem
from econode.schemas.jobs import JobShown
from econode.text.wording import flag

_POLL_SECONDS = 2.0
_DELIVERY_POLL_SECONDS = 0.1
_AFTER = flag("--after")


def resolve_after(
    options: Options, link: NodeLink, status: JobStatus, open_project: Callable[[bytes], Project]
) -> JobChain | None:
    """The chain for which a detached job must wait. Raises Problem or OSError.

    A command in the foreground waits here instead, and fetches the jobs that it follows.
    """
    if not options.after:
        return None
    earlier = [link.call(routes.SHOW, prefix=prefix) for prefix in options.after]
    for each in earlier:
        if each.kind != "exec" or each.foreign or each.id == link.job:
            detail = f"expected an `exec` that you have begun, got job {shorten(each.id)}"
            raise Problem("not-own-work", detail, where=_AFTER, remedy="see `econode job list`")
    root, *other_roots = dict.fromkeys(find_root(link, each.id) for each in earlier)
    if other_roots:
        detail = f"expected jobs of one project, got those of {root} and of {other_roots[0]}"
        raise Problem("invalid-request", detail, where=_AFTER)
    project = open_project(os.fsencode(root))
    note_followed(project.history, link.short_id, (shorten(each.id) for each in earlier))
    for each in earlier:
        if not options.is_detached:
            _take_results(options, link, project, _await_success(options, link, status, each))
        elif each.state == "done" and not each.detached:
            _take_results(options, link, project, each)
    if not options.is_detached:
        return None
    chain = JobChain(link, project, [shorten(each.id) for each in earlier])
    return chain if chain.predecessors else None


def _await_success(
    options: Options, link: NodeLink, status: JobStatus, earlier: JobShown
) -> JobShown:
    waits = f"it waits for job {shorten(earlier.id)}"
    while earlier.state == "running":
        link.display.print_status_once(f"{waits}: {earlier.name}")
        if options.interface is Interface.MCP:  # an agent needs the id, to follow or cancel it
            link.display.announce_attended(link.job)
        state = ""
        with suppress(Problem):  # the node restarts; a job that is silent would count as stopped
            state = status.report(waits=waits).state
        if state == "cancelled":
            raise Problem("job-cancelled", "the job was cancelled")
        earlier = await_end(link, earlier, timeout_s=_POLL_SECONDS)
    if earlier.state != "done":
        detail = f"job {shorten(earlier.id)} has not succeeded: {earlier.reason or earlier.state}"
        raise Problem("invalid-request", detail, where=_AFTER, remedy="run it again first")
    return earlier


def _take_results(options: Options, link: NodeLink, project: Project, earlier: JobShown) -> None:
    """The node calls a job done before its files have arrived."""
    history, short_id = project.history, shorten(earlier.id)

    def is_undelivered() -> bool:
        return bool(earlier.command) and not load_baseline(history, short_id).is_delivered

    while is_attended(history, short_id) and is_undelivered():
        time.sleep(_DELIVERY_POLL_SECONDS)
    if earlier.detached or is_undelivered():
        fetch_earlier(link, earlier.id)
    if Acceptance(project, short_id).list_held() and options.each is not None:
        detail = f"job {short_id} has held files, which the inputs would lack"
        remedy = f"econode job fetch {short_id} --accept"
        raise Problem("invalid-request", detail, where=_AFTER, remedy=remedy)


def fetch_earlier(link: NodeLink, job: str) -> None:
    """Fetch another job before the link's own is packed. Raises Problem or OSError."""
    own = link.job
    link.turn_to(job)
    try:
        is_whole = fetch_whole(link, job)
    finally:
        link.turn_to(own)
    link.display.note_other_job()
    if not is_whole:
        detail = f"the results of job {shorten(job)} are not all here"
        raise Problem("undelivered", detail, remedy=f"econode job fetch {shorten(job)}")
