"""Routes of the local API that list and set the names of this node and of other accounts."""

from econode.schemas.peers import Names
from node.membership.names.schemas import NameOrder
from node.routes.route import Route

LIST = Route("GET", "/v1/names", Names, right="read", problems=(409,))
SET = Route("PUT", "/v1/names", NameOrder, right="owner", repeat="harmless", body=NameOrder)
