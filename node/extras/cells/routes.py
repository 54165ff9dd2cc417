"""Declares the local API's routes for cells, which are small named values that a committee
replicates."""

from node.extras.cells import schemas
from node.routes.route import Route
from node.schemas.operations import Executed

LIST = Route("GET", "/v1/cells", schemas.Cells, right="read", problems=(409,))
GET = Route("GET", "/v1/cells/value", schemas.Cell, right="read")
WRITE = Route(
    "PUT",
    "/v1/cells/value",
    schemas.CellWritten,
    right="trade",
    repeat="harmless",
    replay="routine",
    body=bytes,
)
DELETE = Route(
    "DELETE",
    "/v1/cells/value",
    schemas.CellWritten,
    right="trade",
    repeat="harmless",
    replay="routine",
)
NAME = Route(
    "POST",
    "/v1/cells/writers",
    Executed,
    right="operate",
    repeat="harmless",
    body=schemas.CellWriter,
)
