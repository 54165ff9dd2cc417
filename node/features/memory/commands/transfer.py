"""econode memory import, export: notes from and to Markdown, or an MCP memory server's file."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import HomeOption, JsonOption, open_home, show
from node.problem import Problem

if TYPE_CHECKING:
    from econode.node import BlockingMemory

_Space = Annotated[str, typer.Option("--space", metavar="NAME", help="The space of the notes.")]


@contextmanager
def _open(home: Path | None, space: str) -> Iterator[tuple["BlockingMemory", str]]:
    """The space's client, and this node's PeerId."""
    import econode

    try:
        with econode.connect(open_home(home).path) as node:
            yield node.memory(space), node.ask("GET", "/v1/status")["peer_id"]
    except econode.Error as error:
        raise Problem(error.type, error.detail, where=error.where, remedy=error.remedy) from None


def _import(
    path: Annotated[
        Path, typer.Argument(help="A folder of Markdown, a .md file, or a memory server's file.")
    ],
    space: _Space = "private",
    prune: Annotated[
        bool, typer.Option("--prune", help="Forget the notes of files or entities that are gone.")
    ] = False,
    name: Annotated[
        str | None,
        typer.Option("--as", metavar="NAME", help="The beginning of the keys. [the folder's name]"),
    ] = None,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Import Markdown or an MCP memory file.

    A second import writes only what has changed.

    \b
    Example:
      econode memory import handbook --space lab
    """
    from econode.client.memory_files import import_notes, read_source

    with _open(home, space) as (memory, own):
        done = import_notes(memory, read_source(path, name), own, prune, is_named=name is not None)
    told = f"notes: {done.written} written, {done.unchanged} unchanged, {done.forgotten} forgotten"
    show(done, as_json, lambda: [told])


def _export(
    path: Annotated[
        Path, typer.Argument(help="A new folder for Markdown, or a file that ends in .jsonl.")
    ],
    space: _Space = "private",
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Export Markdown or an MCP memory file.

    \b
    Example:
      econode memory export notes --space lab
    """
    from econode.client.memory_files import render_graph, render_markdown
    from node.text.outputs import write_output

    is_graph = path.suffix.lower() in (".jsonl", ".json")
    if not is_graph and path.exists() and (not path.is_dir() or any(path.iterdir())):
        detail = "expected a new or empty folder, got a path that holds data"
        raise Problem("exists", detail, where=str(path), remedy="choose another name")
    with _open(home, space) as (memory, own):
        notes = list(memory.notes())
    if is_graph:
        write_output(path, render_graph(notes).encode())
    else:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, text in render_markdown(notes, own).items():
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            write_output(path / name, text.encode())
    where = f"the {'file' if is_graph else 'folder'} {path}"
    show({"notes": len(notes)}, as_json, lambda: [f"notes in {where}: {len(notes)}"])


def add_to(app: typer.Typer) -> None:
    app.command("import")(_import)
    app.command("export")(_export)
