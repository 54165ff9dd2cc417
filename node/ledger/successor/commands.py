"""The commands `econode successor found` and `follow`, for a network that has lost its quorum."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import YesOption, confirm
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_home,
    render_pairs,
    show,
)
from node.machine.local_time import tell_day
from node.membership.commands.genesis import AddressOption, find_own_identity
from node.problem import Problem

if TYPE_CHECKING:
    from node.home.folder import Home
    from node.ledger.successor.offers import CheckedSuccessor

_CHANGES_SHOWN = 20
_OBJECTIONS = {
    "outdated": "the successor lacks later changes of credits, cells or rules in this ledger",
    "conflicts": "the successor builds on another history than this node's ledger",
}

app = make_app("""Go on after a quorum is lost for good.

A successor is a new network with the credits, names and notes of the former one. One owner founds
it, and each other owner decides whether to follow.
""")


@app.command("found")
def _found(
    address: AddressOption = None,
    yes: YesOption = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Found a successor from this node's last certified state.

    The node must be stopped. It becomes the only member, and writes a file for the other owners.
    The former ledger stays in the home. If interrupted, the command can be run again.

    \b
    Example:
      econode successor found
    """
    from node.ledger.successor import offers, switch

    node_home = open_home(home)
    node_home.check_initialised()
    with node_home.lock():
        if node_home.switch_path.exists():
            switch.finish(node_home)
        elif not _has_founded(node_home):
            _, address = find_own_identity(node_home, address)
            _confirm_and_switch(node_home, offers.make_offer(node_home, address), yes)
    _show_successor(node_home, json)
    hint("send the file to the other owners, who run: econode successor follow FILE", json)


@app.command("follow")
def _follow(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The file that the founder sent.")],
    accept_differences: Annotated[
        bool,
        typer.Option(
            "--accept-differences", help="Follow even if your ledger is newer, or contradicts it."
        ),
    ] = False,
    yes: YesOption = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Check another owner's successor, and move this node to it.

    The node must be stopped. The file is refused unless all its balances follow from a state that
    the former members signed. If interrupted, the command can be run again.

    \b
    Example:
      econode successor follow successor.cbor
    """
    from node.ledger.successor import offers, switch

    node_home = open_home(home)
    node_home.check_initialised()
    with node_home.lock():
        if node_home.switch_path.exists():
            switch.finish(node_home)
        if (offer := offers.read_offer(node_home, file)) is not None:
            _review_offer(node_home, offer, accept_differences)
            _confirm_and_switch(node_home, offer, yes)
    _show_successor(node_home, json)


def _has_founded(home: Home) -> bool:
    """Whether the home has founded a successor that has not run yet."""
    genesis = home.load_genesis()
    is_founder = genesis.get_member_keys() == (home.load_public_key(),)
    return is_founder and genesis.get_predecessor() is not None and not home.has_history()


def _review_offer(home: Home, offer: CheckedSuccessor, accepts_differences: bool) -> None:
    """Print how the offer differs from this node's ledger. Raises Problem if it is refused."""
    from identity.keys import compute_peer_id

    if offer.genesis.get_member_keys() == (home.load_public_key(),):
        detail = "this key has founded that successor, and would sign a second history of it"
        remedy = "restore it: econode ledger restore --key node.key --from HOST:PORT"
        raise Problem("own-successor", detail, remedy=remedy, status=409)
    if offer.standing is None:
        hint("the former members' signatures are valid; this node has no log to compare", False)
    changes = sorted(offer.changes.items(), key=lambda pair: -abs(pair[1]))
    for account, change in changes[:_CHANGES_SHOWN]:
        hint(f"{compute_peer_id(account)}: {change:+} credits against this node's ledger", False)
    if len(changes) > _CHANGES_SHOWN:
        hint(f"and {len(changes) - _CHANGES_SHOWN} smaller differences", False)
    if offer.standing in _OBJECTIONS and not accepts_differences:
        remedy = "nothing was changed; to follow all the same, add --accept-differences"
        raise Problem("successor-differs", _OBJECTIONS[offer.standing], remedy=remedy, status=409)


def _confirm_and_switch(home: Home, offer: CheckedSuccessor, is_confirmed: bool) -> None:
    from identity.keys import compute_peer_id
    from node.ledger.successor import switch
    from protocols.ledger.successor.founding import count_holdings, list_banned

    key = home.load_key()
    books = offer.books
    risk = (
        f"the successor {offer.genesis.compute_network_id().hex()[:16]} goes on from position"
        f" {books.position}, of {tell_day(books.time_ms)}, where you have"
        f" {count_holdings(books)[key.public]} credits. It is dated"
        f" {tell_day(offer.genesis.created_ms)}, and its only member is"
        f" {offer.genesis.members[0].peer}. Open tasks end and are refunded. This node leaves the"
        " former network, even if its members return."
    )
    if elsewhere := books.stake.get_total("transit"):
        risk += f" {elsewhere} credits in its other committees stay behind."
    for peer in map(compute_peer_id, list_banned(books)):
        hint(
            f"a ban ends in the successor; to refuse that buyer: econode peers --block {peer}",
            False,
        )
    confirm(risk, "Move to the successor?", is_confirmed=is_confirmed)
    switch.begin(home, offer, key)
    switch.finish(home)


def _show_successor(home: Home, as_json: bool) -> None:
    from node.ledger.successor.switch import OFFER_FILE, find_archive

    genesis = home.load_genesis()
    archive = find_archive(home, genesis)
    document = {
        "network": genesis.name,
        "network_id": genesis.compute_network_id().hex(),
        "founder": genesis.members[0].peer,
        "file": str(archive / OFFER_FILE),
        "former_data": str(archive),
    }
    show(document, as_json, lambda: render_pairs(list(document.items())))
    hint("next: econode up", as_json)


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="successor")
