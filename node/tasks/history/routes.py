"""Declares the HTTP endpoints for browsing and searching past tasks, auctions and log entries."""

from node.routes.route import Route
from node.tasks.history import schemas

TASKS = Route("GET", "/v1/history/tasks", schemas.TaskHistory, right="read")
AUCTIONS = Route(
    "GET", "/v1/history/auctions", schemas.AuctionHistory, right="read", light="refused"
)
STORY = Route("GET", "/v1/history/about/{id}", schemas.Story, right="read")
FIND = Route("GET", "/v1/history/find", schemas.Found, right="read")
PROVE = Route("GET", "/v1/history/entries/{position}/proof", bytes, right="read", problems=(409,))
