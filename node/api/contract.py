"""Builds the local API's OpenAPI document: each route's query, body, responses and errors.

The schemas are generated from the structs of the requests and responses.
"""

import inspect
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

import msgspec
from fastapi import FastAPI, Response

from crdt.facts.market import VariableTerms
from node.api.idempotency import KEY_CHARS_MAX
from node.api.late_route import LateRoute
from node.ledger.audit.proven import Proven
from node.routes.route import BYTES, EVENTS, MODEL_APIS, Right
from node.routes.table import get_right
from node.schemas.answer import CHANGES, KEY_HEADER, Answer, ProblemDocument
from node.schemas.fact_schema import make_fact_schemas
from protocols.extras.graphs.graph import Graph

JSON = "application/json"
RIGHT = "x-right"
"""The field of an OpenAPI operation that names the right that the caller's token needs."""
PROBLEM = "application/problem+json"
TEMPLATE = "#/components/schemas/{name}"
PROBLEMS = {
    400: "The query or the body is invalid.",
    401: "The bearer token is missing or wrong, was revoked or has expired.",
    403: "The token may not do that, or has reached its spending limit.",
    404: "There is no such committee, or nothing by that name.",
    405: "This path does not have that method.",
    409: "The request conflicts with the current state.",
    413: "The body exceeds this route's size limit.",
    414: "The path and query are too long.",
    421: "The Host header does not name this machine's loopback.",
    422: "Another request used this Idempotency-Key, or the proof in the body is invalid.",
    429: "Too many requests at once, or in a second; Retry-After says when to ask again.",
    431: "The request headers are too large.",
    500: "Internal error; the node's log has the details.",
    502: "No seller did the work.",
    503: "The node cannot do it now: it is stopping, halted, or lacks connected peers.",
    504: "An actor's hosts did not respond in time; the request may still be carried out.",
    507: "The disk or a quota is full, or the file of notes cannot be used.",
}
_COMMON_STATUSES = (400, 413, 414, 421, 429, 500, 503)


class AddRoute(Protocol):
    """A function that adds a route to the API and to its OpenAPI document.

    `kind` is the response's struct, or `bytes` for a raw response of the media type `media`. `body`
    is the request body's struct, or `bytes` for a raw body. `problems` are error statuses beyond
    those implied by the method and path. With a status in `others`, the response may also be a
    `kind`. If the handler has the query parameter `proof`, the response may be a `Proven`.
    """

    def __call__(
        self,
        method: str,
        path: str,
        handler: Callable[..., Any],
        kind: type,
        *,
        body: type | None = None,
        media: str = BYTES,
        problems: Sequence[int] = (),
        others: Sequence[int] = (),
    ) -> None: ...


@dataclass(frozen=True, slots=True)
class _Route:
    method: str
    path: str
    parameters: frozenset[str]
    right: Right

    def list_problems(self, extra: Sequence[int]) -> list[int]:
        """The error statuses that this route can return as problem+json, including `extra`."""
        statuses = {*_COMMON_STATUSES, *extra}
        if {"proof", "cursor"} & self.parameters:
            statuses.add(409)
        if self.right != "anyone":
            statuses.update((401, 403))
        has_path_parameter = "{" in self.path
        if has_path_parameter or "committee" in self.parameters:
            statuses.add(404)
        if self.method in CHANGES:
            statuses |= {404, 409, 422}
        return sorted(statuses)


class ApiContract:
    """Adds routes to `app`, and describes them in its OpenAPI document."""

    def __init__(self, app: FastAPI) -> None:
        self._app = app
        self._get_right = get_right
        app.openapi = self._build_document  # type: ignore[method-assign]

    def add(
        self,
        method: str,
        path: str,
        handler: Callable[..., Any],
        kind: type,
        *,
        body: type | None = None,
        media: str = BYTES,
        problems: Sequence[int] = (),
        others: Sequence[int] = (),
    ) -> None:
        """Add a route. `AddRoute` explains the arguments."""
        parameters = frozenset(inspect.signature(handler).parameters)
        route = _Route(method, path, parameters, self._get_right(method, path))
        responses: dict[int | str, dict[str, Any]] = {
            status: {
                "description": PROBLEMS[status],
                "content": _describe_failure(path),
            }
            for status in route.list_problems(problems)
        }
        responses[200] = _describe_response(kind, media)
        if "proof" in parameters:
            _add_proof(responses[200]["content"])
        for status in others:
            responses[status]["content"] |= responses[200]["content"]
        extra: dict[str, Any] = {RIGHT: route.right}
        if body is not None:
            content = {BYTES: {"schema": _BINARY}}
            if body is dict:
                content = {JSON: {"schema": _OBJECT}}
            elif body is not bytes:
                content = {JSON: {"schema": _schema_ref(body)}}
            extra["requestBody"] = {"required": True, "content": content}
        if method in CHANGES:
            extra["parameters"] = [_KEY_PARAMETER]
        if route.right == "anyone":
            extra["security"] = []
        lazy_route = LateRoute(
            method,
            path,
            handler,
            operation_id="_".join([method.lower(), *re.findall("[a-z]+", path.replace("/v1", ""))]),
            response_class=Response,
            response_model=None,
            responses=responses,
            openapi_extra=extra,
        )
        self._app.router.routes.append(lazy_route)

    def _build_document(self) -> dict[str, Any]:
        if self._app.openapi_schema is None:
            routes = self._app.router.routes
            routes[:] = [route.built if isinstance(route, LateRoute) else route for route in routes]
            document = FastAPI.openapi(self._app)
            structs = [*Answer.__subclasses__(), VariableTerms, Graph]
            _, schemas = msgspec.json.schema_components(structs, ref_template=TEMPLATE)
            components = document.setdefault("components", {})
            components["schemas"] = schemas | make_fact_schemas()
            components["securitySchemes"] = {"token": {"type": "http", "scheme": "bearer"}}
            document["security"] = [{"token": []}]
            for route in document["paths"].values():
                for operation in route.values():
                    _drop_default_422(operation)
            self._app.openapi_schema = document
        return self._app.openapi_schema


_OBJECT = {"type": "object"}
_BINARY = {"type": "string", "format": "binary"}
_KEY_PARAMETER = {
    "name": KEY_HEADER,
    "in": "header",
    "required": False,
    "description": (
        "Identifies this request: a repeat with the same key and body is not carried out again,"
        " and gets the same response. The key may be quoted."
    ),
    "schema": {
        "type": "string",
        "minLength": 1,
        "maxLength": KEY_CHARS_MAX,
        "pattern": "^[A-Za-z0-9._:-]+$",
    },
}


def _describe_failure(path: str) -> dict[str, Any]:
    if path.startswith(MODEL_APIS):
        return {JSON: {"schema": _OBJECT | {"required": ["error"]}}}
    return {PROBLEM: {"schema": _schema_ref(ProblemDocument)}}


def _describe_response(kind: type, media: str) -> dict[str, Any]:
    if kind is not bytes and media != EVENTS:
        text = " ".join((kind.__doc__ or "").split())
        return {"description": text, "content": {JSON: {"schema": _schema_ref(kind)}}}
    schema = {"type": "string"} if media.startswith("text/") else _BINARY
    if media == JSON:
        schema = _OBJECT
    return {"description": "See the route's description.", "content": {media: {"schema": schema}}}


def _add_proof(content: dict[str, Any]) -> None:
    json_content = content.setdefault(JSON, {"schema": {"anyOf": []}})
    alternatives = json_content["schema"].get("anyOf", [json_content["schema"]])
    json_content["schema"] = {"anyOf": [*alternatives, _schema_ref(Proven)]}


def _schema_ref(kind: type) -> dict[str, str]:
    return {"$ref": TEMPLATE.format(name=kind.__name__)}


def _drop_default_422(operation: dict[str, Any]) -> None:
    """Remove FastAPI's default 422 response for a bad query: this API returns 400 instead."""
    response = operation["responses"].get("422")
    if response is not None and PROBLEM not in response["content"]:
        del operation["responses"]["422"]
