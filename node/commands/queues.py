"""Reads and describes queues of commands, for `queue`, `status`, `down` and `job cancel`."""

from collections.abc import Sequence

from econode.schemas.commands import MachineQueue, QueuedJob, Queues
from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_count
from node.client.client import NodeClient
from node.commands.common import cut_text, get_columns, shorten
from node.exec import routes
from node.problem import Problem

_COLUMNS = ("job", "who", "cores", "age", "state")
_COMMAND_CHARS = 40
_COMMAND_CHARS_MIN = 20
_AGE_UNITS = ((86_400_000, "d"), (3_600_000, "h"), (60_000, "min"))


def cancel_guest(client: NodeClient, prefix: str) -> MachineQueue | None:
    """Cancel a guest's job on this machine. None if the job is unknown."""
    try:
        return client.call(routes.CANCEL_GUEST, prefix=prefix)
    except Problem as problem:
        if problem.status != 404:
            raise
        return None


def render_queues(queues: Queues) -> list[str]:
    """A block for each machine. An idle machine that buys from others has none of its own."""
    lines = []
    if queues.own.jobs or not queues.sellers:
        lines += [*_render_machine(queues.own, " (this one)"), ""]
    for seller in queues.sellers:
        lines += [*_render_machine(seller, ""), ""]
    return lines[:-1]


def _render_machine(queue: MachineQueue, suffix: str) -> list[str]:
    name = format_peer_name(queue.peer, queue.name) + suffix
    if queue.obstacle:
        return [f"{name}: {queue.obstacle}"]
    cores = f"{queue.free_cores} of {format_count(queue.cores, 'core')} free"
    if not queue.jobs:
        return [f"{name}: {cores}; no jobs"]
    lines = [f"{name}: {cores}; {count_commands(queue)}", *_render_jobs(queue.jobs)]
    if any(job.borrows for job in queue.jobs):
        lines.append("+ also borrows idle cores")
    return lines


def _render_jobs(jobs: Sequence[QueuedJob]) -> list[str]:
    """A table whose command lines are cut to the terminal. Reasons get lines of their own."""
    rows = [_list_cells(job) for job in jobs]
    widths = [max(map(len, column)) for column in zip(_COLUMNS, *rows, strict=True)]
    command_chars = max(_COMMAND_CHARS_MIN, get_columns() - sum(widths) - 2 * len(widths))

    def align(cells: Sequence[str], command: str) -> str:
        return "  ".join(
            [*map(str.ljust, cells, widths, strict=False), cut_text(command, command_chars)]
        ).rstrip()

    lines = [align(_COLUMNS, "command")]
    for job, row in zip(jobs, rows, strict=True):
        lines.append(align(row, job.command or ""))
        if job.waits:
            lines.append(f"{'':{widths[0]}}  {job.waits}")
    return lines


def _list_cells(job: QueuedJob) -> tuple[str, ...]:
    cores = f"{job.cores}+" if job.borrows else str(job.cores)
    if job.gpus:
        cores += f", {format_count(job.gpus, 'GPU')}"
    buyer = format_peer_name(job.buyer, job.name)
    return shorten(job.job), buyer, cores, _format_age(job.age_ms), _describe_state(job)


def _describe_state(job: QueuedJob) -> str:
    if job.stopping:
        return "stopping"
    state = f"{job.state}, urgent" if job.urgent and job.waiting else job.state
    if job.started + job.waiting > 1:
        return f"{state} ({job.started:,} started, {job.waiting:,} waiting)"
    return state


def _format_age(age_ms: int) -> str:
    for unit_ms, unit in _AGE_UNITS:
        if age_ms >= 2 * unit_ms:
            return f"{age_ms // unit_ms} {unit}"
    return f"{age_ms // 1_000} s"


def count_commands(queue: MachineQueue) -> str:
    started = sum(job.started for job in queue.jobs)
    waiting = sum(job.waiting for job in queue.jobs)
    text = f"{format_count(started, 'command')} started, {waiting:,} waiting"
    return f"{text}, and {queue.omitted:,} more not listed" if queue.omitted else text


def summarise_job(job: QueuedJob) -> str:
    """One line with a job's id, buyer, state and command."""
    text = f"{shorten(job.job)}  {format_peer_name(job.buyer, job.name)}, {_describe_state(job)}"
    return f"{text}: {cut_text(job.command, _COMMAND_CHARS)}" if job.command else text
