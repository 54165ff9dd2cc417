"""The commands `econode data set`, `get`, `list`, `watch` and `remove`, with which applications
publish key-value pairs to other nodes and read theirs.

Each peer keeps its values in its own log.
"""

import base64
import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.json_text import escape_json
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint_next,
    make_app,
    make_printable,
    open_client,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.reading import read_peer
from node.network.data.schemas import KEYS_PER_PAGE_MAX, DataChange, DataValue

if TYPE_CHECKING:
    from node.client.client import NodeClient

SHOWN_CHARS_MAX = 120
_SHOWN_BYTES_MAX = 4 * SHOWN_CHARS_MAX  # a character has up to 4 bytes in UTF-8
PEER_CHARS = 16

app = make_app("Publish and read public key-value data.")

NamespaceArgument = Annotated[
    str,
    typer.Argument(metavar="NAMESPACE", help="The application's namespace; 1 to 64 characters."),
]
KeyArgument = Annotated[str, typer.Argument(metavar="KEY", help="The key; 1 to 64 characters.")]
PeerOption = Annotated[
    str | None,
    typer.Option(
        "--peer", metavar="PEERID", help="Show only this peer's values.", parser=read_peer
    ),
]


@app.command("set")
def set_value(
    namespace: NamespaceArgument,
    key: KeyArgument,
    value: Annotated[
        str | None,
        typer.Argument(metavar="[VALUE]", help="Text.", show_default=False, parser=str),
    ] = None,
    file: Annotated[
        Path | None,
        typer.Option("--file", metavar="FILE", help="Take the value from this file instead."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Publish a key-value pair from this node, for all peers to read.

    Returns once the value is in this node's log; other peers receive it soon after. Each change
    adds an entry to that log, so do not use this for values that change every second.

    \b
    Example:
      econode data set chess opening e2e4
    """
    if (value is None) == (file is None):
        raise typer.BadParameter("give a VALUE or --file FILE as the data to publish")
    data = os.fsencode(value) if value is not None else _read(file or Path())
    with open_client(home) as client:
        written = client.set_data(_require_utf8(namespace), _require_utf8(key), data)
    pairs = [("set", f"{len(data)} bytes"), ("log position", written.position)]
    show(written, json, lambda: render_pairs(pairs))


@app.command("remove")
def remove(
    namespace: NamespaceArgument,
    key: KeyArgument,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Remove a value that this node published.

    Earlier values stay readable in the log until that part of the log is deleted.

    \b
    Example:
      econode data remove chess opening
    """
    with open_client(home) as client:
        written = client.set_data(_require_utf8(namespace), _require_utf8(key), None)
    show(
        written, json, lambda: render_pairs([("removed", key), ("log position", written.position)])
    )


@app.command("get")
def get(
    namespace: NamespaceArgument,
    key: KeyArgument,
    peer: PeerOption = None,
    out: Annotated[
        Path | None,
        typer.Option("--out", metavar="FILE", help="Write the value to this file; needs --peer."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the values that peers have published under a key, as known to this node.

    Binary data and control characters are escaped.

    \b
    Example:
      econode data get chess opening
      econode data get chess board --peer 12D3KooW… --out board.png
    """
    from node.problem import not_found

    if out is not None and peer is None:
        raise typer.BadParameter("--out needs --peer PEERID, to say whose value to save")
    with open_client(home) as client:
        values = _fetch_all_pages(client, _require_utf8(namespace), _require_utf8(key), peer)
    if peer is not None and not values:
        raise not_found("value", f"{namespace} {key}", "`econode data list` shows the keys")
    if out is not None:
        from node.text.outputs import write_output

        data = base64.b64decode(values[0].base64)
        write_output(out, data)
        document = {"file": str(out), "bytes": len(data), "position": values[0].position}
        show(document, json, lambda: [f"{len(data)} bytes in {out}"])
        return
    columns = ("peer", "position", "bytes", "value")
    rows = [
        (_shorten_peer(value.peer_id), value.position, value.size_bytes, _render_value(value))
        for value in values
    ]
    show({"values": values}, json, lambda: render_table(columns, rows) if rows else ["no value"])


@app.command("list")
def list_keys(
    namespace: NamespaceArgument,
    peer: PeerOption = None,
    limit: Annotated[
        int, typer.Option(min=1, max=KEYS_PER_PAGE_MAX, help="Maximum number of rows to show.")
    ] = 100,
    cursor: Annotated[
        str | None,
        typer.Option(metavar="CURSOR", help="Continue from the cursor of the previous page."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List the keys under which peers have published values in a namespace.

    \b
    Example:
      econode data list chess
    """
    with open_client(home) as client:
        page = client.list_data(_require_utf8(namespace), peer, cursor, limit)
    columns = ("peer", "key", "bytes", "position")
    rows = [
        (_shorten_peer(entry.peer_id), entry.key, entry.size_bytes, entry.position)
        for entry in page.keys
    ]
    show(page, json, lambda: render_table(columns, rows) if rows else ["no keys"])
    if page.next is not None:
        hint_next("--cursor", page.next, json)


@app.command("watch")
def watch(
    namespace: NamespaceArgument,
    key: KeyArgument,
    peer: PeerOption = None,
    count: Annotated[
        int | None, typer.Option(min=1, help="Exit after N lines.", show_default=False)
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
    wildcard: Annotated[
        bool, typer.Option("--wildcard", help="Let * in KEY stand for any text.")
    ] = False,
) -> None:
    """Show a key's values and every change to them, until Ctrl-C.

    With --json, prints one document per line; a removed value is null. If changes arrive faster
    than they are read, only the latest is shown.

    \b
    Example:
      econode data watch chess opening
    """
    printed_lines = 0
    with open_client(home) as client:
        for change in client.watch_data(
            _require_utf8(namespace), _require_utf8(key), peer, wildcard
        ):
            if not change.ready:
                _print_change(change, json)
                printed_lines += 1
            if printed_lines == count:
                return


def _print_change(change: DataChange, as_json: bool) -> None:
    """Print one change and flush, so that it appears at once in a pipe too."""
    if as_json:
        import msgspec

        typer.echo(escape_json(json.dumps(msgspec.to_builtins(change), ensure_ascii=False)))
    else:
        text = "removed" if change.value is None else _render_value(change.value)
        text = text if change.key is None else f"{change.key}  {text}"
        position = "" if change.value is None else change.value.position
        typer.echo(make_printable(f"{_shorten_peer(change.peer_id)}  {position}  {text}"))
    sys.stdout.flush()


def _fetch_all_pages(
    client: NodeClient, namespace: str, key: str, peer: str | None
) -> list[DataValue]:
    values: list[DataValue] = []
    cursor: str | None = None
    while True:
        page = client.get_data(namespace, key, peer, cursor)
        values += page.values
        cursor = page.next
        if cursor is None:
            return values


def _read(file: Path) -> bytes:
    from crdt.items import VALUE_BYTES_MAX
    from node.problem import Problem

    with open(file, "rb") as opened:
        data = opened.read(VALUE_BYTES_MAX + 1)
    if len(data) > VALUE_BYTES_MAX:
        raise Problem(
            "too-large",
            f"a value has at most {VALUE_BYTES_MAX} bytes",
            where=str(file),
            remedy="submit large data as a task's input, and store only its digest here",
            status=413,
        )
    return data


def _require_utf8(name: str) -> str:
    """Return `name`, or raise BadParameter if the argument is not valid UTF-8."""
    try:
        name.encode()
    except UnicodeEncodeError:
        raise typer.BadParameter("namespace and key must be UTF-8") from None
    return name


def _shorten_peer(peer: str | None) -> str:
    return shorten(peer, PEER_CHARS)


def _render_value(value: DataValue) -> str:
    """Render a value as text, cut to SHOWN_CHARS_MAX.

    Backslashes are doubled; control characters and bytes that are not UTF-8 are escaped.
    """

    from node.logger.lines import escape

    data: Any = base64.b64decode(value.base64)[:_SHOWN_BYTES_MAX]
    text = data.replace(b"\\", b"\\\\").decode("utf-8", "backslashreplace")
    escaped = escape(text)
    is_cut = len(escaped) > SHOWN_CHARS_MAX or value.size_bytes > _SHOWN_BYTES_MAX
    if is_cut:
        escaped = escaped[:SHOWN_CHARS_MAX] + "…"
    if value.frozen:
        return f"{escaped}  (its author forked its log)"
    return escaped


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="data")
