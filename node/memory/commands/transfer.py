"""econode memory import, export: convert notes from and to Markdown, an MCP memory server's file,
or a lossless archive."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import HomeOption, JsonOption, hint, open_home, show
from node.problem import Problem

if TYPE_CHECKING:
    from econode.node import BlockingMemory

_SKIPPED_SHOWN_MAX = 10
_Space = Annotated[str, typer.Option("--space", metavar="NAME", help="The space of the notes.")]


@contextmanager
def _open_space(home: Path | None, space: str) -> Iterator[tuple[BlockingMemory, str]]:
    """Yield a client for the space, and this node's PeerId."""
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
    """Import Markdown, an MCP memory file or an export.

    A second import writes only what has changed, and undoes no correction.

    \b
    Example:
      econode memory import handbook --space lab
    """
    from econode.memory.archive import import_archive, is_archive
    from econode.memory.files import import_notes, read_source
    from node.machine.clock import read_clock_ms

    with _open_space(home, space) as (memory, own_peer_id):
        if not is_archive(path):
            source = read_source(path, name)
            counts = import_notes(memory, source, own_peer_id, prune, is_named=name is not None)
            if source.skipped:
                more = len(source.skipped) - _SKIPPED_SHOWN_MAX
                skipped_names = ", ".join(source.skipped[:_SKIPPED_SHOWN_MAX])
                if more > 0:
                    skipped_names += f" and {more} more"
                hint(f"skipped as hidden, backups or trash: {skipped_names}", as_json)
        elif prune or name is not None:
            raise typer.BadParameter("--prune and --as do not apply to an export with --lossless")
        else:
            counts = import_archive(
                memory, path, read_clock_ms(), lambda text: hint(text, as_json=False)
            )
    summary = (
        f"notes: {counts.written} written, {counts.unchanged} unchanged,"
        f" {counts.forgotten} forgotten"
    )
    show(counts, as_json, lambda: [summary])


def _export(
    path: Annotated[
        Path, typer.Argument(help="A new folder for Markdown, or a file that ends in .jsonl.")
    ],
    space: _Space = "private",
    home: HomeOption = None,
    as_json: JsonOption = False,
    lossless: Annotated[
        bool, typer.Option("--lossless", help="Write one file with all fields and versions.")
    ] = False,
) -> None:
    """Export Markdown, an MCP memory file, or whole notes.

    \b
    Example:
      econode memory export notes --space lab
    """
    from econode.memory.archive import render_archive
    from econode.memory.exports import render_graph, render_markdown
    from node.text.outputs import write_output

    if lossless:
        with _open_space(home, space) as (memory, _):
            text, count = render_archive(memory)
        write_output(path, text.encode())
        show({"notes": count}, as_json, lambda: [f"notes in the file {path}: {count}"])
        return
    is_graph = path.suffix.lower() in (".jsonl", ".json")
    if not is_graph and path.exists() and (not path.is_dir() or any(path.iterdir())):
        detail = "expected a new or empty folder, got a path that holds data"
        raise Problem("exists", detail, where=str(path), remedy="choose another name")
    with _open_space(home, space) as (memory, own_peer_id):
        notes = list(memory.notes())
    if is_graph:
        write_output(path, render_graph(notes).encode())
    else:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, text in render_markdown(notes, own_peer_id).items():
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            write_output(path / name, text.encode())
    where = f"the {'file' if is_graph else 'folder'} {path}"
    show({"notes": len(notes)}, as_json, lambda: [f"notes in {where}: {len(notes)}"])


def add_to(app: typer.Typer) -> None:
    app.command("import")(_import)
    app.command("export")(_export)
