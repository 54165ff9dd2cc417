"""Routes of the local API for direct calls of functions."""

from node.functions.schemas import FunctionSellers, SellersRequest
from node.routes.route import Route

SELLERS = Route(
    "POST",
    "/v1/functions/sellers",
    FunctionSellers,
    right="trade",
    repeat="harmless",
    replay="never",
    body=SellersRequest,
)
