"""Calls the handlers of frequent routes without FastAPI's layers, which cost as much as a call."""

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from fastapi import FastAPI, Request
from fastapi.dependencies.utils import request_params_to_args
from starlette.datastructures import QueryParams
from starlette.routing import Match
from starlette.types import Receive, Scope, Send

from node.api.late_route import LateRoute
from node.api.problems import answer_error
from node.api.relay import HANG_UP
from node.routes.table import ROUTES

_Prepared = tuple[Callable[..., Any], dict[str, Any], str | None]
"""A handler, its checked parameters, and the name of the one that takes the request."""


class Shortcut:
    """ASGI middleware for the requests of request lines. All others, and those with an invalid
    parameter, go to `app`."""

    def __init__(self, app: FastAPI) -> None:
        self._app = app
        frequent = {key for key, route in ROUTES.items() if route.is_frequent}
        self._routes = [
            route
            for route in app.routes
            if isinstance(route, LateRoute) and (*(route.methods or ()), route.path) in frequent
        ]
        self._prepare_once = lru_cache(256)(self._prepare)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if HANG_UP not in scope or not (
            prepared := self._prepare_once(scope["method"], scope["path"], scope["query_string"])
        ):
            await self._app(scope, receive, send)
            return
        handler, parameters, request_name = prepared
        request = Request(scope, receive)
        try:
            response = await handler(
                **parameters, **({request_name: request} if request_name else {})
            )
            await response(scope, receive, send)
        except Exception as error:  # as FastAPI does, so that every request gets a response
            await (await answer_error(request, error))(scope, receive, send)

    def _prepare(self, method: str, path: str, query: bytes) -> _Prepared | None:
        for route in self._routes:
            match, found = route.matches({"type": "http", "method": method, "path": path})
            if match == Match.FULL:
                wanted = route.built.dependant
                in_path, errors = request_params_to_args(wanted.path_params, found["path_params"])
                in_query, others = request_params_to_args(wanted.query_params, QueryParams(query))
                if not errors and not others:
                    return route.endpoint, in_path | in_query, wanted.request_param_name
        return None
