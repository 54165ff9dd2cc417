"""Options and output helpers that all commands share. Quick to import.

A command prints its result once, with `show`: as text, or with --json as one JSON document on
standard output. Everything else (progress, hints) goes to standard error.
"""

import json
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.json_text import escape_json
from node.commands.empty import CheckedGroup
from node.commands.group import CommandGroup
from node.commands.hints import hint as hint
from node.commands.hints import make_printable as make_printable
from node.commands.naming import describe_peers, name_peers, name_peers_in
from node.commands.reading import App, read_id, read_peers
from node.commands.reading import parse_duration as parse_duration
from node.commands.tables import TextTable, is_on_screen
from node.commands.tables import get_columns as get_columns
from node.text.shell import render_command, repeat_command

if TYPE_CHECKING:  # these take long to import, and `econode --help` needs none of them
    from node.client.client import NodeClient
    from node.home.folder import Home

HomeOption = Annotated[
    Path | None,
    typer.Option(
        "--home",
        metavar="DIR",
        help="The node's home directory. [ECONODE_HOME, else ~/.econode]",
        show_default=False,
    ),
]
BuyersOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID,...|all",
        help="Run the offered capabilities only for these accounts. Required for native.",
        parser=read_peers,
    ),
]
JsonOption = Annotated[
    bool, typer.Option("--json", help="Print one JSON document on standard output.")
]
CommitteeOption = Annotated[
    str,
    typer.Option(
        "--committee",
        metavar="NAME",
        help="The committee, by name or id.",
        parser=read_id,
    ),
]
OutputOption = Annotated[
    Path | None,
    typer.Option(
        "--output", "--out", metavar="FILE", help="Write to this file instead of standard output."
    ),
]
PAGE_DEFAULT = 100
LimitOption = Annotated[int, typer.Option(min=1, max=500, help="Maximum number of rows to show.")]
"""The option --limit of lists of tasks and auctions. Its maximum, 500, is a copy of
`node.schemas.tasks.TASKS_PER_PAGE_MAX`.
"""
CursorOption = Annotated[
    str | None, typer.Option(metavar="ID", help="Continue from the cursor of the previous page.")
]
MAIN = "main"
"""A copy of `protocols.genesis.MAIN_COMMITTEE`, which is slow to import."""


def make_app(help_text: str, cls: type[CommandGroup] = CheckedGroup) -> App:
    """Make a group of commands, with plain help: that starts faster and suits narrow terminals."""
    return App(
        cls=cls,
        help=help_text,
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        add_completion=False,
        context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    )


def open_home(flag: Path | None) -> Home:
    from node.home.folder import find_home

    return find_home(flag)


def open_client(flag: Path | None, committee: str = MAIN) -> NodeClient:
    """Connect to the running node whose home is `flag`. Raises Problem if it does not run."""
    from node.client.client import connect

    return connect(open_home(flag), lambda text: hint(text, False)).at(committee)


def show(document: Any, as_json: bool, lines: Callable[[], Iterable[str]]) -> None:
    """Print a command's result: `document` (a struct or plain data) as JSON, or else `lines`."""
    if as_json:
        import msgspec

        text = json.dumps(msgspec.to_builtins(document), indent=2, ensure_ascii=False)
        text = escape_json(text)
    else:
        text = "\n".join(make_printable(line) for line in lines())
    if text:
        typer.echo(text)


def show_bytes(document: dict[str, Any], data: bytes, output: Path | None, as_json: bool) -> None:
    """Print `data` unchanged, or write it to the file `output`.

    With --json and no file, `document` is printed with `data` added as base64.
    """
    import base64

    from node.text.outputs import write_output

    document = {**document, "bytes": len(data)}
    if output is not None:
        write_output(output, data)
        lines = [f"{len(data)} bytes in {output}"]
        show({**document, "file": str(output)}, as_json, lambda: lines)
    elif as_json:
        show({**document, "base64": base64.b64encode(data).decode()}, True, list)
    else:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()


def read_newest(
    newest: Callable[..., Any],
    by_id: Callable[..., Any],
    state: str | None,
    limit: int,
    cursor: str | None,
) -> Any:
    """Fetch a page of tasks or auctions with `newest`, which lists the newest first.

    The API also lists them by id, with cursors that have no dot. Such a cursor is passed to `by_id`
    instead.
    """
    if cursor is not None and "." not in cursor:
        return by_id(state, limit=limit, cursor=cursor)
    return newest(state, limit, cursor)


def hint_unlisted(page: Any, shown: int, state: str | None, as_json: bool) -> None:
    """After the last page, print a hint if older items exist that only the listing by id shows.

    Such items date from before the part of the log that this node holds.
    """
    counts = getattr(page, "counts", {})
    total = counts.get(state, 0) if state else sum(counts.values())
    if page.next is None and total > shown:
        hint(f"{total - shown} older ones are not shown; to list all by id: --cursor 00", as_json)


def hint_next(option: str, value: object, as_json: bool) -> None:
    """Print the command that shows the next page: the typed one, with `option` set to `value`."""
    if not as_json:
        typer.echo(f"more: {repeat_command(option, value)}", err=True)


def hint_check(verb: str, file: Path, home: Path | None, as_json: bool) -> None:
    """Print the command with which anybody can verify `file` against this network's genesis."""
    if not as_json:
        command = render_command(verb, file, "--genesis", open_home(home).genesis_path)
        typer.echo(f"check it anywhere: {command}", err=True)


def render_pairs(pairs: Sequence[tuple[str, Any]]) -> list[str]:
    """`name  value` lines, the names padded to one width."""
    width = max((len(name) for name, _ in pairs), default=0)
    return [
        f"{name:<{width}}  {_format_cell(name, value, describe_peers)}" for name, value in pairs
    ]


def render_table(
    head: Sequence[str], rows: Sequence[Sequence[Any]], optional: Sequence[str] = ()
) -> list[str]:
    """Format a table as `align_table` does, with accounts' names in place of their PeerIds.

    If the terminal is too narrow for whole PeerIds, it gets their short forms.
    """

    def name_all(name: Callable[[str], str]) -> list[list[Any]]:
        return [
            [_format_cell(title, cell, name) for title, cell in zip(head, row, strict=False)]
            for row in rows
        ]

    named = name_all(name_peers)
    if not is_on_screen() or TextTable(head, named).fits(get_columns()):
        return align_table(head, named, optional)
    short = name_all(name_peers_in)
    if TextTable(head, short).fits(get_columns()):
        return [*align_table(head, short), "(--json has the whole PeerIds)"]
    return align_table(head, short, optional)


def align_table(
    head: Sequence[str], rows: Sequence[Sequence[Any]], optional: Sequence[str] = ()
) -> list[str]:
    """Format a table in aligned columns.

    A narrow terminal first loses the `optional` columns, in their order. In a pipe, each row of a
    very wide table becomes a block of `name  value` lines instead.
    """
    table = TextTable(head, rows)
    if table.fits(get_columns()):
        return table.render()
    if is_on_screen():
        return table.render_within(get_columns(), optional)
    lines: list[str] = []
    for row in rows:
        cells = zip(head, row, strict=True)
        lines += [
            "",
            *render_pairs([(x, str(cell)) for x, cell in cells if cell not in (None, "")]),
        ]
    return lines[1:]


def _format_cell(title: str, cell: Any, name: Callable[[str], str]) -> Any:
    """Replace the PeerIds in a text cell by calling `name`. Cells titled "value" hold users' stored
    data, and are left unchanged.
    """
    return name(cell) if type(cell) is str and title != "value" else cell


def cut_text(text: str, chars_max: int) -> str:
    return text if len(text) <= chars_max else f"{text[: chars_max - 1]}…"


def shorten(text: str | None, count: int = 12) -> str:
    """Shorten an id to its first `count` characters for display.

    The `.NUMBER` of one input of a task is kept, and a PeerId is shown as by `name_end`.
    """
    if text and (named := name_peers(text, count)) != text:
        return named
    id_, dot, number = (text or "").partition(".")
    if len(id_) == 64:
        return id_[:count] + dot + number
    return (text or "")[:count]
