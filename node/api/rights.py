"""Checks that a request's access token has the right that the request's route needs."""

from collections.abc import Sequence

from starlette.routing import BaseRoute, Match, Route
from starlette.types import Scope

from node.grants.records import Grant
from node.grants.words import explain_right
from node.routes.route import MODEL_APIS, Right
from node.routes.table import get_right
from node.schemas.tokens import May

_INCLUDED_RIGHTS: dict[May, set[Right]] = {
    "read": {"anyone", "read"},
    "models": {"anyone", "models"},
    "trade": {"anyone", "read", "models", "trade"},
    "operate": {"anyone", "read", "models", "trade", "operate"},
}
"""`models` lacks `read`, because reading reaches the owner's files and results."""


def includes(may: May, right: Right) -> bool:
    """Whether a token with the access level `may` has `right`."""
    return right in _INCLUDED_RIGHTS[may]


def _may_use(may: May, path: str, right: Right) -> bool:
    lists_models = right == "read" and path.startswith(MODEL_APIS)
    return includes(may, right) or (lists_models and includes(may, "models"))


class RightsGate:
    """Finds the route of a request among `routes`, and checks the token's right to use it."""

    def __init__(self, routes: Sequence[BaseRoute]) -> None:
        self._routes = routes

    def check(self, scope: Scope, grant: Grant) -> None:
        """Raise Problem if the token may not use the request's route.

        A request that matches no route passes, and the application rejects it.
        """
        for route in self._routes:
            if isinstance(route, Route) and route.matches(scope)[0] == Match.FULL:
                right = get_right(scope["method"], route.path)
                if not _may_use(grant.may, route.path, right):
                    raise explain_right(grant, right)
                return
