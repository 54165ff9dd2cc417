"""The routes of the local API that list, remove and reinstate the owner's machines."""

from node.membership.machines.schemas import OwnMachines
from node.routes.route import Route

LIST = Route("GET", "/v1/machines", OwnMachines, right="read")
REINSTATE = Route(
    "PUT", "/v1/machines/{peer}", OwnMachines, right="owner", repeat="harmless", problems=(409,)
)
REMOVE = Route("DELETE", "/v1/machines/{peer}", OwnMachines, right="owner", repeat="harmless")
