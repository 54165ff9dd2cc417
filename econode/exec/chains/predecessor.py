"""Finds the job that `--after` names, and what the new job must wait for."""

import os
from contextlib import suppress

from econode.exec import routes
from econode.exec.chains.chain import Chain
from econode.exec.deliver.earlier_command import find_root
from econode.exec.deliver.job_end import await_end
from econode.exec.deliver.retrieval import fetch
from econode.exec.display import shorten
from econode.exec.job import OpenJob
from econode.exec.link import Link
from econode.folders.accepting import Acceptance
from econode.problem import Problem
from econode.text.wording import flag

_REPORT_SECONDS = 20.0


def resolve_after(job: OpenJob) -> Chain | None:
    """The chain for which a detached job must wait. Raises Problem or OSError.

    A command in the foreground waits here instead, and fetches the job that it follows.
    """
    if job.options.after is None:
        return None
    link = job.link
    where = flag("--after")
    earlier = link.call(routes.SHOW, prefix=job.options.after)
    short_id = shorten(earlier.id)
    if earlier.kind != "exec" or earlier.foreign or earlier.id == link.job:
        detail = f"expected an `exec` that you have begun, got job {short_id}"
        raise Problem("not-own-work", detail, where=where, remedy="see `econode job list`")
    project = job.open_project(os.fsencode(find_root(link, earlier.id)))
    if job.options.is_detached:
        chain = Chain(link, project, earlier)
        return chain if chain.predecessors else None
    waits = f"it waits for job {short_id}"
    while earlier.state == "running":
        job.display.print_status_once(f"{waits}: {earlier.name}")
        with suppress(Problem):  # the node restarts; a job that is silent would count as stopped
            job.report(waits=waits)
        earlier = await_end(link, earlier, timeout_s=_REPORT_SECONDS)
    if earlier.state != "done":
        detail = f"job {short_id} has not succeeded: {earlier.reason or earlier.state}"
        raise Problem("invalid-request", detail, where=where, remedy="run it again first")
    if earlier.detached:
        fetch_earlier(link, earlier.id)
    if Acceptance(project, short_id).list_held() and job.options.each is not None:
        detail = f"job {short_id} has held files, which the inputs would lack"
        remedy = f"econode job fetch {short_id} --accept"
        raise Problem("invalid-request", detail, where=where, remedy=remedy)
    return None


def fetch_earlier(link: Link, job: str) -> None:
    """Fetch another job before the link's own is packed. Raises Problem or OSError."""
    own = link.job
    link.turn_to(job)
    try:
        has_failed = fetch(link, job, accepts=False, paths=())
    finally:
        link.turn_to(own)
    link.display.note_other_job()
    if has_failed:
        detail = f"the results of job {shorten(job)} are not all here"
        raise Problem("undelivered", detail, remedy=f"econode job fetch {shorten(job)}")
