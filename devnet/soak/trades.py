"""Chores (repeated actions) of the soak test: every kind of auction, and coordination variables.

Auctions both sell and buy, and the nodes bid in them automatically.
"""

import itertools
import random
from collections.abc import Iterator
from typing import Any

from crdt.facts.auctions import AuctionKind, Direction
from crdt.facts.market import VariableTerms
from devnet.soak.chores import Chore
from devnet.soak.tally import Wrong
from devnet.soak.town import SoakNode, SoakTown
from node.client.client import NodeClient
from node.extras.auctions.schemas import AUCTION_KINDS, Auction, AuctionLot, AuctionOrder
from node.extras.market import routes as market_routes
from node.extras.market.schemas import VariableReport, VariableValue
from node.problem import Problem

LIMIT = 2_000
"""A price above anything that a node bids or asks for a lot (an auctioned item)."""
_ENGLISH: dict[str, Any] = {"increment": 5, "extend_ms": 1_000, "extend_ms_max": 5_000}
_PLANS: Iterator[tuple[AuctionKind, Direction]] = itertools.cycle(
    itertools.product(AUCTION_KINDS, ("forward", "reverse"))
)


def trade(town: SoakTown, draw: random.Random) -> None:
    """One auction from its opening to its certified result; each call takes the next kind."""
    kind, direction = next(_PLANS)
    opener = draw.choice(town.nodes)
    order = make_order(kind, direction)
    auction = opener.ask(lambda client: client.auctions.open(order)).auction

    def look(client: NodeClient) -> Auction | None:
        found = client.auctions.show(auction)
        return found if found.summary.ended_ms else None

    ended = opener.wait(look, f"the end of the {kind} auction {auction[:12]}")
    if ended is None or ended.summary.state != "sold":
        raise Problem("unsold", f"{kind} {direction} {auction[:12]}: nobody bid")
    if any(award.winner == opener.peer_id for award in ended.awards):
        raise Wrong(f"{opener.name} won its own auction {auction}")
    opener.wait(lambda client: client.auctions.certificate(auction), "its certificate")


def make_order(kind: AuctionKind, direction: Direction) -> AuctionOrder:
    sells = direction == "forward"
    several = kind in ("combinatorial", "call")
    names = ("gpu-a", "gpu-b") if several else ("gpu-a",)
    terms: dict[str, Any] = {
        "kind": kind,
        "direction": direction,
        "lots": tuple(AuctionLot(name=name, limit=1 if sells else LIMIT) for name in names),
        "cap": LIMIT if sells else 0,
        "bid_ms": 5_000,
    }
    match kind:
        case "english":
            terms |= _ENGLISH
        case "dutch":
            start = LIMIT if sells else 1
            terms |= {"start": start, "step": 50, "step_ms": 250, "bid_ms": 20_000}
        case "multi_unit":
            terms |= {"reveal_ms": 5_000, "units": 2}
        case _:
            terms |= {"reveal_ms": 5_000}
    return AuctionOrder(**terms)


def tune(town: SoakTown, draw: random.Random) -> None:
    """Run a coordination variable for one term: the right to set it is auctioned, the winner sets
    it, and the members report how well the value worked."""
    sponsor, holder = draw.sample(town.nodes, 2)
    name = f"rate-{draw.randrange(1 << 32):08x}"
    terms = VariableTerms(
        name=name,
        low=10,
        high=50,
        step=10,
        initial=10,
        pool=1_000,
        rounds=1,
        term_ms=15_000,
        bid_ms=8_000,
        reveal_ms=5_000,
        reserve=1,
        cap=100,
        deposit=100,
    )
    opened = sponsor.ask(lambda client: client.call(market_routes.OPEN, terms))
    auction = opened.auction or ""
    holder.wait(lambda client: client.auctions.show(auction), "the auction of the right")
    holder.ask(lambda client: client.auctions.bid(auction, 30))
    _wait_state(holder, name, "term")
    holder.ask(lambda client: client.call(market_routes.SET, VariableValue(value="20"), name=name))
    _wait_state(holder, name, "report")
    _report(town, name)
    _wait_state(sponsor, name, "closed")
    variable = sponsor.wait(lambda client: client.call(market_routes.VARIABLE, name=name), name)
    if variable.summary.value != "20":
        raise Wrong(f"variable {name} has another value than its holder set")


def _report(town: SoakTown, name: str) -> None:
    """Have every member report its measurement; a member that was just killed is skipped."""
    members = {each.peer_id for each in town.first.ask(lambda client: client.members()).members}
    for node in town.nodes:
        if node.peer_id in members:
            try:
                node.ask(
                    lambda client: client.call(
                        market_routes.REPORT, VariableReport(objective_ppm=800_000), name=name
                    )
                )
            except Problem:
                continue


def _wait_state(node: SoakNode, name: str, wanted: str) -> None:
    def look(client: NodeClient) -> bool:
        state = client.call(market_routes.VARIABLE, name=name).summary.state
        return state in (wanted, "closed")

    node.wait(look, f"{name}: {wanted}")


TRADES: tuple[Chore, ...] = (trade, tune)
