"""Declares the route with which a client follows tasks in several committees."""

from node.ledger.growth.schemas import TaskEvents
from node.routes.route import Route

TASK_EVENTS = Route("GET", "/v1/task-events", TaskEvents, right="read")
