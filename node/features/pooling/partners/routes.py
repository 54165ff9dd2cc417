"""Routes of the local API for the pool's machines, and the work sold to and bought from each."""

from node.features.pooling.partners.schemas import Pool, Usage
from node.routes.route import Route

POOL = Route("GET", "/v1/pool", Pool, right="read")
USAGE = Route("GET", "/v1/usage", Usage, right="read")
