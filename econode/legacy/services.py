"""Keeps former attributes such as `node.actors` working, for programs of earlier releases.

A node and its related objects used to hold each service in an attribute of its own. They now hold
them in the mapping `services`, keyed by class. This module maps the former names to those classes.
"""

from importlib import import_module
from typing import Any

from econode.legacy import _warn

_CLASSES = {
    "actors": "node.features.extras.actors.driver.Actors",
    "agent": "node.agents.agent.Agent",
    "announcer": "node.monitoring.versions.Announcer",
    "anomalies": "node.features.extras.market.anomalies.AnomalyDesk",
    "bidder": "node.features.extras.auctions.bidder.Bidder",
    "bids": "node.features.extras.auctions.bid_book.BidBook",
    "border_guard": "node.features.ledger.crossings.border_guard.BorderGuard",
    "card_writer": "node.agents.card_writer.CardWriter",
    "carrier": "node.features.ledger.crossings.carrier.Carrier",
    "collector": "node.features.extras.auctions.collector.Collector",
    "disk": "node.monitoring.disk.DiskWatch",
    "docket": "node.monitoring.evidence.Docket",
    "funder": "node.features.ledger.crossings.funding.Funder",
    "grants": "node.grants.book.GrantBook",
    "hooks": "node.features.extras.hooks.book.HookBook",
    "invitations": "node.features.joining.invitations.book.InvitationBook",
    "key_giver": "node.features.tasks.tasks.key_giver.KeyGiver",
    "offers": "node.agents.offers.Offers",
    "reporter": "node.features.extras.market.reporter.Reporter",
    "solver": "node.features.extras.auctions.solver.Solver",
    "telemetry": "node.monitoring.metrics.Telemetry",
    "teller": "node.features.tasks.tasks.vote_counter.Teller",
    "walker": "node.features.extras.graphs.walker.Walker",
}
_API_CLASSES = {
    "actors": "node.features.extras.actors.service.ActorService",
    "ask": "node.features.extras.ask.service.AskService",
    "auctions": "node.features.extras.auctions.service.AuctionService",
    "cells": "node.features.extras.cells.service.CellService",
    "deployments": "node.features.extras.actors.deployments.DeploymentService",
    "graphs": "node.features.extras.graphs.service.GraphService",
    "history": "node.features.tasks.history.service.HistoryService",
    "hooks": "node.features.extras.hooks.book.HookBook",
    "market": "node.features.extras.market.service.MarketService",
    "variables": "node.features.extras.market.variables.VariableService",
}
"""The former attributes of `NodeService` and `CommitteeService`, each with its service's class."""


def get_service(owner: Any, name: str, classes: dict[str, str] = _CLASSES) -> Any:
    """Return the service of `owner` that used to be its attribute `name`. Raises KeyError."""
    module, _, service = classes[name].rpartition(".")
    return owner.services[getattr(import_module(module), service)]


def find_former_service(owner: object, name: str) -> object:
    """Serve as `__getattr__` of a class that has `services`, for its former attributes. Assign it
    only at run time, or type checkers would accept any attribute."""
    return _find(owner, name, _CLASSES)


def find_former_api_service(owner: object, name: str) -> object:
    """The `__getattr__` of `NodeService` and `CommitteeService`, for their former attributes."""
    return _find(owner, name, _API_CLASSES)


def _find(owner: object, name: str, classes: dict[str, str]) -> object:
    kind = type(owner).__name__
    if name in classes and "services" in vars(owner):
        service = classes[name].rpartition(".")[2]
        try:
            found = get_service(owner, name, classes)
        except KeyError:
            pass
        else:
            _warn(f"{kind}.{name}", f"{kind}.services[{service}]", stacklevel=4)
            return found
    raise AttributeError(f"{kind!r} object has no attribute {name!r}")
