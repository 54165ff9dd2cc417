"""The node's features, such as `exec`, invitations and webhooks. Each has a folder with its API
routes, services and commands, inside the folder of its group.

A group's `__init__.py` says what lives there. CONTRIBUTING.md shows how to add a feature.
"""

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

GROUPS = ("joining", "tasks", "calls", "models", "pooling", "memory", "ledger", "extras")
"""A group may import the groups before it. The schemas and routes of a feature are only
declarations, which any group may import; and a command may combine features of any groups."""

FEATURES = (
    "joining.peers",
    "joining.router",
    "tasks.files",
    "tasks.forecasts",
    "tasks.jobs",
    "tasks.tasks",
    "tasks.offers",
    "extras.auctions",
    "extras.market",
    "extras.actors",
    "extras.cells",
    "joining.data",
    "extras.ask",
    "ledger.evidence",
    "ledger.crossings",
    "extras.hooks",
    "joining.seats",
    "joining.machines",
    "joining.invitations",
    "ledger.recovery",
    "tasks.history",
    "extras.polls",
    "extras.rules",
    "extras.light",
    "ledger.growth",
    "extras.graphs",
    "calls.listings",
    "calls.calls",
    "calls.ratings",
    "models.models",
    "pooling.functions",
    "memory.memory",
    "extras.documents",
    "memory.meaning",
    "tasks.wishes",
    "pooling.pythons",
    "joining.names",
    "pooling.sharing",
    "pooling.runs",
    "pooling.exec",
    "pooling.partners",
    "ledger.returns",
    "ledger.successor",
    "pooling.overview",
)
"""The features, in the order in which they start. A feature's logic may import earlier ones."""


def import_from_features(module: str) -> list[ModuleType]:
    """The module of this name, such as `routes`, of each feature that has one, in order."""
    names = (f"{__name__}.{feature}.{module}" for feature in FEATURES)
    return [import_module(name) for name in names if find_spec(name)]
