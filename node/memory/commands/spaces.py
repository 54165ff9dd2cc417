"""econode space: creates and joins spaces (shared sets of notes), and changes their rosters (the
lists of members and their roles)."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.commands.copying import complete_commands
from node.commands.reading import read_owned, read_peer

if TYPE_CHECKING:
    from node.memory.schemas import Space

app = make_app("""Share notes with other owners.

Each member of a space holds all of its notes. The keeper decides who reads and writes.
""")
_Name = Annotated[str, typer.Argument(metavar="NAME", help="The space's name.")]
_Account = Annotated[str, typer.Argument(metavar="PEERID", help="The account.", parser=read_peer)]
_Undo = Annotated[bool, typer.Option("--undo", help="Treat the author like any other again.")]
_Public = Annotated[
    bool | None, typer.Option("--public/--group", help="Whether any account may read it.")
]
_Keep = Annotated[
    str | None,
    typer.Option(metavar="TIME", help="Erase notes not marked useful after 30d, or `forever`."),
]
_Notes = Annotated[int | None, typer.Option(min=1, help="Notes that each account may keep.")]
_Size = Annotated[int | None, typer.Option(min=1, help="MiB that each account may keep.")]
_LIFETIME_MS_MAX = 100 * 366 * 86_400_000


@app.command("new")
def _new(
    name: _Name,
    public: _Public = None,
    keep: _Keep = None,
    notes: _Notes = None,
    mib: _Size = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Create a space that this node keeps. That locks 288 credits.

    \b
    Example:
      econode space new lab
    """
    space = _call_and_show("CREATE", home, json, _make_settings(name, public, keep, notes, mib))
    hint(f"add members: econode space allow {name} PEERID", json)
    hint(f"they then run: econode space join {space.address}", json)


@app.command("set")
def _set(
    name: _Name,
    public: _Public = None,
    keep: _Keep = None,
    notes: _Notes = None,
    mib: _Size = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Change a space's quotas, its default expiry, or who may read it.

    \b
    Example:
      econode space set lab --keep 90d
    """
    _call_and_show("CHANGE", home, json, _make_settings(name, public, keep, notes, mib))


@app.command("join")
def _join(
    address: Annotated[
        str, typer.Argument(metavar="KEEPER/NAME", help="The space's address.", parser=read_owned)
    ],
    name: Annotated[
        str | None, typer.Option("--as", metavar="NAME", help="Its name on this node.")
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Hold a copy of a space from now on.

    \b
    Example:
      econode space join PEERID/lab
    """
    if not _call_and_show("JOIN", home, json, {"address": address, "name": name}).current:
        hint("no roster yet: the keeper has not allowed this account, or no member is online", json)


@app.command("leave")
def _leave(name: _Name, home: HomeOption = None, json: JsonOption = False) -> None:
    """Erase this node's copy of a space. The other members keep theirs.

    Unless they confirm that they have all of its notes, it stays here as NAME-left. Leave that one
    to erase it.

    \b
    Example:
      econode space leave lab
    """
    from node.memory import routes

    with open_client(home) as client:
        left = client.call(routes.LEAVE, space=name)
    lines = [f"erased {left.name}" if left.left or not left.address else f"left {left.address}"]
    if left.kept_as:
        lines.append(f"some notes may exist nowhere else, so they stay here as {left.kept_as}")
        lines.append(complete_commands(f"to erase them: econode space leave {left.kept_as}"))
    show(left, json, lambda: lines)


@app.command("list")
def _list(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the spaces on this node.

    \b
    Example:
      econode space list
    """
    from node.memory import routes

    with open_client(home) as client:
        listing = client.call_pages(routes.SPACES, "spaces")
    columns = ("name", "kind", "role", "notes", "conflicts", "address")
    rows = [
        (
            space.name,
            "left" if space.left else space.kind,
            space.role,
            space.notes,
            space.conflicts,
            space.address,
        )
        for space in listing.spaces
    ]
    show(listing, json, lambda: render_table(columns, rows))


@app.command("show")
def _show(name: _Name, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show a space's address, roster and quotas.

    \b
    Example:
      econode space show lab
    """
    _call_and_show("SPACE", home, json, space=name)


@app.command("allow")
def _allow(
    name: _Name,
    account: _Account,
    role: Annotated[
        Literal["reader", "writer", "editor"] | None,
        typer.Option(
            "--as", help="Editors may replace and forget anybody's notes. [its role, or writer]"
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Put an account on the roster, or change its role.

    \b
    Example:
      econode space allow lab PEERID --as editor
    """
    body = {"account": account, "role": role or _find_role(home, name, account)}
    _call_and_show("SET_ROLE", home, json, body, space=name)
    if _has_no_credits(home, account):
        hint(
            f"warning: account {account} has no credits in this network. If the id is mistyped,"
            f" run `econode space remove {name} {account}`; `econode peers` shows your partners",
            json,
        )


def _has_no_credits(home: Path | None, account: str) -> bool:
    """Whether the account is empty, as that of a mistyped PeerId is. False if the node cannot tell,
    like a light node that reaches no member."""
    from node.problem import Problem

    try:
        with open_client(home) as client:
            stakes = client.stake(account).accounts
    except Problem:
        return False
    return not any(stake.free or stake.bonded or stake.locked or stake.escrow for stake in stakes)


def _find_role(home: Path | None, name: str, account: str) -> str:
    """The account's current role, or "writer" if it is not an active member."""
    from node.memory import routes

    with open_client(home) as client:
        members = client.call(routes.SPACE, space=name).members
    roles = (member.role for member in members if member.account == account)
    return next((role for role in roles if role not in ("removed", "closed")), "writer")


def _make_help(verb: str, summary: str) -> str:
    return f"{summary}\n\n\b\nExample:\n  econode space {verb} lab PEERID"


def _add_removal_command(verb: str, role: str, effect: str) -> None:
    @app.command(verb, help=_make_help(verb, f"Take an account off the roster, and {effect}."))
    def remove(
        name: _Name, account: _Account, home: HomeOption = None, json: JsonOption = False
    ) -> None:
        _call_and_show("SET_ROLE", home, json, {"account": account, "role": role}, space=name)


def _add_regard_command(verb: str, regard: str, summary: str) -> None:
    """Add a command that sets how this node treats an author: muted, trusted or distrusted."""

    @app.command(verb, help=_make_help(verb, summary))
    def set_regard(
        name: _Name,
        account: _Account,
        undo: _Undo = False,
        home: HomeOption = None,
        json: JsonOption = False,
    ) -> None:
        body = {"account": account, "regard": "neutral" if undo else regard}
        _call_and_show("SET_REGARD", home, json, body, space=name)


_add_removal_command("remove", "removed", "keep what it wrote so far")
_add_removal_command("close", "closed", "withdraw all that it wrote or replaced")
_add_regard_command("mute", "muted", "Hide an author's notes on this node.")
_add_regard_command(
    "trust", "trusted", "Mark an author as trusted, and rank its notes with your own."
)
_add_regard_command("distrust", "distrusted", "Cap an author's share of the results on this node.")


def _make_settings(
    name: str, public: bool | None, keep: str | None, notes: int | None, mib: int | None
) -> dict[str, Any]:
    bytes_max = None if mib is None else mib << 20
    settings = {"name": name, "public": public, "notes_max": notes, "bytes_max": bytes_max}
    if keep is not None:
        settings["keep_ms"] = (
            0 if keep == "forever" else parse_duration(keep, most_ms=_LIFETIME_MS_MAX)
        )
    return settings


def _call_and_show(
    route: str, home: Path | None, as_json: bool, body: Any = None, **query: str
) -> Space:
    """Call the API route with the name `route`, then print and return the space in its response."""
    from node.memory import routes

    with open_client(home) as client:
        space: Space = client.call(getattr(routes, route), body, **query)
    show(space, as_json, lambda: _render(space))
    return space


def _render(space: Space) -> list[str]:
    pairs = [("name", space.name), ("address", space.address or "none"), ("kind", space.kind)]
    pairs += [
        ("notes", f"{space.notes} live, {space.conflicts} in conflict, {space.missing} to come")
    ]
    if space.address is None:
        return render_pairs(pairs)
    pairs += [("roster", "current" if space.current else "not here yet: nothing is exchanged")]
    if not space.members:
        return render_pairs(pairs)
    pairs += [("quota", f"{space.notes_max} notes and {space.bytes_max} bytes for each account")]
    if space.keep_ms:
        pairs.append(("kept for", f"{space.keep_ms // 1000} s"))
    pairs += [
        ("left out", f"the newest notes of {member.account}, which is beyond the quota")
        for member in space.members
        if member.role != "closed"
        and (member.notes > space.notes_max or member.used_bytes > space.bytes_max)
    ]
    columns = ("account", "role", "notes", "bytes", "regard", "connected")
    rows = [
        (
            member.account,
            member.role,
            member.notes,
            member.used_bytes,
            member.regard,
            "yes" if member.connected else "no",
        )
        for member in space.members
    ]
    return [*render_pairs(pairs), "", *render_table(columns, rows)]
