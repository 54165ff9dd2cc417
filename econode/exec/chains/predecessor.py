"""Finds the job that `--after` names, and what the new job must wait for."""

import os
from contextlib import suppress

from econode.exec import routes
from econode.exec.chains.chain import Chain
from econode.exec.deliver import earlier_job
from econode.exec.deliver.job_end import await_end
from econode.exec.display import shorten
from econode.exec.launch import Launch
from econode.folders.accepting import Acceptance
from econode.problem import Problem

_REPORT_SECONDS = 20.0


def resolve_after(launch: Launch) -> None:
    """Set the launch's `chain`, if a detached job must wait. Raises Problem or OSError.

    A command in the foreground waits here instead, and fetches the job that it follows.
    """
    link = launch.link
    job = link.call(routes.SHOW, prefix=launch.options.after)
    if job.kind != "exec" or job.foreign or job.id == link.job:
        detail = f"expected an `exec` that you have begun, got job {shorten(job.id)}"
        raise Problem("not-own-work", detail, where="--after", remedy="see `econode job list`")
    project = launch.open_project(os.fsencode(earlier_job.find_root(link, job.id)))
    if launch.options.is_detached:
        chain = Chain(link, project, job)
        if chain.predecessors:
            launch.chain = chain
            launch.auction.predecessors_seller = chain.find_seller()
            launch.packer.chained_jobs = chain.predecessors
        return
    waits = f"it waits for job {shorten(job.id)}"
    while job.state == "running":
        link.display.print_status_once(f"{waits}: {job.name}")
        with suppress(Problem):  # the node restarts; a job that is silent would count as stopped
            launch.report(waits=waits)
        job = await_end(link, job, timeout_s=_REPORT_SECONDS)
    if job.state != "done":
        detail = f"job {shorten(job.id)} has not succeeded: {job.reason or job.state}"
        raise Problem("invalid-request", detail, where="--after", remedy="run it again first")
    if job.detached:
        fetch_earlier(launch, job.id)
    if Acceptance(project, shorten(job.id)).list_held() and launch.options.each is not None:
        detail = f"job {shorten(job.id)} has held files, which the inputs would lack"
        remedy = f"econode job fetch {shorten(job.id)} --accept"
        raise Problem("invalid-request", detail, where="--after", remedy=remedy)


def fetch_earlier(launch: Launch, job: str) -> None:
    """Fetch another job before this one is packed. Raises Problem or OSError."""
    link = launch.link
    own = link.job
    link.turn_to(job)
    try:
        has_failed = earlier_job.fetch(link, job, accepts=False, paths=())
    finally:
        link.turn_to(own)
    summary = link.display.summary  # it describes the new job
    summary.exit_code = None
    summary.failed_inputs.clear()
    if has_failed:
        detail = f"the results of job {shorten(job)} are not all here"
        raise Problem("undelivered", detail, remedy=f"econode job fetch {shorten(job)}")
    launch.packer.inform_auction()
