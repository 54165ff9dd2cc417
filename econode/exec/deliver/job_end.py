"""Implements `econode job wait`, for every kind of job."""

import math
import time
from collections.abc import Sequence

from econode.exec.display import shorten
from econode.exec.link import NodeLink
from econode.exec.routes import SHOW
from econode.schemas.jobs import JobShown

_POLL_SECONDS = 0.5
_STOPPED_POLLS = 10
"""A job also looks stopped for a moment after its node's start, until its runs are counted."""


def await_end(
    link: NodeLink, job: JobShown, or_progress: bool = False, timeout_s: float = math.inf
) -> JobShown:
    """Wait until a job has ended, or with `or_progress` one of its inputs. Raises Problem."""
    finished = job.done + job.failed
    deadline_s = time.monotonic() + timeout_s
    stopped_polls = 0
    while job.state in ("running", "stopped") and stopped_polls < _STOPPED_POLLS:
        if or_progress and job.state == "running" and job.done + job.failed != finished:
            break
        if time.monotonic() > deadline_s:
            break
        time.sleep(_POLL_SECONDS)
        job = link.call_patiently(SHOW, prefix=job.id)
        _print_news(link, job)
        stopped_polls = stopped_polls + 1 if job.state == "stopped" else 0
    return job


def _print_news(link: NodeLink, job: JobShown) -> None:
    """Say why a job will not end by itself, and which machines its inputs have left."""
    lines = [note for note in job.notes if job.detached and job.command is None]
    for line in (*lines, *[job.waits] * (job.chain == "paused")):
        link.display.print_status_once(f"job {shorten(job.id)}: {link.name_peers_in(line)}")


def wait(link: NodeLink, prefixes: Sequence[str]) -> int:
    """Returns the first exit code that is not 0. Raises Problem."""
    display = link.display
    codes = []
    for begun in [link.call_patiently(SHOW, prefix=prefix) for prefix in prefixes]:
        if begun.state == "running":
            display.print_status(f"waiting for job {shorten(begun.id)}: {begun.name}")
        job = await_end(link, begun)
        line = f"job {shorten(job.id)}: {job.state}"
        if job.reason:
            line += f" ({link.name_peers_in(job.reason)})"
        if job.unfetched:
            line += f"; next: econode job fetch {shorten(job.id)}"
        display.print_status(line)
        codes.append(_find_exit_code(job))
    return next(filter(None, codes), 0)


def _find_exit_code(job: JobShown) -> int:
    if job.command and job.command.exit_code is not None:
        return job.command.exit_code
    return 0 if job.state == "done" else 1
