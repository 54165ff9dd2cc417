"""The route of the local API that applies changed settings for sharing this machine."""

from node.routes.route import Route
from node.schemas.service import SharingState, Trusted

TRUSTED = Route("GET", "/v1/trusted", Trusted, right="read")
RELOAD = Route(
    "PUT", "/v1/sharing", SharingState, right="owner", repeat="harmless", problems=(409,)
)
