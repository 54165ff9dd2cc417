"""The commands `econode name set`, `remove` and `list`. They need no running node."""

from typing import Annotated

import typer

from node.commands import common
from node.commands.common import HomeOption, JsonOption, open_home, show
from node.commands.reading import read_peer

app = common.make_app("""Name this node and its peers.

Every command takes a name that you have set in the place of a PeerId. What a peer calls itself
works, too, but you must confirm it on a terminal before you pay or trust that peer.
""")


@app.command("set")
def _set(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Up to 32 letters and digits.")],
    peer: Annotated[
        str | None,
        typer.Argument(metavar="[PEERID]", help="The account. [this node]", parser=read_peer),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Name this node, or give a peer a nickname.

    All peers see this node's name. Only you see nicknames.

    \b
    Example:
      econode name set lab-server
      econode name set ann PEERID
    """
    from node.home.names import set_name

    node_home = open_home(home)
    node_home.check_initialised()
    peer = node_home.load_peer_id() if peer is None else peer
    set_name(node_home.path, peer, name)
    show({"peer_id": peer, "name": name}, json, lambda: [f"{name} is {peer}"])


@app.command("remove")
def _remove(
    name: Annotated[str, typer.Argument(metavar="NAME", help="A name that you have set or used.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Remove a nickname, or forget whom a name meant at its first use.

    \b
    Example:
      econode name remove ann
    """
    from node.home import known_names
    from node.home.names import find_peer_by_name, read_names, set_name
    from node.problem import not_found

    path = open_home(home).path
    nicknamed = find_peer_by_name(read_names(path), name)
    peer = nicknamed or known_names.find_known(path, name)
    if peer is None:
        raise not_found("name", name, "`econode name list` shows your names")
    known_names.forget(path, name)
    if nicknamed:
        set_name(path, peer, None)
    effect = f"{peer} has no name now" if nicknamed else f"{name} is no longer bound to {peer}"
    show({"peer_id": peer, "name": None}, json, lambda: [effect])


@app.command("list")
def _list(home: HomeOption = None, json: JsonOption = False) -> None:
    """List your names, and what peers call themselves.

    \b
    Example:
      econode name list
    """
    from node.home.names import CLAIMED_NAMES_FILE, read_names

    node_home = open_home(home)
    node_home.check_initialised()
    nicknames = read_names(node_home.path)
    claims = read_names(node_home.path, CLAIMED_NAMES_FILE)
    labels = {node_home.load_peer_id(): "(this node)", **claims}
    rows = [(nicknames.get(peer), labels.get(peer), peer) for peer in {**labels, **nicknames}]
    head = ("your name", "calls itself", "peer")
    show({"chosen": nicknames, "heard": claims}, json, lambda: common.align_table(head, rows))


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="name")
