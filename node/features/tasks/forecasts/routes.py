"""Routes of the local API for this node's records of sellers."""

from node.features.tasks.forecasts.schemas import CheckedSellers
from node.routes.route import Route

SELLERS = Route("GET", "/v1/peers/records", CheckedSellers, right="read")
FORGIVE = Route(
    "POST", "/v1/peers/records/{peer}/forgive", CheckedSellers, right="owner", repeat="harmless"
)
