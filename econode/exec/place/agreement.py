"""Keeps a command from the sellers, and the prices, that the user has not agreed to.

This precedes the probes, which name the project's path and packages.
"""

from collections.abc import Collection

from msgspec.structs import replace

from econode.exec import routes
from econode.exec.describe.options import Options
from econode.exec.display import YES
from econode.exec.link import NodeLink
from econode.schemas.commands import CommandBid
from econode.schemas.peers import UNLISTED
from econode.text.peer_names import format_peer_name


def withhold_unagreed(bid: CommandBid, options: Options, known: Collection[str]) -> CommandBid:
    """The bid, with an obstacle if it takes a yes. The `known` sellers have had the project."""
    if bid.obstacle:
        return bid
    if _is_stranger(bid, options, known):
        return replace(bid, obstacle=f"{UNLISTED}, until `econode peers --allow {bid.peer}`")
    if bid.too_dear and options.budget is None:
        command = f"econode peers --accept-price {bid.peer} --work commands"
        return replace(bid, obstacle=f"{bid.too_dear}; give a budget, or agree by `{command}`")
    return bid


def ask_for_agreement(
    link: NodeLink, bid: CommandBid, options: Options, known: Collection[str]
) -> bool:
    """Ask at the terminal, and have the node remember each yes. Raises Problem."""
    display = link.display
    name = format_peer_name(bid.peer, bid.name)
    if _is_stranger(bid, options, known):
        cause = "you have taken it off your list" if bid.reader == "removed" else UNLISTED
        display.print_status(f"{name} could run it, but {cause}")
        question = "May it read your commands, functions and prompts from now on? [y/N]"
        if display.ask(question) not in YES:
            return False
        link.call(routes.AGREE, allow=bid.peer)
    if bid.too_dear and options.budget is None:
        display.print_status(f"{name}: {bid.too_dear}")
        question = f"Pay {3_600 * bid.rate:,.0f} credits a core-hour from now on? [y/N]"
        if display.ask(question) not in YES:
            return False
        link.call(routes.AGREE, accept_price=bid.peer, work="commands")
    return True


def _is_stranger(bid: CommandBid, options: Options, known: Collection[str]) -> bool:
    """`--yes` and `--on` agree for this project, and are remembered once it has gone there."""
    if bid.reader == "listed" or options.on is not None:
        return False
    return bid.reader == "removed" or not (options.is_confirmed or bid.peer in known)
