"""Declares the HTTP endpoints by which local programs offer to run tasks for the network."""

from node.agents.offers import schemas
from node.routes.route import Route

# Sent each second to renew the offer; repeating it is harmless.
LEND = Route(
    "POST",
    "/v1/offers",
    schemas.Offer,
    right="operate",
    repeat="harmless",
    replay="never",
    body=schemas.OfferRequest,
)
LIST = Route("GET", "/v1/offers", schemas.Offers, right="read", problems=(409,))
WITHDRAW = Route(
    "DELETE",
    "/v1/offers/{name}",
    schemas.Offer,
    right="operate",
    repeat="harmless",
    replay="routine",
)
# For the owner only: offering again after a strike (a wrong result) risks the whole bond.
REOFFER = Route(
    "POST",
    "/v1/offers/{name}/again",
    schemas.Reoffered,
    right="owner",
    repeat="harmless",
    replay="routine",
    body=schemas.ReofferRequest,
)
