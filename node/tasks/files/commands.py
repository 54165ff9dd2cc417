"""econode file: puts, gets, lists and removes the files that tasks name."""

import re
from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_table,
    show,
)
from node.commands.progress import show_transfer
from node.machine.local_time import tell_day

app = make_app("Store and fetch files of tasks.")


@app.command("put")
def _put(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The file, of up to 64 GiB.")],
    sealed: Annotated[bool, typer.Option("--sealed", help="Encrypt it, for sealed tasks.")] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Copy a file to the node, and print its id.

    \b
    Example:
      econode file put README.md
    """
    with open_client(home) as client, show_transfer() as on_progress:
        file = client.put_file(path, sealed, on_progress)
    file_id = f"{file.root.hex()}-{file.size}"
    show({"id": file_id, "root": file.root.hex(), "size_bytes": file.size}, json, lambda: [file_id])


@app.command("get")
def _get(
    name: Annotated[str, typer.Argument(metavar="ID", help="The file's id, ROOT-SIZE.")],
    path: Annotated[Path, typer.Argument(metavar="FILE", help="Where to write it.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Fetch a file by its id, from this node or from the members.

    For the file that a task returned, use `econode task result`.

    \b
    Example:
      econode file get ID copy.bin
    """
    from econode.formats.file_list import NamedFile
    from node.text.outputs import open_output

    root, size = _parse_file_id(name)
    with open_client(home) as client, open_output(path) as output, show_transfer() as on_progress:
        client.get_file(NamedFile(bytes.fromhex(root), size, ""), None, output.write, on_progress)
    show({"id": name, "file": str(path)}, json, lambda: [f"saved: {path}"])


@app.command("list")
def _list(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the files on this node.

    \b
    Example:
      econode file list
    """
    from node.tasks.files import routes

    with open_client(home) as client:
        listing = client.call_pages(routes.LIST, "files")
    rows = [
        (
            f"{file.root}-{file.size_bytes}",
            file.held_bytes,
            tell_day(file.expires_ms) if file.expires_ms else "no date",
        )
        for file in listing.files
    ]
    total = f"{listing.used_bytes} of {listing.bytes_max} bytes are used"
    show(listing, json, lambda: [*render_table(("file", "bytes here", "kept until"), rows), total])


@app.command("remove")
def _remove(
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[ID]...", help="The files' ids, ROOT-SIZE.")
    ] = None,
    unused: Annotated[
        bool, typer.Option("--unused", help="All that no open task needs, also unfetched results.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Delete this node's copies of files.

    The files of open tasks stay, and so do the copies on other nodes.

    \b
    Example:
      econode file remove --unused
    """
    from node.problem import Problem
    from node.tasks.files import routes

    if bool(names) == unused:
        raise typer.BadParameter("give either ids from `econode file list`, or --unused")
    files = [_parse_file_id(name) for name in names or ()]
    removed = []
    freed = 0
    with open_client(home) as client:
        if unused:
            stored = client.call_pages(routes.LIST, "files").files
            files = [(file.root, file.size_bytes) for file in stored]
        for root, size in files:
            try:
                removal = client.call(routes.REMOVE, root=root, size_bytes=size)
            except Problem as problem:
                if unused and problem.type == "file-in-use":
                    continue
                raise
            freed += removal.freed_bytes
            if removal.removed:
                removed.append(f"{root}-{size}")
            else:
                hint(f"not on this node: {root}-{size}", json)
    line = f"removed {len(removed)} of {len(files)} files, and freed {freed} bytes"
    show({"removed": removed, "freed_bytes": freed}, json, lambda: [line])


def _parse_file_id(file_id: str) -> tuple[str, int]:
    if not (match := re.fullmatch(r"([0-9a-f]{64})-([0-9]{1,12})", file_id)):
        raise typer.BadParameter(f"expected ROOT-SIZE, as `file put` prints it, got {file_id!r}")
    return match[1], int(match[2])


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="file")
