"""Declares the HTTP endpoints that submit or preview a task whose settings the node chooses."""

from node.extras.ask import schemas
from node.routes.route import Route

SUBMIT = Route(
    "POST",
    "/v1/ask",
    schemas.Asked,
    right="trade",
    repeat="adds",
    body=schemas.AskOrder,
    light="market",
)
PLAN = Route(
    "POST",
    "/v1/ask/plan",
    schemas.AskPlan,
    right="read",
    repeat="harmless",
    replay="never",
    body=schemas.AskPlanOrder,
    light="market",
)
