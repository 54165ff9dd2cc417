"""econode doc: shows and edits shared documents, which hold counters, sets, maps and texts.

A document belongs to a space: a shared memory that each of its members holds whole.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import HomeOption, JsonOption, make_app, open_client, show

if TYPE_CHECKING:
    from node.extras.documents.schemas import DocumentShown, Edit

app = make_app("""Change shared documents, even offline.

A document belongs to a space of `econode space`. It holds counters, sets, maps and texts, whose
concurrent changes merge.
""")

_Name = Annotated[str, typer.Argument(metavar="DOCUMENT", help="The document's name.", parser=str)]
_Field = Annotated[str, typer.Argument(metavar="FIELD", help="The field's name.", parser=str)]
_Key = Annotated[str, typer.Argument(metavar="KEY", help="The key in the map.", parser=str)]
_Value = Annotated[
    str, typer.Argument(metavar="VALUE", help="JSON, or else taken as text.", parser=str)
]
_Space = Annotated[str, typer.Option("--space", metavar="NAME", help="The document's space.")]
_Copies = Annotated[
    int, typer.Option(min=0, max=255, help="Wait until so many other members hold the change.")
]


def _read_value(text: str) -> Any:
    import msgspec

    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError, RecursionError, UnicodeError:
        return text


def _edit(name: str, edit: Edit, space: str, copies: int, home: Path | None, as_json: bool) -> None:
    from node.extras.documents import routes, schemas
    from node.memory.commands.notes import check_copies

    with open_client(home) as client:
        body = schemas.DocumentEdit(edit, copies=copies)
        done = client.call(routes.EDIT, body, space=space, name=name)
    show(done, as_json, lambda: done.ids)
    check_copies(done, copies)


def _render(shown: DocumentShown) -> Iterator[str]:
    def write(value: Any) -> str:
        return json.dumps(value, ensure_ascii=False)

    for field, count in shown.counters.items():
        yield f"counter {field}: {count}"
    for field, members in shown.sets.items():
        yield f"set {field}: {write(members)}"
    for field, values in shown.maps.items():
        yield f"map {field}: {write(values)}"
        for key, several in shown.conflicts.get(field, {}).items():
            yield f"  conflict at {write(key)}: {write(several)}"
    for field, text in shown.texts.items():
        yield f"text {field}:"
        yield from (f"  | {line}" for line in text.splitlines())


@app.command("show")
def _show(
    name: _Name,
    space: _Space = "private",
    after: Annotated[
        str | None, typer.Option(metavar="ID", help="First wait until this change has arrived.")
    ] = None,
    yjs: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Also save it as a Yjs update.")
    ] = None,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show a document.

    \b
    Example:
      econode doc show plan --space lab
    """
    from node.extras.documents import routes
    from node.text.outputs import write_output

    with open_client(home) as client:
        shown = client.call(routes.SHOW, space=space, name=name, after=after)
        if yjs is not None:
            write_output(yjs, client.call(routes.YJS, space=space, name=name))
    show(shown, as_json, lambda: list(_render(shown)) or ["empty"])


@app.command("list")
def _list(space: _Space = "private", home: HomeOption = None, as_json: JsonOption = False) -> None:
    """List the documents of a space.

    \b
    Example:
      econode doc list --space lab
    """
    from node.extras.documents import routes

    with open_client(home) as client:
        page = client.call(routes.LIST, space=space)
        names = list(page.documents)
        while page.next is not None:
            page = client.call(routes.LIST, space=space, cursor=page.next)
            names += page.documents
    show({"documents": names}, as_json, lambda: names or ["none"])


@app.command("count")
def _count(
    name: _Name,
    field: _Field,
    by: Annotated[int, typer.Option(help="The amount to add; it may be negative.")] = 1,
    space: _Space = "private",
    copies: _Copies = 0,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Add to a counter.

    \b
    Example:
      econode doc count plan runs --by 3
    """
    from node.extras.documents.schemas import CounterEdit

    _edit(name, CounterEdit(field, by), space, copies, home, as_json)


def _add_set_command(verb: str, summary: str) -> None:
    """Add the command `verb`, which changes a set; `verb` also names the field of `SetEdit`."""

    @app.command(verb, help=f"{summary}\n\n\b\nExample:\n  econode doc {verb} plan halls north")
    def change(
        name: _Name,
        field: _Field,
        value: _Value,
        space: _Space = "private",
        copies: _Copies = 0,
        home: HomeOption = None,
        as_json: JsonOption = False,
    ) -> None:
        from node.extras.documents.schemas import SetEdit

        _edit(name, SetEdit(field, **{verb: (_read_value(value),)}), space, copies, home, as_json)


_add_set_command("add", "Add a member to a set.")
_add_set_command("discard", "Take a member out of a set.")


@app.command("put")
def _put(
    name: _Name,
    field: _Field,
    key: _Key,
    value: _Value,
    space: _Space = "private",
    copies: _Copies = 0,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Give a key of a map a value.

    \b
    Example:
      econode doc put plan limits heat 40
    """
    from node.extras.documents.schemas import MapEdit

    _edit(name, MapEdit(field, put={key: _read_value(value)}), space, copies, home, as_json)


@app.command("delete")
def _delete(
    name: _Name,
    field: _Field,
    key: _Key,
    space: _Space = "private",
    copies: _Copies = 0,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Delete a key of a map.

    \b
    Example:
      econode doc delete plan limits heat
    """
    from node.extras.documents.schemas import MapEdit

    _edit(name, MapEdit(field, delete=(key,)), space, copies, home, as_json)


@app.command("write")
def _write(
    name: _Name,
    field: _Field,
    text: Annotated[str, typer.Argument(metavar="TEXT", help="The text to insert.", parser=str)],
    at: Annotated[int | None, typer.Option(min=0, help="The position, from 0. [the end]")] = None,
    delete: Annotated[int, typer.Option(min=0, help="Characters to delete there.")] = 0,
    space: _Space = "private",
    copies: _Copies = 0,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Insert into a text, or delete from it.

    \b
    Example:
      econode doc write plan log "Pump checked."
    """
    from node.extras.documents.schemas import TextEdit

    _edit(name, TextEdit(field, text, at, delete), space, copies, home, as_json)


@app.command("forget")
def _forget(
    name: _Name, space: _Space = "private", home: HomeOption = None, as_json: JsonOption = False
) -> None:
    """Have every member erase a document.

    Only an editor or the document's only author may ask.

    \b
    Example:
      econode doc forget plan --space lab
    """
    from node.extras.documents import routes

    with open_client(home) as client:
        done = client.call(routes.FORGET, space=space, name=name)
    show(done, as_json, lambda: [f"forgot {len(done.ids)} changes"])


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="doc")
