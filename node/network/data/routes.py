"""Declares the local API's routes for application data: key-value pairs that each node publishes in
its own signed log."""

from crdt.items import VALUE_BYTES_MAX
from node.network.data import schemas
from node.routes.route import EVENTS, Route

SET = Route(
    "PUT",
    "/v1/data",
    schemas.DataWritten,
    right="trade",
    repeat="harmless",
    replay="routine",
    body=bytes,
    body_bytes_max=VALUE_BYTES_MAX,
)
REMOVE = Route(
    "DELETE", "/v1/data", schemas.DataWritten, right="trade", repeat="harmless", replay="routine"
)
GET = Route("GET", "/v1/data", schemas.DataPage, right="read")
LIST = Route("GET", "/v1/data/keys", schemas.DataKeys, right="read")
WATCH = Route(
    "GET", "/v1/data/events", schemas.DataChange, right="read", media=EVENTS, light="refused"
)
