"""Declares the local API's routes for actors, which are replicated stateful programs."""

from node.extras.actors import schemas
from node.routes.route import Route
from node.schemas.operations import Executed

# For CALL and SEND, the actor's hosts remember the idempotency key, and run each message once.
CALL = Route(
    "POST",
    "/v1/actors/call",
    schemas.ActorReply,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.ActorMessage,
    body_bytes_max=schemas.BODY_BYTES_MAX,
    problems=(504,),
)
SEND = Route(
    "POST",
    "/v1/actors/send",
    schemas.ActorReply,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.ActorMessage,
    body_bytes_max=schemas.BODY_BYTES_MAX,
    problems=(504,),
)
MOVE = Route(
    "POST",
    "/v1/actors/move",
    schemas.ActorReply,
    right="operate",
    repeat="adds",
    replay="resumed",
    body=schemas.ActorMove,
    problems=(504,),
)
# Deploying runs any code on this machine.
DEPLOY = Route(
    "POST",
    "/v1/actors",
    schemas.ActorDeployment,
    right="owner",
    repeat="harmless",
    replay="resumed",
    body=schemas.ActorOrder,
    body_bytes_max=schemas.BODY_BYTES_MAX,
    problems=(504,),
)
LIST = Route("GET", "/v1/actors", schemas.ActorDeployments, right="read", problems=(409,))
READ = Route("GET", "/v1/actors/state", schemas.ActorState, right="read", problems=(404, 409, 504))
STOP = Route(
    "POST",
    "/v1/actors/stop",
    schemas.ActorDeployment,
    right="owner",
    repeat="harmless",
    replay="resumed",
    body=schemas.ActorStop,
)
# Hosting an owner's actors runs that owner's code on this machine.
CONSENT = Route(
    "POST",
    "/v1/actors/owners",
    schemas.ActorConsent,
    right="owner",
    repeat="harmless",
    body=schemas.ActorConsent,
)
PAY = Route(
    "POST", "/v1/actors/payments", Executed, right="trade", repeat="adds", body=schemas.ActorPayment
)
