"""The node's features, such as tasks, auctions and webhooks. Each has a folder with its API routes,
services and commands.

Each folder's `__init__.py` declares its `TIER`. It is "core" if pooling machines, sharing models or
sharing a memory needs the feature, and else "extra". The core imports no extra: it finds their
modules by name, and their services by class. CONTRIBUTING.md shows how to add a feature.
"""

from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

FEATURES = (
    "peers",
    "router",
    "files",
    "forecasts",
    "jobs",
    "tasks",
    "offers",
    "auctions",
    "market",
    "actors",
    "cells",
    "data",
    "ask",
    "evidence",
    "crossings",
    "hooks",
    "seats",
    "machines",
    "invitations",
    "recovery",
    "history",
    "polls",
    "rules",
    "light",
    "growth",
    "graphs",
    "listings",
    "calls",
    "ratings",
    "models",
    "functions",
    "memory",
    "documents",
    "meaning",
    "wishes",
    "pythons",
    "names",
    "sharing",
    "runs",
    "programs",
    "partners",
    "returns",
    "successor",
    "overview",
)
"""Names of the folders, in the order in which they start. A feature may import earlier ones."""


def import_from_features(module: str) -> list[ModuleType]:
    """The module of this name, such as `routes`, of each feature that has one, in order."""
    names = (f"{__name__}.{feature}.{module}" for feature in FEATURES)
    return [import_module(name) for name in names if find_spec(name)]


def list_extras() -> list[str]:
    """The names of the features whose tier is "extra"."""
    return [name for name in FEATURES if import_module(f"{__name__}.{name}").TIER == "extra"]
