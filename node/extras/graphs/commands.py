"""econode task submit --graph, and econode graph: jobs of several tasks."""

import os
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import format_count
from node.commands.common import (
    MAIN,
    CommitteeOption,
    CursorOption,
    HomeOption,
    JsonOption,
    OutputOption,
    hint,
    hint_check,
    hint_next,
    make_app,
    open_client,
    render_pairs,
    render_table,
    shorten,
    show,
    show_bytes,
)
from node.commands.reading import read_id
from node.machine.local_time import tell_day
from node.problem import Problem
from node.tasks.commands.outcomes import Saved
from node.tasks.commands.wait import WaitProgress

if TYPE_CHECKING:
    from econode.graphs import Named
    from node.client.client import NodeClient
    from node.extras.graphs.schemas import GraphShown, GraphStep
    from protocols.extras.graphs.graph import Graph

GRAPH_BYTES_MAX = 256 * 1024
_FETCH = "`econode graph show --tasks` lists the tasks; `econode task result` saves the file of one"
LOOK_S = 0.5
ENDED = ("done", "failed", "cancelled")
WITH_GRAPH = ("graph", "wait", "out", "force", "committee", "home", "json")
"""The options of `task submit` that may be combined with --graph."""

GraphArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="A graph's id, or a prefix of at least 4 digits.", parser=read_id
    ),
]

app = make_app("""Inspect and cancel graphs of tasks.

A graph is a job of several tasks that use each other's results.
""")


# --- econode task submit --graph ---------------------------------------------------------------


def submit_graph(
    context: typer.Context,
    path: Path,
    wait: bool,
    out: Path | None,
    force: bool,
    committee: str,
    home: Path | None,
    json: bool,
) -> None:
    """Submit the graph in the file `path`; with `wait` or `out`, wait for its results."""
    from econode.graphs import list_files
    from node.text.outputs import OutputFolder
    from protocols.extras.graphs.graph import read_graph

    _check_alone(context)
    folder = None if out is None else OutputFolder(out, replaces=force)
    with _explained(path) as graph:
        last = (parsed := read_graph(graph)).list_final()
        saved = {}
        named = list(list_files(graph, path.parent))
        for name in last:
            if out is not None and parsed.step[name].as_files:
                saved[name] = _plan_files(parsed, name, named, out, force)
            elif folder is not None:
                folder.check(Path(name))
        with open_client(home, committee) as client:
            begun = _submit(client, graph, named)
            if not wait and folder is None:
                show(begun, json, lambda: _render_head(begun))
                hint(f"see its progress: econode graph show {shorten(begun.id)}", json)
                return
            ended = _follow(client, begun, json)
            results = last if ended.state == "done" else []
            if folder is not None:
                for step in (each for each in ended.steps if each.name in results):
                    if step.name in saved:
                        _save_files(client, step, saved[step.name])
                    else:
                        folder.write(Path(step.name), client.graphs.result(ended.id, step.name))
            elif any(parsed.step[name].as_files for name in results):
                hint(_FETCH, json)
            elif len(results) == 1 and not json:
                show_bytes({}, client.graphs.result(ended.id, results[0]), None, False)
                return
    _end(ended, json)


def _submit(client: NodeClient, graph: dict[str, Any], named: list[Named]) -> GraphShown:
    """Upload the files that the graph names, then submit the graph."""
    import msgspec

    from econode.client.transport import finish
    from econode.graphs import put_files
    from node.client.http import explain
    from node.extras.graphs.schemas import GraphOrder

    with explain():
        files = finish(put_files(client.caller, named))
    return client.graphs.submit(msgspec.convert({"graph": graph, "files": files}, GraphOrder))


def _list_origins(graph: Graph, name: str, named: list[Named]) -> list[Path]:
    """For each task of the step `name`, return the local file that it processes, directly or
    through earlier steps. The step has `as_files`, so its results are saved as files.
    """
    own = [each.path for each in named if each.where.startswith(f"step.{name}.")]
    return own or [
        x for y in graph.step[name].list_sources() for x in _list_origins(graph, y, named)
    ]


def _plan_files(graph: Graph, name: str, named: list[Named], out: Path, force: bool) -> Saved:
    origins = [Path(os.path.abspath(each)) for each in _list_origins(graph, name, named)]
    return Saved(out / name, force, origins, Path(os.path.commonpath([x.parent for x in origins])))


def _save_files(client: NodeClient, step: GraphStep, saved: Saved) -> None:
    places = [saved.save_one(client, at, task.id or "") for at, task in enumerate(step.tasks)]
    if lost := [each["not_saved"] for each in places if "not_saved" in each]:
        raise Problem("unwritable", f"{len(lost)} files were not saved: {lost[0]}", remedy=_FETCH)


def _check_alone(context: typer.Context) -> None:
    """Raise BadParameter for options that belong in the graph's file, not beside --graph."""
    for name in context.params:
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE" and name not in WITH_GRAPH:
            option = "--" + name.replace("_", "-")
            raise typer.BadParameter(
                f"{option} cannot be used with --graph: set it in the graph's file"
            )


@contextmanager
def _explained(path: Path) -> Iterator[dict[str, Any]]:
    """Yield the parsed graph file; errors in the block become Problems that name its line."""
    from econode.errors import Error
    from econode.graphs import make_plain
    from node.home.config_file import parse_toml
    from node.text.files import read_text
    from protocols.extras.graphs.graph import GraphError

    try:
        text = read_text(path, GRAPH_BYTES_MAX)
    except OSError as error:
        raise Problem(
            "no-file", f"cannot read the graph's file: {error.strerror}", where=str(path)
        ) from None
    graph = parse_toml(path, text)
    try:
        yield make_plain(graph)
    except (Error, GraphError) as error:
        kind = error.type if isinstance(error, Error) else "invalid-graph"
        where = _place(path, text, error.where)
        raise Problem(kind, error.detail, where=where, remedy=error.remedy) from None
    except Problem as problem:
        if problem.type == "invalid-graph" or problem.where.startswith("step."):
            problem.where = _place(path, text, problem.where)
        raise


def _place(path: Path, text: str, where: str) -> str:
    """Format the file and line of a key such as step.count.from, or of its enclosing table."""
    from node.home.config_lines import find_line

    line = find_line(text, tuple(where.split(".")))
    return f"{path}{'' if line is None else f', line {line}'}: {where}".removesuffix(": ")


# --- econode graph -----------------------------------------------------------------------------


@app.command("list")
def list_graphs(
    limit: Annotated[
        int, typer.Option(min=1, max=100, help="Maximum number of rows to show.")
    ] = 100,
    cursor: CursorOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List this node's graphs (jobs of dependent tasks), the newest first.

    \b
    Example:
      econode graph list
    """
    with open_client(home, committee) as client:
        page = client.graphs.list(limit, cursor)
    head = ("graph", "name", "state", "tasks", "paid", "budget", "begun")
    rows = [
        (
            shorten(each.id),
            each.name,
            each.state,
            f"{each.done} of {each.tasks}",
            each.paid,
            each.budget,
            tell_day(each.created_ms),
        )
        for each in page.graphs
    ]
    show(page, json, lambda: render_table(head, rows) if rows else ["no graphs"])
    if page.next is not None:
        hint_next("--cursor", page.next, json)


@app.command("show")
def show_graph(
    graph: GraphArgument,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the graph has ended.")] = False,
    tasks: Annotated[bool, typer.Option("--tasks", help="Show each task.")] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the progress of a graph (a job of dependent tasks) as a tree of its steps.

    Each step is shown below a step that it depends on.

    With --wait, exits with 1 if the graph failed.

    \b
    Example:
      econode graph show 3f9a
    """
    with open_client(home, committee) as client:
        found = client.graphs.show(graph)
        if wait:
            found = _follow(client, found, json)
    if wait:
        _end(found, json, tasks)
    else:
        show(found, json, lambda: render_graph(found, tasks))


@app.command("result")
def result(
    graph: GraphArgument,
    step: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="The step's name. [the last step]", show_default=False),
    ] = None,
    output: OutputOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Fetch the result of one step of a graph (a job of dependent tasks).

    The results of several tasks are concatenated; a script's result is its standard output.

    \b
    Example:
      econode graph result 3f9a --step count
    """
    with open_client(home, committee) as client:
        found = client.graphs.show(graph)
        data = client.graphs.result(found.id, step)
    show_bytes({"id": found.id}, data, output, json)


@app.command("receipt")
def receipt(
    graph: GraphArgument,
    out: Annotated[Path, typer.Option("--out", metavar="FILE", help="The file to write.")] = Path(
        "graph.json"
    ),
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Write a receipt for a finished graph (a job of dependent tasks).

    The receipt proves which tasks produced the results, from which inputs and at what cost. It
    includes the data passed between the steps.

    \b
    Example:
      econode graph receipt 3f9a --out graph.json
    """
    from node.text.outputs import write_output

    with open_client(home, committee) as client:
        data = client.graphs.receipt(client.graphs.show(graph).id)
    write_output(out, data + b"\n")
    found = {"file": str(out), "bytes": len(data)}
    show(found, json, lambda: render_pairs(list(found.items())))
    hint_check("proof verify", out, home, json)


@app.command("cancel")
def cancel(
    graph: GraphArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Cancel a graph (a job of dependent tasks), including the tasks that are running.

    No more of its tasks are started.

    The cost depends on each task's progress, as with `econode task cancel`.

    \b
    Example:
      econode graph cancel 3f9a
    """
    with open_client(home, committee) as client:
        found = client.graphs.cancel(client.graphs.show(graph).id)
    show(found, json, lambda: _render_head(found))


# --- output ------------------------------------------------------------------------------------


def _follow(client: NodeClient, begun: GraphShown, json: bool) -> GraphShown:
    """Poll a graph until it has ended, and show its progress meanwhile."""
    found = begun
    told = ""
    try:
        with WaitProgress("walking", 0) as progress:
            while (found := client.graphs.show(begun.id)).state not in ENDED:
                progress.tell(
                    f"{found.done} of {found.tasks} tasks, {format_count(found.paid, 'credit')}"
                )
                if found.waiting not in ("", told):
                    told = found.waiting
                    hint(f"waiting: {told}", json)
                time.sleep(LOOK_S)
    except KeyboardInterrupt:
        name = shorten(begun.id)
        hint(f"graph {name} keeps running; see it: econode graph show {name}", json)
        raise
    return found


def _end(ended: GraphShown, json: bool, with_tasks: bool = False) -> None:
    show(ended, json, lambda: render_graph(ended, with_tasks))
    if ended.state != "done":
        raise typer.Exit(1)


def _render_head(graph: GraphShown) -> list[str]:
    parts = [f"graph {shorten(graph.id)}", graph.name, graph.state]
    parts.append(f"{graph.paid} paid, {graph.budget} at most")
    lines = ["  ".join(part for part in parts if part)]
    lines += [f"  {text}" for text in (graph.reason, graph.waiting) if text]
    return lines


def render_graph(graph: GraphShown, with_tasks: bool = False) -> list[str]:
    """Render a graph's steps as a tree, each below the last step that it depends on."""
    rows: list[tuple[Any, ...]] = []

    def add(steps: list[GraphStep], indent: str) -> None:
        for index, step in enumerate(steps):
            is_last = index == len(steps) - 1
            below = indent + ("   " if is_last else "│  ")
            branch = indent + ("└─ " if is_last else "├─ ")
            others = f" (and {', '.join(step.sources[:-1])})" if step.sources[1:] else ""
            only = shorten(step.tasks[0].id) if len(step.tasks) == 1 else ""
            paid = sum(task.paid for task in step.tasks) if step.tasks else ""
            name = f"{branch}{step.name}{others}"
            work = step.capability + " (unchecked)" * (step.verification == "accepted")
            rows.append((name, work, _tell_state(step), paid, only))
            for number, task in enumerate(step.tasks if with_tasks and not only else (), 1):
                state = task.state + (f": {task.reason}" if task.reason else "")
                rows.append((f"{below}{number}", "", state, task.paid, shorten(task.id)))
            add([each for each in graph.steps if each.sources[-1:] == (step.name,)], below)

    add([step for step in graph.steps if not step.sources], "")
    return [*_render_head(graph), *render_table(("step", "runs", "state", "paid", "task"), rows)]


def _tell_state(step: GraphStep) -> str:
    counts = Counter(task.state for task in step.tasks)
    if len(counts) <= 1 and len(step.tasks) <= 1:
        return next(iter(counts), "waiting")
    return ", ".join(f"{count} {state}" for state, count in sorted(counts.items()))


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="graph")
