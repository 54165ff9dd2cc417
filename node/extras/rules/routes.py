"""Routes of the local API for a committee's parameters and allowances (recurring payments).

An API token's spending limit could not bound a recurring payment, so only the owner may set one.
"""

from node.extras.rules import schemas
from node.routes.route import Route
from node.schemas.operations import Executed

SHOW = Route("GET", "/v1/rules", schemas.Rules, right="read")
PROPOSE = Route(
    "POST",
    "/v1/rules/proposals",
    schemas.RulesProposal,
    right="owner",
    repeat="harmless",
    body=schemas.RulesOrder,
    light="refused",
)
CONSENT = Route(
    "PUT",
    "/v1/rules/proposals/{proposal}",
    schemas.RulesProposal,
    right="owner",
    repeat="harmless",
    body=schemas.RulesConsent,
    light="refused",
)
ALLOW = Route(
    "PUT",
    "/v1/allowances",
    Executed,
    right="owner",
    repeat="harmless",
    body=schemas.AllowanceChange,
)
