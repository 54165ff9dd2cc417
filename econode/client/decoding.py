"""Fills in routes' paths, decodes responses into structs, and converts errors to Problems."""

import re
from typing import Any, TypeVar
from urllib import parse

import msgspec

from econode.errors import Error, NoAnswer, Refused
from econode.problem import Problem

T = TypeVar("T")


def fill_path(path: str, params: dict[str, Any]) -> str:
    """A route's path, with each `{name}` replaced by the value that is taken out of `params`."""
    return re.sub(r"{(\w+)}", lambda name: parse.quote(str(params.pop(name[1])), safe=""), path)


def decode_json(data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (ValueError, RecursionError) as error:  # ValueError also covers invalid UTF-8
        raise Problem(
            "unexpected-answer",
            f"the node's answer is not a {kind.__name__}: {error}",
            remedy="use the same version of Econode for the command and the node",
            status=502,
        ) from None


def convert_error(error: Error) -> Problem:
    kind = error.type
    remedy = error.remedy
    status = 503
    if isinstance(error, Refused):
        status = error.status
    elif isinstance(error, NoAnswer):
        kind, status = ("timeout", 504) if error.is_late else ("not-running", 503)
        remedy = "try again; `econode status` shows whether its committee makes progress"
    return Problem(kind, error.detail, where=error.where, remedy=remedy, status=status)
