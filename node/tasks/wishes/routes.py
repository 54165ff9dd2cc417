"""Routes of the local API for wishes: public requests for capabilities that lack sellers."""

from node.routes.route import Route
from node.tasks.wishes import schemas

LIST = Route("GET", "/v1/market/wishes", schemas.MarketWishes, right="read", light="refused")
WISH = Route(
    "PUT",
    "/v1/market/wishes",
    schemas.WishState,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.WishOrder,
    light="market",
)
