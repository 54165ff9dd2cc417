"""econode cell get, set, delete, list, watch, allow, deny: small named values replicated by a
committee."""

import os
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import render_duration
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.reading import read_cell_name, read_peer
from node.problem import not_found

if TYPE_CHECKING:
    from node.extras.cells.schemas import Cell

split_name = read_cell_name
REVISION_MAX = (1 << 63) - 1

app = make_app("""A replicated store of small named values.

Each value is called a cell. All nodes agree on its content, so cells suit shared settings and
locks.
""")

CellArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="The cell: NAME for this node's, or PEERID/NAME or @NICKNAME/NAME for another's.",
        parser=str,
    ),
]
ExpectOption = Annotated[
    int | None,
    typer.Option(
        min=0,
        max=REVISION_MAX,
        help="Only if the cell has this revision; 0 means that it must not exist yet.",
    ),
]
WriterArgument = Annotated[
    str, typer.Argument(metavar="PEERID", help="The writer's account.", parser=read_peer)
]


@app.command("set")
def set_cell(
    name: CellArgument,
    value: Annotated[
        str, typer.Argument(metavar="VALUE", help="Text, at most 4096 bytes.", parser=str)
    ],
    expect: ExpectOption = None,
    lasts: Annotated[
        str | None, typer.Option(metavar="TIME", help="Expire the value after this time. [never]")
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Write a cell, which is a small named value that the committee replicates.

    The value is replicated to every node of the committee. It locks a deposit of 256 credits plus
    one per byte, until it is overwritten, is deleted or expires. With --expect the write is a
    compare-and-set: it fails if somebody else wrote first.

    \b
    Example:
      econode cell set limits/speed 80
      econode cell set leader "$(hostname)" --expect 0 --lasts 30s
    """
    from node.extras.cells import routes

    owner, path = split_name(name)
    lasts_ms = parse_duration(lasts) if lasts else 0
    with open_client(home, committee) as client:
        done = client.call(
            routes.WRITE,
            os.fsencode(value),
            name=path,
            owner=owner,
            expected=expect,
            lasts_ms=lasts_ms,
        )
    pairs = [("written", done.name), ("revision", done.revision), ("log position", done.position)]
    show(done, json, lambda: render_pairs(pairs))


@app.command("get")
def get_cell(
    name: CellArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a cell, which is a small named value that the committee replicates.

    \b
    Example:
      econode cell get limits/speed
    """
    from node.extras.cells import routes

    owner, path = split_name(name)
    with open_client(home, committee) as client:
        found = client.call(routes.GET, name=path, owner=owner)
    if not found.revision:
        remedy = (
            "`econode cell list` shows this node's cells; for another account's, use PEERID/NAME"
        )
        raise not_found("cell", name, remedy)
    show(found, json, lambda: render_pairs(_describe(found)))


@app.command("delete")
def delete_cell(
    name: CellArgument,
    expect: ExpectOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Delete a cell (a small replicated value), and release the deposit for storing it.

    \b
    Example:
      econode cell delete limits/speed
    """
    from node.extras.cells import routes

    owner, path = split_name(name)
    with open_client(home, committee) as client:
        done = client.call(routes.DELETE, name=path, owner=owner, expected=expect)
    pairs = [("deleted", done.name), ("log position", done.position)]
    show(done, json, lambda: render_pairs(pairs))


@app.command("list")
def list_cells(
    owner: Annotated[
        str | None,
        typer.Option(
            metavar="PEERID",
            help="The account whose cells to list. [this node's]",
            parser=read_peer,
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List an account's cells (small replicated values), and who else may write them.

    \b
    Example:
      econode cell list
    """
    from node.extras.cells import routes

    with open_client(home, committee) as client:
        found = client.call_pages(routes.LIST, "cells", owner=owner)
    rows = [
        (cell.name, cell.revision, shorten(cell.holder, 16), _render_left(cell), _render(cell))
        for cell in found.cells
    ]
    head = ("name", "revision", "by", "lasts", "value")
    lines = render_table(head, rows) if rows else ["no cell"]
    lines += [f"{writer} may now write your cells" for writer in found.writers]
    show(found, json, lambda: lines)


@app.command("watch")
def watch_cell(
    name: CellArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a cell (a small replicated value) and every change to it, until Ctrl-C.

    \b
    Example:
      econode cell watch limits/speed
    """
    from node.extras.cells import routes

    owner, path = split_name(name)
    revision = None
    with open_client(home, committee) as client:
        while True:
            found = client.call(routes.GET, name=path, owner=owner, changed_from=revision)
            if found.revision != revision:
                revision = found.revision
                lines = [f"revision {revision}: {_render(found)}" if revision else "there is none"]
                show(found, json, partial(list, lines))


@app.command("allow")
def allow_writer(
    writer: WriterArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Let another account, such as your second machine's, write your cells (replicated values).

    \b
    Example:
      econode cell allow 12D3KooW…
    """
    _name_writer(writer, True, committee, home, json)
    hint(
        "the writer addresses your cells as PEERID/NAME, with this node's PeerId: econode id", json
    )


@app.command("deny")
def deny_writer(
    writer: WriterArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Revoke an account's write access to your cells (small replicated values).

    \b
    Example:
      econode cell deny 12D3KooW…
    """
    _name_writer(writer, False, committee, home, json)


def _name_writer(
    writer: str, may_write: bool, committee: str, home: Path | None, json: bool
) -> None:
    from node.extras.cells import routes
    from node.extras.cells.schemas import CellWriter

    with open_client(home, committee) as client:
        done = client.call(routes.NAME, CellWriter(writer=writer, may_write=may_write))
    pairs = [("writer", writer), ("may write", "yes" if may_write else "no")]
    show(done, json, lambda: render_pairs([*pairs, ("log position", done.position)]))


def _describe(cell: Cell) -> list[tuple[str, object]]:
    return [
        ("value", _render(cell)),
        ("revision", cell.revision),
        ("owner", cell.owner),
        ("written by", cell.holder),
        ("lasts", _render_left(cell)),
    ]


def _render(cell: Cell) -> str:
    return f"(base64) {cell.base64}" if cell.text is None else cell.text


def _render_left(cell: Cell) -> str:
    if cell.left_ms is None:
        return "until deleted"
    return render_duration(cell.left_ms)
