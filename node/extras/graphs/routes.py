"""Declares the local API's routes for graphs: jobs of several tasks that use one another's
results."""

from node.extras.graphs import schemas
from node.routes.route import Route

SUBMIT = Route(
    "POST",
    "/v1/graphs",
    schemas.GraphShown,
    right="trade",
    repeat="adds",
    body=schemas.GraphOrder,
    body_bytes_max=schemas.GRAPH_BYTES_MAX,
    light="market",
)
LIST = Route("GET", "/v1/graphs", schemas.Graphs, right="read")
SHOW = Route("GET", "/v1/graphs/{prefix}", schemas.GraphShown, right="read")
RESULT = Route("GET", "/v1/graphs/{prefix}/result", bytes, right="read", problems=(409,))
RECEIPT = Route(
    "GET", "/v1/graphs/{prefix}/receipt", bytes, right="read", problems=(409,), light="refused"
)
CANCEL = Route(
    "POST", "/v1/graphs/{prefix}/cancel", schemas.GraphShown, right="trade", repeat="harmless"
)
