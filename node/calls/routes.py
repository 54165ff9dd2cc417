"""Routes of the local API for direct calls, and for the tabs (payment channels) that pay for
them."""

from node.calls.schemas import Tabs
from node.routes.route import Route
from protocols.calls.metering import BODY_BYTES_MAX

# The handler checks the idempotency key itself: a result is too large to store with the key.
RUN = Route(
    "POST",
    "/v1/run/{name}",
    bytes,
    right="trade",
    repeat="adds",
    replay="never",
    body=bytes,
    body_bytes_max=BODY_BYTES_MAX,
    problems=(502,),
    is_frequent=True,
)
LIST = Route("GET", "/v1/tabs", Tabs, right="read")
