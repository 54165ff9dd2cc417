"""API schemas for the access tokens of the node's local API."""

from typing import Annotated, Literal, get_args

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer

May = Literal["read", "models", "trade", "operate"]
"""A token's access level. `trade` and `operate` include the levels before them.

`models` only lists and calls models, and does not include `read`.
"""
RUNS_CODE: tuple[May, ...] = ("trade", "operate")
"""The levels that can run code on other machines, with all that those grant to this node."""
Period = Literal["hour", "day", "week"]
PERIODS_MS: dict[Period, int] = {"hour": 3_600_000, "day": 86_400_000, "week": 604_800_000}
RIGHTS: tuple[May, ...] = get_args(May)
EXPIRES_MS_MAX = 3_650 * 86_400_000
KEPT_NAME = "mcp-default"
"""The name of the token that the node keeps for MCP servers which were given none."""
_Space = Annotated[
    str, msgspec.Meta(pattern="^([1-9A-HJ-NP-Za-km-z]{40,64}/)?[A-Za-z0-9][A-Za-z0-9._-]{0,47}$")
]
_Origin = Annotated[
    str, msgspec.Meta(pattern=r"^[a-z][a-z0-9+.-]*://[a-z0-9._:\[\]-]+$", max_length=256)
]


class TokenOrder(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A request to create an API access token, optionally with an expiry and a spending limit.

    It expires after `duration_ms`, or never. It may spend `limit` credits per `period`, or in total
    if there is no period. Without `limit`, it may spend all of the node's credits. It opens
    the notes and documents of the `spaces` that it names, and of no others. The node must hold
    them; the token keeps their addresses. Web pages of the `origins` that it names, such as
    http://localhost:5173, may call models with it.

    With `kept`, the order instead sets the `limit`, `period` and `spaces` of the token
    `mcp-default`, which has no secret, and always a limit. Only `allow` undoes its revocation.
    """

    name: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9._-]{1,64}$")]
    may: May
    limit: Positive | None = None
    period: Period | None = None
    duration_ms: Annotated[int, msgspec.Meta(ge=1, le=EXPIRES_MS_MAX)] | None = None
    spaces: Annotated[tuple[_Space, ...], msgspec.Meta(max_length=64)] = ()
    origins: Annotated[tuple[_Origin, ...], msgspec.Meta(max_length=64)] = ()
    kept: Literal["change", "allow"] | None = None


class Token(Answer, frozen=True):
    """Describes an API access token and the credits that it has spent, without its secret.

    `spent` counts from the start of the current period, `began_ms`. `reserved` is the most that
    pending requests may still cost. Both count against `limit`. With `runs_code`, its level allows
    running code on other machines, with all that those grant to this node. The `kept` one is that
    of MCP servers which were given none. It also opens all spaces but `private`.
    """

    name: str
    may: May
    limit: int | None
    period: Period | None
    spent: int
    reserved: int
    created_ms: int
    began_ms: int
    expires_ms: int | None = None
    used_ms: int | None = None
    expired: bool = False
    spaces: tuple[str, ...] = ()
    origins: tuple[str, ...] = ()
    runs_code: bool = False
    kept: bool = False


class TokenMade(Answer, frozen=True):
    """A newly created API access token. `secret` is the bearer token for requests; it is shown only
    once."""

    secret: str
    token: Token


class Tokens(Answer, frozen=True):
    """The API access tokens that have not been revoked, sorted by name."""

    tokens: tuple[Token, ...]
    next: str | None = None
