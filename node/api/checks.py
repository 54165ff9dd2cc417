"""Checks of the local API's query and path parameters; the OpenAPI document states the same
limits."""

from typing import Annotated

from fastapi import Path, Query
from pydantic import BeforeValidator

from identity.schema import U63_MAX
from node.pages import is_hex
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from node.schemas.tasks import PREFIX_MIN

NAME_CHARS_MAX = 64
CURSOR_CHARS_MAX = 1_024
COMMITTEE_CHARS_MAX = 256
PEER_ID_CHARS_MAX = 64
PAGE_MAX = 1_000
"""The most items on a page, unless a route sets another limit."""

CommitteeName = Annotated[
    str,
    Query(
        min_length=1, max_length=COMMITTEE_CHARS_MAX, description="The committee's name, or its id."
    ),
]
Prefix = Annotated[
    str,
    Path(
        pattern=f"^[0-9a-fA-F]{{{PREFIX_MIN},64}}$",
        description="The id, or a unique prefix of its hex digits.",
    ),
]
TaskName = Annotated[
    str,
    Path(
        pattern=f"^[0-9a-fA-F]{{{PREFIX_MIN},64}}(\\.[0-9]{{1,5}})?$",
        description="The task's id, or a unique prefix of it; with `.NUMBER`, that item of a pack.",
    ),
]
PeerId = Annotated[
    str,
    Query(
        pattern=f"^[1-9A-HJ-NP-Za-km-z]{{1,{PEER_ID_CHARS_MAX}}}$",
        description="An account's PeerId.",
    ),
]
Cursor = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=CURSOR_CHARS_MAX,
        description="The `next` of the previous page; omit it for the first page.",
    ),
]
HexCursor = Annotated[
    str | None,
    Query(
        pattern="^([0-9a-f]{2}){1,32}$",
        description="The `next` of the previous page; omit it for the first page.",
    ),
]


def check_digits(value: object) -> object:
    """Reject anything but digits: FastAPI reads 1.000 as 1, though it may well mean a thousand."""
    if isinstance(value, str) and not (value.isascii() and value.lstrip("-").isdigit()):
        raise ValueError("a whole number may contain only digits")
    return value


Limit = Annotated[
    int,
    Query(ge=1, le=PAGE_MAX, description="Maximum number of items on the page."),
    BeforeValidator(check_digits),
]
Position = Annotated[
    int,
    Query(alias="from", ge=0, le=U63_MAX, description="A position in the committee's log."),
    BeforeValidator(check_digits),
]
Amount = Annotated[int, Query(ge=0, le=U63_MAX), BeforeValidator(check_digits)]
Name = Annotated[str, Query(min_length=1, max_length=NAME_CHARS_MAX)]
Proof = Annotated[
    bool,
    Query(
        description="Respond with a Proven instead: the data that a quorum has certified, with its"
        " proof."
    ),
]


def invalid(field: str, wanted: str) -> Problem:
    return Problem("invalid-request", f"{field} must be {wanted}", where=field)


def check_peer(field: str, text: str) -> str:
    """Return `text`. Raises Problem unless it is the PeerId of an Ed25519 key."""
    read_peer_id(text, field)
    return text


def check_prefix(prefix: str) -> str:
    """Return an id's hex prefix in lower case. Raises Problem if it is too short or not hex."""
    prefix = prefix.lower()
    if len(prefix) < PREFIX_MIN or not is_hex(prefix):
        raise invalid("the id", f"{PREFIX_MIN} to 64 hex digits: the whole id, or its beginning")
    return prefix
