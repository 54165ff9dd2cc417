"""The options of `econode peers` for who may read the owner's work, and at which prices."""

from pathlib import Path

from econode.schemas.peers import ReaderList, Reason
from node.commands.common import hint, open_client, render_table, show
from node.commands.naming import name_end
from node.problem import Problem
from node.sharing import routes

_REASONS: dict[Reason, str] = {
    "inviter": "it invited you",
    "invited": "you invited it",
    "founder": "your genesis file names it",
    "project": "it had a project of yours before there was this list",
    "agreed": "you agreed",
    "own": "it is a machine of yours",
    "trusted": "you trust it",
    "seller": "[calls] sellers in config.toml names it",
    "removed": "you took it off the list",
}


def render_readers(listing: ReaderList) -> list[str]:
    rows = [
        (x.peer_id, "no" if x.reason == "removed" else "yes", _REASONS[x.reason])
        for x in listing.accounts
    ]
    if listing.everybody:
        rows.append(("every other account", "yes", _REASONS["agreed"]))
    if not rows:
        return ["nobody may read your work yet: `econode invite` brings a partner"]
    return render_table(("peer", "may read your work", "since"), rows)


def show_readers(home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        listing = client.call(routes.TRUSTED).readers
    if listing is None:
        detail = "the running node has an older release, which keeps no list of readers"
        raise Problem("node-too-old", detail, remedy="restart it: econode down, then econode up")
    show(listing, as_json, lambda: render_readers(listing))


def change_readers(peer: str, is_allowed: bool, home: Path | None, as_json: bool) -> None:
    """`peer` is a PeerId, or * for all accounts."""
    with open_client(home) as client:
        client.call(routes.RELOAD, **{"allow" if is_allowed else "disallow": peer})
    show_readers(home, as_json)
    if not is_allowed:
        hint("work that it has already goes on: see `econode job list` and `job cancel`", as_json)
        hint("`econode exec --forget` has it delete its copy of a project", as_json)


def accept_price(peer: str, work: str | None, home: Path | None, as_json: bool) -> None:
    """Without `work`, only one of the seller's prices may be waiting."""
    name = name_end(peer)
    with open_client(home) as client:
        waiting = [x.work for x in client.call(routes.TRUSTED).refused_prices if x.peer_id == peer]
        if work is None and len(waiting) > 1:
            detail = f"expected one refused price of {name}, got {len(waiting)}"
            remedy = f"name one by --work: {', '.join(waiting)}"
            raise Problem("invalid-request", detail, remedy=remedy)
        kinds = [kind for kind in waiting if work in (None, kind)]
        for kind in kinds:
            client.call(routes.RELOAD, accept_price=peer, work=kind)
    lines = [f"you agree to the new price of {name} for {kind}" for kind in kinds]
    nothing = f"no such price of {name} waits for your yes"
    show({"accepted": kinds}, as_json, lambda: lines or [nothing])
