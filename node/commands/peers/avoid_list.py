"""The options of `econode peers` that keep the owner's work from a seller, and take that back."""

from pathlib import Path

from node.commands.common import hint, open_home, show
from node.commands.naming import name_end
from node.commands.peers.partners import check_other, store_sharing
from node.home.config_file import load_config
from node.home.config_sharing import LIST_ENTRIES_MAX
from node.problem import Problem


def avoid_seller(peer: str, home: Path | None, as_json: bool) -> None:
    avoided = [*_list_others(peer, home), peer]
    if len(avoided) > LIST_ENTRIES_MAX:
        detail = f"expected at most {LIST_ENTRIES_MAX} avoided sellers, got {len(avoided)}"
        raise Problem("invalid-request", detail, remedy="take one back by --unavoid")
    store_sharing(open_home(home), {"avoided": avoided})
    show({"avoided": avoided}, as_json, lambda: [f"{name_end(peer)} gets no more of your work"])
    hint("work that it has already goes on: see `econode job list` and `job cancel`", as_json)
    hint(f"to take that back: econode peers --unavoid {peer}", as_json)


def unavoid_seller(peer: str, home: Path | None, as_json: bool) -> None:
    avoided = _list_others(peer, home)
    node_home = open_home(home)
    config = load_config(node_home.config_path, environment={})
    if peer not in config.sharing.avoided:
        remedy = "`econode peers --rights` lists them; --forgive ends the week after a lost check"
        if peer in config.calls.avoid:
            remedy = "remove it from [calls] avoid in config.toml, and restart the node"
        raise Problem("not-found", f"{peer} is not on the list of avoided sellers", remedy=remedy)
    store_sharing(node_home, {"avoided": avoided})
    show({"avoided": avoided}, as_json, lambda: [f"{name_end(peer)} is no longer avoided"])


def _list_others(peer: str, home: Path | None) -> list[str]:
    """The avoided sellers without `peer`. Raises Problem if `peer` is not another account."""
    node_home = open_home(home)
    node_home.check_initialised()
    check_other(peer, node_home)
    avoided = load_config(node_home.config_path, environment={}).sharing.avoided
    return [other for other in avoided if other != peer]
