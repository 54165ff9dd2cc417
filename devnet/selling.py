"""Sets a devnet's nodes up to sell functions and commands, as `econode up --share` does.

Selling to all buyers is safe here: only the devnet's own accounts have credits, and it listens on
loopback.
"""

from pathlib import Path
from typing import NamedTuple

import trio
from msgspec.structs import replace

from devnet.manifest import DevnetManifest, NodePlan, get_home
from node.home.built_in import NATIVE, add_offers
from node.home.config_edits import remove_offers, set_keys
from node.home.config_file import load_config
from node.home.folder import SCRATCH_NAME, Home
from node.home.names import read_names, set_name
from node.native.fitness import check_fitness
from node.problem import Problem
from node.sandbox.containers import fitness

_FORGERS_PRICE = 0.95
"""Relative to the cheapest honest seller's."""


class SellingObstacle(NamedTuple):
    """Why the nodes sell no commands, with the remedy. It may rule out functions, too."""

    reason: str
    stops_functions: bool

    def describe(self) -> str:
        products = "commands or functions" if self.stops_functions else "commands"
        return f"no node runs {products}: {self.reason}"


def prepare_selling(folder: Path, plan: DevnetManifest) -> SellingObstacle | None:
    """Change the homes, before the nodes start, to sell as much as this machine can run."""
    homes = [get_home(folder, node) for node in plan.nodes]
    for home in homes:
        _name_nodes(home, plan)
    try:
        check_fitness(homes[0].path)
    except Problem as problem:
        return SellingObstacle(f"{problem.detail}; {problem.remedy}", stops_functions=True)
    reason = trio.run(fitness.find_obstacle, homes[0].path / SCRATCH_NAME)
    for home, node in zip(homes, plan.nodes, strict=True):
        _offer_functions(home, node, plan)
        settings = {
            ("sharing", "commands"): "ask" if reason else "on",
            # A devnet may end within a minute, and should show its payments before that.
            ("agent", "claim_at_once"): True,
        }
        set_keys(home.config_path, settings)
    return SellingObstacle(reason, stops_functions=False) if reason else None


def _name_nodes(home: Home, plan: DevnetManifest) -> None:
    if not read_names(home.path):
        for node in plan.nodes:
            set_name(home.path, node.peer_id, node.name)


def _offer_functions(home: Home, node: NodePlan, plan: DevnetManifest) -> None:
    """Commands have the price of functions, which must be one for run time."""
    configured = load_config(home.config_path, {}).capability
    offers = [each for each in configured if each.name == NATIVE.name]
    if offers and offers[0].price_per_run_second:
        return
    # An earlier release has left a flat price.
    offer = offers[0] if offers else replace(NATIVE, buyers=("all",))
    price = _choose_price(node)
    if node == plan.find_forger():  # it wins while nobody knows better, and only just
        price = round(
            _FORGERS_PRICE * min(_choose_price(x) for x in plan.nodes[1:] if x.role == "agent"), 2
        )
        offer = replace(offer, strategy="cost_plus")
    remove_offers(home.config_path, str(NATIVE.target))
    add_offers(home.config_path, [replace(offer, price_per_run_second=price)])


def _choose_price(node: NodePlan) -> float:
    """The node's number keeps two prices from being equal."""
    return node.price_base + node.number / 25
