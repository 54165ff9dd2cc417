"""Routes of the local API for webhooks."""

from node.extras.hooks import schemas
from node.routes.route import Route

# Only the owner may add a webhook, because the node will call any address given here.
ADD = Route(
    "POST",
    "/v1/hooks",
    schemas.HookMade,
    right="owner",
    repeat="adds",
    replay="secret",
    body=schemas.HookOrder,
)
LIST = Route("GET", "/v1/hooks", schemas.Hooks, right="owner", problems=(409,))
REMOVE = Route("DELETE", "/v1/hooks/{name}", schemas.Hook, right="owner", repeat="harmless")
