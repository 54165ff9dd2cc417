"""Routes of the local API for what the owner has agreed to with other accounts."""

from econode.schemas.peers import AcceptedPrices, ReaderChange, ReaderList
from node.routes.route import Route

READERS = Route("GET", "/v1/readers", ReaderList, right="read")
CHANGE_READERS = Route(
    "PUT",
    "/v1/readers",
    ReaderList,
    right="owner",
    repeat="harmless",
    body=ReaderChange,
    problems=(409,),
)
ACCEPT_PRICE = Route(
    "PUT", "/v1/prices/{peer}", AcceptedPrices, right="owner", repeat="harmless", problems=(409,)
)
