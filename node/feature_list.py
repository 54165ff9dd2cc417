"""The node's features, such as `exec`, invitations and webhooks.

Each feature is a folder with its API routes, services and commands. That is the folder of its
subject, or lies inside it. CONTRIBUTING.md shows how to add a feature.
"""

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

FEATURES = (
    "network.peers",
    "network.router",
    "tasks.files",
    "tasks.forecasts",
    "tasks.jobs",
    "tasks",
    "agents.offers",
    "extras.auctions",
    "extras.market",
    "extras.actors",
    "extras.cells",
    "network.data",
    "extras.ask",
    "ledger.evidence",
    "ledger.crossings",
    "extras.hooks",
    "membership.seats",
    "membership.machines",
    "membership.invitations",
    "ledger.recovery",
    "tasks.history",
    "extras.polls",
    "extras.rules",
    "extras.light",
    "ledger.growth",
    "extras.graphs",
    "calls.listings",
    "calls",
    "calls.ratings",
    "models",
    "functions",
    "memory",
    "extras.documents",
    "memory.meaning",
    "tasks.wishes",
    "functions.pythons",
    "membership.names",
    "sharing",
    "exec.queue",
    "exec",
    "monitoring.partners",
    "ledger.returns",
    "ledger.successor",
    "monitoring.overview",
)
"""The features, in the order in which they start. A feature's logic may import earlier ones."""


def import_from_features(module: str) -> list[ModuleType]:
    """The module of this name, such as `routes`, of each feature that has one, in order."""
    names = (f"node.{feature}.{module}" for feature in FEATURES)
    return [import_module(name) for name in names if find_spec(name)]
