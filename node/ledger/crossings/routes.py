"""Declares the local API's routes that transfer credits between committees, or that pay for tasks
with credits from another committee."""

from node.ledger.crossings import schemas
from node.routes.route import Route

EXPORT = Route(
    "POST",
    "/v1/crossings",
    schemas.Crossing,
    right="trade",
    repeat="adds",
    body=schemas.CrossingRequest,
)
CROSSINGS = Route(
    "GET", "/v1/crossings", schemas.Crossings, right="read", problems=(409,), light="own"
)
CROSSING = Route("GET", "/v1/crossings/{operation}", schemas.Crossing, right="read")
REOPEN = Route(
    "POST",
    "/v1/reopenings",
    schemas.Reopened,
    right="operate",
    repeat="adds",
    body=schemas.ReopenRequest,
)
FUND = Route(
    "POST",
    "/v1/fundings",
    schemas.Funding,
    right="trade",
    repeat="adds",
    body=schemas.FundingRequest,
)
FUNDINGS = Route(
    "GET", "/v1/fundings", schemas.Fundings, right="read", problems=(409,), light="own"
)
FUNDING = Route("GET", "/v1/fundings/{prefix}", schemas.Funding, right="read", light="own")
