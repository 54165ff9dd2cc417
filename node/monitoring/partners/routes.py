"""Routes of the local API for the pool's machines: their work, their records and their bids."""

from node.monitoring.partners.schemas import Awards, Pool, Standings, Usage
from node.routes.route import Route

POOL = Route("GET", "/v1/pool", Pool, right="read")
STANDINGS = Route("GET", "/v1/standings", Standings, right="read")
AWARDS = Route("GET", "/v1/awards", Awards, right="read")
USAGE = Route("GET", "/v1/usage", Usage, right="read")
