"""The options of `econode peers` that show usage, and that block accounts."""

from pathlib import Path

from econode.text.peer_names import format_peer_name
from econode.text.quantities import render_duration
from node.commands.common import open_client, open_home, render_table, show
from node.home.folder import Home
from node.problem import Problem

_ROLES = {"seller": "ran here", "buyer": "ran for you"}


def show_usage(home: Path | None, as_json: bool) -> None:
    from node.monitoring.partners import routes

    with open_client(home) as client:
        usage = client.call_pages(routes.USAGE, "uses")
    head = ("day", "peer", "work", "requests", "run time", "credits")
    rows = [
        (
            use.day,
            format_peer_name(use.peer_id, use.name),
            _ROLES[use.role],
            use.requests,
            _format_run_time(use.seconds),
            f"{use.credits:.2f}",
        )
        for use in usage.uses
    ]
    show(usage, as_json, lambda: render_table(head, rows) if rows else ["no work so far"])


def _format_run_time(seconds: float) -> str:
    if seconds >= 60:
        return render_duration(1_000 * round(seconds))
    return f"{seconds:.1f}s"


def check_other(peer: str, home: Home) -> None:
    """Raise Problem unless `peer` is the PeerId of another node."""
    from identity.errors import InvalidKey
    from identity.keys import parse_peer_id

    try:
        is_own = parse_peer_id(peer) == home.load_public_key()
    except InvalidKey:
        detail = f"expected a PeerId or a name that you have set, got {peer!r}"
        raise Problem("invalid-request", detail, remedy="see `econode name list`") from None
    if is_own:
        remedy = "name another; to sell nothing: econode share pause"
        raise Problem("invalid-request", "that is this node", remedy=remedy)


def store_sharing(home: Home, lists: dict[str, list[str]]) -> None:
    """Write lists of the section [sharing], and have a running node apply them."""
    from node.home.config_edits import set_keys

    set_keys(home.config_path, {("sharing", key): values for key, values in lists.items()})
    reload_sharing(home)


def reload_sharing(home: Home) -> None:
    """Have a running node apply config.toml's settings for sharing."""
    from node.commands.running import find_node
    from node.sharing import routes

    if (client := find_node(home)) is not None:  # a stopped node reads it at its start
        with client:
            client.call(routes.RELOAD)


def change_block(peer: str, key: str | None, home: Path | None, as_json: bool) -> None:
    """Block or unblock an account as a buyer, by editing the section [sharing] of config.toml.

    `key` names the list to put it in: "blocked" or "blocked_with_invited". None unblocks it.
    """
    from node.home.config_file import load_config

    node_home = open_home(home)
    node_home.check_initialised()
    config = load_config(node_home.config_path, environment={})
    lists = {name: getattr(config.sharing, name) for name in ("blocked", "blocked_with_invited")}
    check_other(peer, node_home)
    if key == "blocked_with_invited" and config.network.light:
        detail = "a light node cannot see whom an account has invited"
        raise Problem("invalid-request", detail, remedy="block each account by itself")
    if key is None and not any(peer in blocked for blocked in lists.values()):
        remedy = "if it is blocked with its inviter, unblock that account"
        raise Problem("not-found", f"{peer} is not on the list of blocked accounts", remedy=remedy)
    changed = {name: [other for other in lists[name] if other != peer] for name in lists}
    if key is not None:
        changed[key].append(peer)
    store_sharing(node_home, changed)
    invited = ", and those whom it has brought in," if key == "blocked_with_invited" else ""
    effect = "can buy nothing here" if key else "is unblocked"
    show(changed, as_json, lambda: [f"{peer}{invited} {effect}"])
