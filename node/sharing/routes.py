"""Routes of the local API for sharing this machine."""

from econode.schemas.peers import Trusted
from econode.schemas.sharing import SharingState
from node.routes.route import Route
from node.sharing.schemas import PauseOrder

TRUSTED = Route("GET", "/v1/trusted", Trusted, right="read")
RELOAD = Route(
    "PUT", "/v1/sharing", SharingState, right="owner", repeat="harmless", problems=(409,)
)
PAUSE = Route(
    "PUT", "/v1/sharing/pause", SharingState, right="owner", repeat="harmless", body=PauseOrder
)
