"""Routes of the local API for commands."""

from node.features.programs.schemas import CommandBids, CommandLog
from node.routes.route import Route

BIDS = Route("GET", "/v1/commands/bids", CommandBids, right="trade")
LOG = Route("GET", "/v1/jobs/{prefix}/log", CommandLog, right="trade", problems=(502,))
