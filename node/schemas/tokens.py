"""Answers and requests of the local API about its tokens."""

from typing import Annotated, Literal, get_args

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer

May = Literal["read", "trade", "operate"]
"""What a token may do; each includes the one before it."""
Period = Literal["hour", "day", "week"]
PERIODS_MS: dict[Period, int] = {"hour": 3_600_000, "day": 86_400_000, "week": 604_800_000}
RIGHTS: tuple[May, ...] = get_args(May)
EXPIRES_MS_MAX = 3_650 * 86_400_000


class TokenOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request for a token that ends after `duration_ms`, or never. It may spend `limit` credits
    in each `period`, or in all if there is none; without `limit` all that the node has."""

    name: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9._-]{1,64}$")]
    may: May
    limit: Positive | None = None
    period: Period | None = None
    duration_ms: Annotated[int, msgspec.Meta(ge=1, le=EXPIRES_MS_MAX)] | None = None


class Token(Answer, frozen=True):
    """A token, without its secret. `spent` counts since the present period began, at `began_ms`;
    `reserved` is what requests under way may still cost. Both count against `limit`."""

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


class TokenMade(Answer, frozen=True):
    """A new token. `secret` is what requests send; it is told this once."""

    secret: str
    token: Token


class Tokens(Answer, frozen=True):
    """Tokens by name, but none that was revoked."""

    tokens: tuple[Token, ...]
    next: str | None = None
