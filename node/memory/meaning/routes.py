"""Routes of the local API for search by meaning."""

from node.memory.meaning.schemas import MeaningState
from node.routes.route import Route

SHOW = Route("GET", "/v1/memory/model", MeaningState, right="operate")
RELOAD = Route("PUT", "/v1/memory/model", MeaningState, right="owner", repeat="harmless")
