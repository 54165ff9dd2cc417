"""Registers the API handlers and the background services that transfer credits between
committees."""

from node.feature import Feature
from node.ledger.crossings.border_guard import BorderGuard
from node.ledger.crossings.carrier import Carrier
from node.ledger.crossings.funding import Funder
from node.ledger.crossings.handlers import CrossingHandlers
from node.ledger.crossings.homing import Homing
from node.monitoring.evidence import Docket

FEATURE = Feature(
    handlers=CrossingHandlers,
    per_node=(
        lambda node: Carrier(node.places),
        lambda node: BorderGuard(node.places, node.ledger, node.services[Docket]),
        Funder,
        lambda node: Homing(node, node.services[Funder]),
    ),
)
