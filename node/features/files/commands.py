"""econode file: puts, gets and lists the files that tasks name."""

import re
from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import HomeOption, JsonOption, make_app, open_client, render_table, show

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
    with open_client(home) as client:
        file = client.put_file(path, sealed)
    name = f"{file.root.hex()}-{file.size}"
    show({"id": name, "root": file.root.hex(), "size_bytes": file.size}, json, lambda: [name])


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
    from econode.file_list import NamedFile
    from node.text.outputs import open_output

    if not (found := re.fullmatch(r"([0-9a-f]{64})-([0-9]{1,12})", name)):
        raise typer.BadParameter(f"expected ROOT-SIZE, as `file put` prints it, got {name!r}")
    with open_client(home) as client, open_output(path) as output:
        client.get_file(NamedFile(bytes.fromhex(found[1]), int(found[2]), ""), None, output.write)
    show({"id": name, "file": str(path)}, json, lambda: [f"saved: {path}"])


@app.command("list")
def _list(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the files on this node.

    \b
    Example:
      econode file list
    """
    from node.features.files import routes

    with open_client(home) as client:
        found = client.call_pages(routes.LIST, "files")
    rows = [(f"{each.root}-{each.size_bytes}", each.held_bytes) for each in found.files]
    total = f"{found.used_bytes} of {found.bytes_max} bytes are used"
    show(found, json, lambda: [*render_table(("file", "bytes here"), rows), total])


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="file")
