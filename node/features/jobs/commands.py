"""The commands `econode job list`, `show` and `cancel`."""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands import common
from node.commands.common import HomeOption, JsonOption, open_client, shorten, show
from node.commands.reading import read_id
from node.machine.local_time import tell_day
from node.text.quantities import format_count

if TYPE_CHECKING:
    from node.features.jobs.schemas import JobShown

JobArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="A job's id, or a prefix of 4 digits or more.", parser=read_id
    ),
]
_LIST_COLUMNS = ("job", "name", "state", "done", "failed", "left", "paid", "begun")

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
    from node.features.jobs.routes import LIST

    with open_client(home) as client:
        page = client.call(LIST, limit=limit, cursor=cursor)
    rows = [[fields[name] for name in _LIST_COLUMNS] for fields in map(_describe, page.jobs)]
    show(page, json, lambda: common.render_table(_LIST_COLUMNS, rows) if rows else ["no jobs"])
    if page.next is not None:
        common.hint_next("--cursor", page.next, json)


@app.command("show")
def _show(job: JobArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show a job's progress and cost.

    \b
    Example:
      econode job show 3f9a
    """
    from node.features.jobs.routes import SHOW

    with open_client(home) as client:
        _print_job(client.call(SHOW, prefix=job), json)


@app.command("cancel")
def _cancel(job: JobArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Cancel a job and its open tasks.

    A task that a seller has begun costs a share of its price. A machine's owner can also cancel a
    guest's job from `econode queue`: it gets TERM, and is killed a minute later.

    \b
    Example:
      econode job cancel 3f9a
    """
    from node.commands.queues import cancel_guest
    from node.features.jobs.routes import CANCEL
    from node.problem import Problem

    with open_client(home) as client:
        try:
            _print_job(client.call(CANCEL, prefix=job), json)
        except Problem as problem:
            queue = cancel_guest(client, job) if problem.status == 404 else None
            if queue is None:
                raise
            text = f"cancelled the guest's job {shorten(job)}"
            if any(guest.started for guest in queue.jobs if guest.job.startswith(job)):
                text += "; it gets TERM now, and is killed after a minute"
            show(queue, json, lambda: [text])


def _print_job(job: "JobShown", json: bool) -> None:
    pairs: list[tuple[str, object]] = [
        (name, value) for name, value in _describe(job).items() if value is not None
    ]
    for machine in job.machines:
        work = f"{format_count(machine.calls, 'call')} in {machine.run_ms / 1_000:.1f} s"
        direct = f"{work} for {machine.paid:.2f} credits at {machine.seller}"
        pairs.append(("direct", direct) if machine.seller else ("own machine", work))
    pairs += [("note", note) for note in job.notes]
    show(job, json, lambda: common.render_pairs(pairs))


def _describe(job: "JobShown") -> dict[str, object]:
    from datetime import timedelta

    return {
        "job": shorten(job.id),
        "name": job.name,
        "kind": job.kind,
        "state": _describe_state(job),
        "done": job.done if job.total is None else f"{job.done} of {job.total}",
        "failed": job.failed,
        "folder": job.command and job.command.folder,
        "last failure": job.reason or None,
        "waits": job.waits or None,
        "left": job.left_ms and str(timedelta(seconds=min(job.left_ms // 1_000, 10**9))),
        "tasks": f"{job.tasks}, {job.open_tasks} open",
        "paid": job.paid,
        "held": job.held,
        "budget": job.budget,
        "begun": tell_day(job.created_ms),
    }


def _describe_state(job: "JobShown") -> str:
    if job.state == "running":
        return job.run_state or job.state
    return f"{job.state}, unfetched" if job.unfetched else job.state


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="job")
