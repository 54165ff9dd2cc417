"""Routes of the local API for the return flow. No token's limit could bound a recurring payment, so
only the owner may set it."""

from node.ledger.returns.schemas import Returns, ReturnsOrder
from node.routes.route import Route

SHOW = Route("GET", "/v1/returns", Returns, right="read")
SET = Route("PUT", "/v1/returns", Returns, right="owner", repeat="harmless", body=ReturnsOrder)
