"""Routes of the local API for this node's records of sellers."""

from node.routes.route import Route
from node.tasks.forecasts.schemas import CheckedSellers

SELLERS = Route("GET", "/v1/peers/records", CheckedSellers, right="read")
FORGIVE = Route(
    "POST", "/v1/peers/records/{peer}/forgive", CheckedSellers, right="owner", repeat="harmless"
)
