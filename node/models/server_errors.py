"""Decides which errors of a seller's model server the buyer may read, and passes them on.

If the buyer's request caused the error, the buyer gets its status, code and message. The text of
any other error may reveal secrets of the server's owner, so it is shown only to that owner.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Literal

import msgspec

from econode.agents.calling import REJECTING_STATUSES
from node.calls.exchanges import Unpaid
from node.calls.market import replace_unprintable
from node.calls.orders import explain_rejection
from node.calls.products import CallFailed
from node.problem import Problem
from protocols.calls.messages import DETAIL_CHARS_MAX

ERROR_BYTES_MAX = 1 << 20
"""The largest error body that is read. vLLM repeats the request in the error that rejects it."""
_NOT_IMPLEMENTED = 501
_TEXT_FIELDS = ("type", "code", "param")
_NUMBER_FIELDS = ("code", "n_prompt_tokens", "n_ctx")
_TEXT_CHARS_MAX = 128
# llama.cpp and Ollama answer many mistakes of a request with status 500, and give them no code.
_REQUEST_PART_WORDS = (
    r"\b(input|prompt|request|message|role|content|context|tool|image|audio|schema|grammar|token)"
)
_FAULT_WORDS = (
    r"\b(not support|unsupported|too (large|long|many)|exceed|invalid|missing|expected|unknown"
    r"|empty|must|cannot|requires|only one)"
)
_ABOUT_REQUEST = re.compile(
    rf"{_REQUEST_PART_WORDS}.{{0,60}}{_FAULT_WORDS}|{_FAULT_WORDS}.{{0,60}}{_REQUEST_PART_WORDS}"
    r"|does not support|json\.exception|jinja"
    r"|failed to (parse|load image|decode image|tokenize)|schema conversion",
    re.IGNORECASE,
)
_ABOUT_SERVER = re.compile(
    r"memory|cuda|alloc|traceback|runner|load(ing)? (the )?model|permission|no such file|api.?key"
    r"|secret|password|quota|budget|rate.?limit|deadline|errno|connection|retries|upstream",
    re.IGNORECASE,
)
# Matches a URL, a Unix or Windows path, or an IPv4 address such as 10.0.0.1:8080.
_ADDRESS_OR_PATH = re.compile(
    r"\w+://\S+|(?<![\w/])(/[\w.@+-]+){2,}|\b[A-Z]:\\\S+|\b\d+(\.\d+){3}(:\d+)?"
)
_OVERFLOW = re.compile(r"context_length_exceeded|exceed_context_size|context length|context size")


class _Report(msgspec.Struct, frozen=True):
    status: Literal[400, 413, 415, 422, 500, 501]
    error: dict[str, str | int | None]


class ServerRejection(Problem):
    """A request that the model's server has rejected, with that server's `status` and `error`."""

    def __init__(self, status: int, error: Mapping[str, Any]) -> None:
        message = str(error.get("message") or "the model's server rejected the request")
        super().__init__("input-rejected", message, status=status)
        defaults = {"type": "invalid_request_error", "param": None, "code": None}
        self.error = defaults | dict(error) | {"message": message}


def is_overflow(error: Mapping[str, Any]) -> bool:
    """Whether an error means that the prompt exceeds the context. Each server says so its own
    way."""
    return any(_OVERFLOW.search(str(error.get(key))) for key in ("code", "type", "message"))


def explain_error(status: int | None, body: bytes, secrets: Mapping[str, str]) -> CallFailed:
    """The failure for a server's error. `status` is None for an error within a stream. `secrets`
    maps texts that the buyer must not see to their replacements."""
    error = _parse_error(body)
    message = str(error.get("message", ""))[: 4 * DETAIL_CHARS_MAX]
    code = error.get("code")
    effective_status = status or (code if type(code) is int else 500)
    is_buyer_mistake = (
        effective_status == 500
        and _ABOUT_REQUEST.search(message)
        and not _ABOUT_SERVER.search(message)
    )
    if effective_status not in (*REJECTING_STATUSES, _NOT_IMPLEMENTED) and not is_buyer_mistake:
        summary = f"answered {status}" if status else "sent an error"
        failed = CallFailed("failed", f"the seller's model server {summary}")
        failed.add_note(replace_unprintable(_redact(message, secrets)[:300]))
        return failed
    message = _redact(message, secrets)
    if is_buyer_mistake:
        message = _ADDRESS_OR_PATH.sub("[hidden]", message)
    safe_fields: dict[str, str | int | None] = {"message": message[:DETAIL_CHARS_MAX]}
    for key, value in error.items():
        if key in _TEXT_FIELDS and isinstance(value, str):
            safe_fields[key] = _redact(value, secrets)[:_TEXT_CHARS_MAX]
        elif key in _NUMBER_FIELDS and type(value) is int and 0 <= value < 1 << 62:
            safe_fields[key] = value
    safe_fields = {
        key: _drop_controls(value) if isinstance(value, str) else value
        for key, value in safe_fields.items()
    }
    return CallFailed(
        "rejected",
        message,
        report=msgspec.json.encode({"status": effective_status, "error": safe_fields}),
    )


def read_rejection(end: Unpaid) -> Problem:
    """The buyer's error for a rejected call: the server's own, if the seller has reported it."""
    try:
        report = msgspec.json.decode(end.report, type=_Report)
    except ValueError, RecursionError:
        return explain_rejection(end)
    error = {
        key: _drop_controls(value) if isinstance(value, str) else value
        for key, value in report.error.items()
    }
    return ServerRejection(report.status, error)


def _parse_error(body: bytes) -> dict[str, Any]:
    """Extract the fields of a server's error response. Servers differ: the error may or may not be
    nested under `error`, and may be an object or a plain message.
    """
    error: Any = body.decode(errors="replace")
    with suppress(ValueError, RecursionError):
        error = msgspec.json.decode(body)
    if isinstance(error, dict):
        error = error.get("error") or error
    if not isinstance(error, dict):
        return {"message": error}
    return {"message": error.get("detail", "")} | error


def _redact(text: str, secrets: Mapping[str, str]) -> str:
    for secret, replacement in secrets.items():
        text = text.replace(secret, replacement) if secret else text
    return text


def _drop_controls(text: str) -> str:
    """Replace control characters in untrusted text, so that a terminal can show it. Newlines
    stay."""
    return "\n".join(map(replace_unprintable, text.split("\n")))
