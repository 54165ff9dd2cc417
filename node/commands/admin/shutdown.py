"""Looks after guests' commands before `econode down` stops the node."""

import time

from econode.schemas.commands import MachineQueue, QueuedJob
from econode.text.quantities import format_count
from node.client.client import NodeClient
from node.commands.asking import confirm
from node.commands.common import hint
from node.commands.queues import summarise_job
from node.exec import routes
from node.problem import Problem

_RENEW_SECONDS = 1.0
_JOBS_SHOWN = 10


def confirm_stop(client: NodeClient, *, is_confirmed: bool) -> None:
    """Name the commands that a stop would end, and ask on a terminal. Raises Problem after a no."""
    try:
        queues = client.call(routes.QUEUES, local=True)
    except Problem as problem:  # an older node, or one in trouble, must still be stoppable
        hint(f"cannot list the guests' commands: {problem.detail}", False)
        return
    _print_waiting(queues.own)
    if started := _list_started(queues.own):
        _print_jobs(f"stopping ends {_count_started(started)}:", started)
        risk = "a running one fails, or must begin again; to wait: econode down --drain"
        confirm(risk, "Stop now?", is_confirmed=is_confirmed)


def drain_queue(client: NodeClient) -> None:
    """Keep the node from starting commands, until none runs. Raises Problem."""
    printed = None
    try:
        while started := _list_started(queue := client.call(routes.DRAIN)):
            if printed is None:
                hint("no further command is accepted or started; Ctrl-C undoes that", False)
            progress = {(job.job, job.state, job.started) for job in started}
            if progress != printed:
                _print_jobs(f"waiting for {_count_started(started)}:", started)
                printed = progress
            time.sleep(_RENEW_SECONDS)
    except KeyboardInterrupt:
        hint("the node keeps running, and starts commands again in ten seconds", False)
        raise
    _print_waiting(queue)


def _list_started(queue: MachineQueue) -> list[QueuedJob]:
    return [job for job in queue.jobs if job.started]


def _count_started(jobs: list[QueuedJob]) -> str:
    return format_count(sum(job.started for job in jobs), "command")


def _print_waiting(queue: MachineQueue) -> None:
    if jobs := [job for job in queue.jobs if job.waiting]:
        count = format_count(sum(job.waiting for job in jobs), "command")
        at_least = "over " if queue.omitted else ""
        _print_jobs(f"the queue keeps {at_least}{count} for the next start:", jobs)


def _print_jobs(title: str, jobs: list[QueuedJob]) -> None:
    hint(title, False)
    for job in jobs[:_JOBS_SHOWN]:
        hint(f"  {summarise_job(job)}", False)
        if job.state == "frozen":  # it may never end by itself
            hint(f"    {job.waits}", False)
    if len(jobs) > _JOBS_SHOWN:
        hint("  and more: econode queue", False)
