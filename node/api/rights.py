"""Checks that a request's access token has the right that the request's route needs."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, get_args

from starlette.routing import BaseRoute, Match, Route
from starlette.types import Scope

from econode.legacy import find_former
from node.grants.records import Grant
from node.grants.words import explain_right
from node.routes.route import Right
from node.routes.table import get_right
from node.schemas.tokens import May

_RIGHTS_ASCENDING: tuple[Right, ...] = get_args(Right)


def includes(may: May, right: Right) -> bool:
    """Whether a token with the access level `may` has `right`. Levels include all lower ones."""
    return _RIGHTS_ASCENDING.index(right) <= _RIGHTS_ASCENDING.index(may)


class Gate:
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
                if not includes(grant.may, right):
                    raise explain_right(grant, right)
                return


if not TYPE_CHECKING:
    __getattr__ = find_former(__name__)
