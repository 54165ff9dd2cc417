"""Converts errors of the model routes into the forms that OpenAI's and Anthropic's clients
expect."""

from node.models.nesting import Json
from node.models.server_errors import ServerRejection, is_overflow
from node.problem import Problem
from node.routes.route import ANTHROPIC

_STATUSES = {"limit-reached": 429, "insufficient-credits": 429, "input-rejected": 400}
_CODES = {
    "limit-reached": "insufficient_quota",
    "insufficient-credits": "insufficient_quota",
    "too-many-requests": "rate_limit_exceeded",
    "unauthorised": "invalid_api_key",
}
_TYPES = {401: "authentication_error", 403: "permission_error", 429: "rate_limit_error"}
_ANTHROPIC_TYPES = _TYPES | {404: "not_found_error", 413: "request_too_large"}


def describe_error(problem: Problem) -> tuple[int, Json]:
    """The status of a failure, and its `error` in the OpenAI API."""
    if isinstance(problem, ServerRejection):
        return problem.status, problem.error
    status = _STATUSES.get(problem.type, problem.status)
    default_type = "server_error" if status >= 500 else "invalid_request_error"
    return status, {
        "message": "; ".join(filter(None, (problem.detail.rstrip("."), problem.remedy))),
        "type": _TYPES.get(status, default_type),
        "param": problem.where if problem.where and problem.status in (400, 404) else None,
        "code": _CODES.get(problem.type, problem.type.replace("-", "_")),
    }


def wrap_error(path: str, status: int, error: Json) -> Json:
    """The error response's body, in the form of the API that `path` belongs to."""
    if path.startswith(ANTHROPIC):
        return wrap_for_anthropic(status, error)
    return {"error": error}


def wrap_for_anthropic(status: int, error: Json) -> Json:
    """An error in Anthropic's form. That API has no error codes: its clients recognise a prompt
    that is too long by the message's first words."""
    default_type = "api_error" if status >= 500 else "invalid_request_error"
    message = ("prompt is too long: " if is_overflow(error) else "") + error["message"]
    return {
        "type": "error",
        "error": {"type": _ANTHROPIC_TYPES.get(status, default_type), "message": message},
    }
