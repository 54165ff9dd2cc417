"""The commands `econode job list`, `show` and `cancel`."""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import format_cost, format_count
from node.commands import common
from node.commands.common import HomeOption, JsonOption, open_client, shorten, show
from node.commands.naming import name_end, name_peers_in
from node.commands.reading import read_id
from node.machine.local_time import tell_day

if TYPE_CHECKING:
    from econode.schemas.jobs import JobShown
    from node.client.client import NodeClient

JobArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="A job's id, or a prefix of 4 digits or more.", parser=read_id
    ),
]
OptionalJobArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[ID]",
        help="A job's id, or a prefix of 4 digits or more. Default: this project's last job.",
        parser=read_id,
    ),
]
_LIST_COLUMNS = (
    "job",
    "name",
    "state",
    "partner",
    "waits",
    "duration",
    "exit",
    "done",
    "failed",
    "left",
    "paid",
    "begun",
)
_OPTIONAL_COLUMNS = ("begun", "paid", "duration", "left", "partner", "waits")
_BID_NOTE = re.compile(r"(winning bid|no bid|bid) of (.*)", re.DOTALL)

app = common.make_app("""Follow and cancel jobs.

A job is all tasks of one `map`, `task submit`, graph or Executor, or one `exec`. For everybody's
jobs on each machine, see `econode queue`.
""")


@app.command("list")
def _list(
    limit: common.LimitOption = common.PAGE_DEFAULT,
    cursor: common.CursorOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List jobs, the newest first.

    \b
    Example:
      econode job list
    """
    from node.tasks.jobs.routes import LIST

    with open_client(home) as client:
        page = client.call(LIST, limit=limit, cursor=cursor)
    show(page, json, lambda: _render_list(page.jobs))
    if page.next is not None:
        common.hint_next("--cursor", page.next, json)


@app.command("show")
def _show(
    job: OptionalJobArgument = None, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show a job's progress and cost, and a command's bids, CPU and memory.

    For a sweep, it lists each input with its machine, exit code, time and memory.

    \b
    Example:
      econode job show 3f9a
    """
    import msgspec

    from econode.schemas.commands import CommandUsage
    from node.exec.routes import USAGE
    from node.problem import Problem
    from node.tasks.jobs.commands.input_list import list_inputs, render_inputs
    from node.tasks.jobs.commands.last_job import find_last_job
    from node.tasks.jobs.commands.usage_text import describe_usage
    from node.tasks.jobs.routes import SHOW

    prefix = job or find_last_job(home)
    usage = CommandUsage(obstacle="")
    inputs = []
    with open_client(home) as client:
        shown = client.call(SHOW, prefix=prefix)
        if shown.command and not json:
            try:
                usage = client.call(USAGE, prefix=shown.id)
            except Problem as problem:  # the token lacks the right, or the node is older
                usage = CommandUsage(obstacle=problem.detail)
        if shown.kind == "exec" and not shown.command:
            inputs = list_inputs(client, shown.id)
    document = msgspec.to_builtins(shown) | {"inputs": inputs} if inputs else shown
    show(
        document, json, lambda: [*_render_job(shown, describe_usage(usage)), *render_inputs(inputs)]
    )


@app.command("cancel")
def _cancel(
    jobs: Annotated[
        list[str],
        typer.Argument(
            metavar="ID...", help="Ids, or prefixes of 4 digits or more.", parser=read_id
        ),
    ],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Cancel jobs and their open tasks.

    A task that a seller has begun costs a share of its price. A machine's owner can also cancel a
    guest's job from `econode queue`: it gets TERM, and is killed a minute later. With several ids,
    --json prints a list, and an id that fails does not spare the others.

    \b
    Example:
      econode job cancel 3f9a 62ee
    """
    from node.problem import Problem

    documents = []
    lines = []
    problems = []
    with open_client(home) as client:
        for job in dict.fromkeys(jobs):
            try:
                document, text = _cancel_one(client, job, is_brief=len(jobs) > 1)
                documents.append(document)
                lines += text
            except Problem as problem:
                problems.append(problem)
    if problems:  # --json prints only the error, so that names the rest
        if lines and not json:
            show(None, False, lambda: lines)
        problems[0].detail = "; ".join([*(x.detail for x in problems), *(lines if json else ())])
        raise problems[0]
    show(documents if len(jobs) > 1 else documents[0], json, lambda: lines)


def _cancel_one(client: NodeClient, job: str, is_brief: bool) -> tuple[object, list[str]]:
    """The document for --json, and the lines for a person. Raises Problem."""
    from node.commands.queues import cancel_guest
    from node.problem import Problem
    from node.tasks.jobs.routes import CANCEL, SHOW

    try:
        was_cancelled = client.call(SHOW, prefix=job).state == "cancelled"
        shown = client.call(CANCEL, prefix=job)
    except Problem as problem:
        queue = cancel_guest(client, job) if problem.status == 404 else None
        if queue is None:
            raise
        text = f"cancelled the guest's job {shorten(job)}"
        if any(guest.started for guest in queue.jobs if guest.job.startswith(job)):
            text += "; it gets TERM now, and is killed after a minute"
        return queue, [text]
    if was_cancelled or shown.state != "cancelled":
        return shown, [
            f"job {shorten(shown.id)} has already ended ({shown.state}); nothing was changed"
        ]
    return shown, [f"cancelled job {shorten(shown.id)}"] if is_brief else _render_job(shown)


def _render_list(jobs: Sequence[JobShown]) -> list[str]:
    """Columns that are empty for all jobs are left out, so that the table fits more terminals."""
    if not jobs:
        return ["no jobs"]
    rows = list(map(_describe, jobs))
    columns = [name for name in _LIST_COLUMNS if any(row[name] is not None for row in rows)]
    cells = [[row[name] for name in columns] for row in rows]
    return common.render_table(columns, cells, _OPTIONAL_COLUMNS)


def _render_job(job: JobShown, usage: Sequence[tuple[str, object]] = ()) -> list[str]:
    pairs: list[tuple[str, object]] = [
        (name, value) for name, value in _describe(job).items() if value is not None
    ]
    noun = "run" if job.kind == "exec" else "call"
    for machine in () if job.command else job.machines:
        work = f"{format_count(machine.calls, noun)} in {machine.run_ms / 1_000:.1f} s"
        direct = f"{work} for {format_cost(machine.paid)} credits at {shorten(machine.seller)}"
        pairs.append(("direct", direct) if machine.seller else ("this machine", work))
    pairs += usage
    for note in job.notes:
        pairs += _label_note(note)
    return list(common.render_pairs(pairs))


def _label_note(note: str) -> list[tuple[str, object]]:
    """`econode exec` reports its auction as notes, and these get labels of their own."""
    if not (matched := _BID_NOTE.fullmatch(note)):
        return [("note", name_peers_in(note))]
    label, text = matched.groups()
    terms, _, reason = text.partition("; ")
    if label == "winning bid" and reason:
        return [(label, terms), ("won because", reason)]
    return [("other bid" if label == "bid" else label, text)]


def _describe(job: JobShown) -> dict[str, object]:
    done = job.done if job.total is None else f"{job.done} of {job.total}"
    return {
        "job": shorten(job.id),
        "name": job.name,
        "kind": job.kind,
        "state": _describe_state(job),
        "after": job.after and shorten(job.after),
        "partner": _name_partners(job),
        "duration": _format_time(_compute_duration_ms(job)),
        "exit": job.command and job.command.exit_code,
        "done": None if job.command else done,
        "failed": None if job.command else job.failed,
        "folder": job.command and job.command.folder,
        "last failure": name_peers_in(job.reason) or None,
        "waits": name_peers_in(job.waits) or None,
        "left": job.left_ms and _format_time(job.left_ms),
        "tasks": None if job.command else f"{job.tasks}, {job.open_tasks} open",
        "paid": format_cost(job.cost),
        "held": job.held,
        "budget": job.budget,
        "begun": tell_day(job.created_ms),
    }


def _name_partners(job: JobShown) -> str | None:
    if job.command:
        return name_end(job.command.seller)
    machines = job.ran_on or [machine.seller for machine in job.machines]  # a node of 0.7.0
    names = [name_end(seller) for seller in machines if seller]
    if len(names) > 1:
        names = [format_count(len(names), "partner")]
    if None in machines:
        names.append("this machine")
    return ", ".join(names) or None


def _compute_duration_ms(job: JobShown) -> int:
    """An ended command's run time, since this node may have been off at its end. Else the time
    from the job's beginning, without its wait in a queue."""
    from node.machine.clock import read_clock_ms

    started_ms = job.created_ms + job.queued_ms
    if job.state == "running":
        return read_clock_ms() - started_ms
    if job.command:
        return sum(machine.run_ms for machine in job.machines)
    ends = [ended_ms for machine in job.machines for _, ended_ms in machine.spans]
    return (max(ends) if job.detached and ends else job.changed_ms) - started_ms


def _format_time(ms: int) -> str:
    from datetime import timedelta

    return str(timedelta(seconds=min(max(0, ms) // 1_000, 10**9)))


def _describe_state(job: JobShown) -> str:
    if job.state == "running":
        return job.chain or job.run_state or job.state
    return f"{job.state}, unfetched" if job.unfetched else job.state


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="job")
