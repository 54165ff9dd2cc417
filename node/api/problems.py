"""Converts exceptions from any layer into the local API's problem+json responses (RFC 9457)."""

import logging
import re

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect

from econode.text.json_text import escape_json_bytes
from identity.errors import EconodeError
from node.api.redirects import find_methods, find_nearby
from node.problem import Problem
from node.schemas.answer import CHANGES

_ID_PATTERN = re.compile(r"\^\[0-9a-f(?:A-F)?\]\{(\d+),64\}")
"""Matches the pattern of a parameter that is an id, and captures its least number of digits."""


def answer_problems(app: FastAPI) -> None:
    """Install handlers on `app` that turn every exception into a problem+json response."""
    app.add_exception_handler(Problem, _answer_problem)
    app.add_exception_handler(EconodeError, _answer_refusal)
    app.add_exception_handler(HTTPException, _answer_http_error)
    app.add_exception_handler(RequestValidationError, _answer_invalid)
    app.add_exception_handler(ClientDisconnect, _answer_hang_up)
    app.add_exception_handler(Exception, _answer_fault)


async def answer_error(request: Request, error: Exception) -> Response:
    """The response to an exception of a handler that was called without FastAPI."""
    if isinstance(error, Problem):
        return _to_response(error)
    if isinstance(error, EconodeError):
        return await _answer_refusal(request, error)
    logging.getLogger("econode.api").error("a handler failed", exc_info=error)
    return await _answer_fault(request, error)


async def _answer_problem(_: Request, error: Exception) -> Response:
    assert isinstance(error, Problem)
    return _to_response(error)


async def _answer_refusal(_: Request, error: Exception) -> Response:
    """Respond to an error that a lower layer raised on purpose, with a message meant for users."""
    return _to_response(Problem("refused", str(error), status=409))


async def _answer_hang_up(_request: Request, _error: Exception) -> Response:
    """Nobody reads this response, but without it the server would log a fault of its own."""
    return _to_response(Problem("invalid-request", "the client hung up within its request"))


async def _answer_http_error(request: Request, error: Exception) -> Response:
    """Respond to a request that FastAPI itself rejects: unknown path, wrong method, bad query."""
    assert isinstance(error, HTTPException)
    redirect = find_nearby(request) if error.status_code == 404 else None
    if redirect is not None:
        return Response(status_code=307, headers={"location": redirect})
    kind = {404: "not-found", 405: "wrong-method"}.get(error.status_code, "invalid-request")
    response = _to_response(
        Problem(
            kind,
            f"{request.method} {request.url.path}: {error.detail}",
            remedy="/openapi.json lists all routes",
            status=error.status_code,
        )
    )
    if error.status_code == 405:
        methods = find_methods(request, request.scope["path"])
        response.headers["allow"] = ", ".join(sorted(methods))
    return response


async def _answer_invalid(_: Request, error: Exception) -> Response:
    """Respond to a request whose query or path parameter fails validation."""
    assert isinstance(error, RequestValidationError)
    first = error.errors()[0]
    field = str(first["loc"][-1])
    if id_match := _ID_PATTERN.match(first.get("ctx", {}).get("pattern", "")):
        detail = f"expected {id_match[1]} to 64 hex digits of an id, got {first['input']!r:.80}"
        remedy = "copy the id, or its beginning, from the list that shows it"
        return _to_response(Problem("invalid-request", detail, where=field, remedy=remedy))
    return _to_response(
        Problem(
            "invalid-request",
            f"invalid parameter {field}: {first['msg']}",
            where=field,
            remedy="see /openapi.json for the schema",
        )
    )


async def _answer_fault(request: Request, error: Exception) -> Response:
    """Respond to an unexpected exception in the node; the server logs the traceback."""
    remedy = "its log, node.log in its home, has the details"
    if request.method in CHANGES:
        remedy = (
            "it may have been carried out: check `econode ledger log` before you repeat it;"
            f" {remedy}"
        )
    return _to_response(
        Problem(
            "fault",
            f"{request.method} {request.url.path}: the node failed ({type(error).__name__})",
            remedy=remedy,
            status=500,
        )
    )


def _to_response(problem: Problem) -> Response:
    return Response(
        escape_json_bytes(msgspec.json.encode(problem.to_document())),
        status_code=problem.status,
        media_type="application/problem+json",
    )
