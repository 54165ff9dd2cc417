"""Routes of the local API for recovery from a restored backup or a split of the ledger."""

from node.ledger.recovery.schemas import Recovery
from node.routes.route import Route

SHOW = Route("GET", "/v1/recovery", Recovery, right="read", light="refused")
RESUME = Route(
    "POST", "/v1/recovery/resume", Recovery, right="owner", repeat="harmless", light="refused"
)
