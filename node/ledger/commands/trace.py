"""The command `econode trace`, which shows a task's timeline from one or more nodes' ledgers."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    open_home,
    render_table,
    show,
)
from node.commands.reading import read_id

if TYPE_CHECKING:
    from node.ledger.audit.trace import Trace

DETAIL_CHARS_MAX = 96
LINE_CHARS_MAX = 160
_HIDDEN_FIELDS = ("kind", "task", "moves", "seed", "commitment", "bids", "round", "deadline_ms")
PEER_ID_CHARS = 52
SHORT_ID_CHARS = 8


def trace(
    task: Annotated[
        str,
        typer.Argument(
            metavar="ID",
            help="A task's id, or a prefix of at least 4 digits.",
            parser=read_id,
        ),
    ],
    also: Annotated[
        list[Path] | None,
        typer.Option(metavar="DIR", help="The home of another node to compare; may be repeated."),
    ] = None,
    logs: Annotated[
        bool, typer.Option("--logs", help="Also show the log lines about the task in these homes.")
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a task's history from nodes' logs.

    Lists every recorded event of the task, the time since the first event, and which nodes' ledgers
    contain it. The nodes may be running. Exits with 1 if two ledgers disagree.

    \b
    Example:
      econode trace 3f9a
      econode trace 3f9a --also ../node-2 --also ../node-3
      econode trace 3f9a --also ../node-2 --logs
    """
    from node.api.checks import check_prefix
    from node.ledger.audit.trace import trace as read_trace
    from node.logger.search import find_lines

    node_home = open_home(home)
    node_home.check_initialised()
    network = node_home.load_genesis().compute_network_id()
    homes = [node_home, *(open_home(folder) for folder in also or [])]
    names = [traced_home.path.name for traced_home in homes]
    if len(set(names)) < len(names):
        names = [str(traced_home.path) for traced_home in homes]
    ledgers = [
        (name, traced_home.ledger_path) for name, traced_home in zip(names, homes, strict=True)
    ]
    timeline = read_trace(ledgers, network, committee, check_prefix(task))
    if logs:
        lines = find_lines(list(zip(names, homes, strict=True)), timeline.task)
        timeline = msgspec.structs.replace(timeline, log=tuple(lines))
    show(timeline, json, lambda: _render(timeline))
    for name in timeline.behind:
        hint(f"{name} does not have the whole history yet", json)
    if timeline.differing:
        hint(f"error: the ledgers of {', '.join(timeline.differing)} disagree", json)
        hint("  remedy: econode ledger verify on each; econode evidence list", json)
        raise typer.Exit(1)


def _render(timeline: Trace) -> list[str]:
    has_several_ledgers = len(timeline.ledgers) > 1
    head = ["+ms", "entry", "fact", "about"] + (["held by"] if has_several_ledgers else [])
    rows = []
    for event in timeline.facts:
        row = [event.elapsed_ms, event.position, event.fact["kind"], _describe(event.fact)]
        rows.append(
            (*row, f"{len(event.held_by)}/{len(timeline.ledgers)}")
            if has_several_ledgers
            else tuple(row)
        )
    text = [f"task {timeline.task}", "", *render_table(tuple(head), rows)]
    if timeline.log:
        log_rows = [
            (line.ts, line.node, line.event, line.text[:LINE_CHARS_MAX]) for line in timeline.log
        ]
        text += ["", *render_table(("logged at", "by", "event", "what"), log_rows)]
    return text


def _describe(fact: dict[str, Any]) -> str:
    parts = [
        f"{name}={_shorten(value)}"
        for name, value in fact.items()
        if name not in _HIDDEN_FIELDS and value not in (None, "", [])
    ]
    return " ".join(parts)[:DETAIL_CHARS_MAX]


def _shorten(value: Any) -> str:
    """Shorten a value: a PeerId to its end, a digest to its start, a list item by item."""
    if isinstance(value, list):
        return ",".join(map(_shorten, value))
    text = str(value)
    if len(text) == PEER_ID_CHARS and text.startswith("12D3KooW"):
        return f"…{text[-SHORT_ID_CHARS:]}"
    is_digest = len(text) == 64
    return text[:8] if is_digest else text


def register(app: typer.Typer) -> None:
    app.command("trace")(trace)
