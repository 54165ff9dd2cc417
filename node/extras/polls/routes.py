"""Routes of the local API for polls."""

from node.extras.polls import schemas
from node.routes.route import Route
from node.schemas.operations import Executed

LIST = Route("GET", "/v1/polls", schemas.Polls, right="read")
SHOW = Route("GET", "/v1/polls/{poll}", schemas.Poll, right="read", problems=(409,))
OPEN = Route(
    "POST",
    "/v1/polls",
    schemas.Poll,
    right="operate",
    repeat="adds",
    body=schemas.PollOrder,
    body_bytes_max=1 << 20,
)
VOTE = Route(
    "POST",
    "/v1/polls/{poll}/ballot",
    schemas.Poll,
    right="operate",
    repeat="harmless",
    body=schemas.BallotOrder,
)
WITHDRAW = Route("DELETE", "/v1/polls/{poll}", schemas.Poll, right="operate", repeat="harmless")
DELEGATE = Route(
    "PUT", "/v1/delegate", Executed, right="operate", repeat="harmless", body=schemas.DelegateOrder
)
