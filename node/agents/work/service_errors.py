"""Reads the errors that an owner's HTTP service reports in the body of a response."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec

from econode.agents.calling import DETAIL_CHARS_MAX, RunFailed

_INPUT_CODES = frozenset((-32700, -32600, -32601, -32602, -32005))
"""The JSON-RPC errors that blame the request, which the buyer wrote. The last one is A2A's, for an
unsupported media type."""
_REJECTING_STATES = frozenset(("rejected", "input-required"))
_FAILED_STATES = frozenset(("failed", "canceled", "auth-required"))
_CONTAINER_ERRORS = frozenset(
    f"{kind}_type"
    for kind in ("model_attributes", "model", "dataclass", "dict", "list", "tuple", "set")
)
"""Pydantic's errors for a value that is no object or array at all."""
_EVENT_END = re.compile(rb"\r?\n\r?\n")
_EVENT_DATA = re.compile(rb"^data:(.*)", re.MULTILINE)


class _FieldError(msgspec.Struct):
    type: str
    loc: list[str | int]
    msg: str


class _FieldErrors(msgspec.Struct):
    detail: list[_FieldError]


class InvalidFields(RunFailed):
    """A rejection in FastAPI's form, which lists the invalid fields of a request."""

    is_body_unparsed = False
    """Whether the route needs an object or array, and got none. Its function has then not run."""


def read_invalid_fields(body: bytes) -> InvalidFields | None:
    """Convert the body of a response with status 422; None if it is not in FastAPI's form.

    FastAPI repeats the input with each field, which would push later fields out of the message.
    """
    try:
        errors = msgspec.json.decode(body, type=_FieldErrors).detail
    except ValueError, RecursionError:
        return None
    if not errors:
        return None
    fields = "; ".join(f"{'.'.join(map(str, error.loc))}: {error.msg}" for error in errors)
    detail = f"the service answered 422: {fields[:DETAIL_CHARS_MAX]}"
    failed = InvalidFields("refused", detail, rejection="http 422")
    failed.is_body_unparsed = all(
        error.loc == ["body"] and error.type in _CONTAINER_ERRORS for error in errors
    )
    return failed


def find_protocol_error(body: bytes, content_type: str) -> RunFailed | None:
    """Return the failure that a JSON-RPC response reports under a successful HTTP status, if any.

    A batch is a result if any of its requests succeeded. An event stream is none if any of its
    events is an error.
    """
    if b'"jsonrpc"' not in body:
        return None
    is_stream = content_type.lower().startswith("text/event-stream")
    for text in _split_events(body) if is_stream else [body]:
        with suppress(ValueError, RecursionError):
            document = msgspec.json.decode(text)
            batch = document if isinstance(document, list) else [document]
            failures = [_read_response(response) for response in batch]
            if failures and all(failures):
                return failures[0]
    return None


def _split_events(body: bytes) -> Iterator[bytes]:
    for event in _EVENT_END.split(body):
        yield b"\n".join(_EVENT_DATA.findall(event))


def _read_response(response: Any) -> RunFailed | None:
    """The server's message is passed on only with a rejection. Others may hold its secrets."""
    match response:
        case {"jsonrpc": "2.0", "error": {"code": int(code)} as error}:
            detail = f"the service answered with the JSON-RPC error {code}"
            if code not in _INPUT_CODES:
                return RunFailed("refused", detail)
            detail += f": {str(error.get('message', ''))[:DETAIL_CHARS_MAX]}"
            return RunFailed("refused", detail, rejection=f"json-rpc {code}")
        case {"jsonrpc": "2.0", "result": {"isError": True, "content": list()}}:
            return RunFailed("refused", "the service answered with the error of an MCP tool")
        case {
            "jsonrpc": "2.0",
            "result": {"task": {"status": {"state": str(state)}}}
            | {"statusUpdate": {"status": {"state": str(state)}}}
            | {"contextId": str(), "status": {"state": str(state)}},
        }:
            state = state.removeprefix("TASK_STATE_").lower().replace("_", "-")
            detail = f"the service answered with an A2A task in the state {state}"
            if state in _REJECTING_STATES:
                return RunFailed("refused", detail, rejection=f"a2a {state}")
            if state in _FAILED_STATES:
                return RunFailed("refused", detail)
    return None
