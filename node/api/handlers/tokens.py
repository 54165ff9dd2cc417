"""HTTP handlers of the local API for its access tokens. Only the node's owner may use them."""

from collections.abc import Callable
from typing import Annotated

from fastapi import Path, Request, Response
from msgspec.structs import replace

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.api.node_service import NodeService
from node.grants.records import Grant, SpaceLookup
from node.machine.clock import read_clock_ms
from node.pages import cut_page
from node.problem import Problem
from node.routes import core as routes
from node.schemas.tokens import KEPT_NAME, RUNS_CODE, Token, TokenMade, TokenOrder, Tokens

TokenName = Annotated[str, Path(min_length=1, max_length=64, description="The token's name.")]


class TokenHandlers(Handlers):
    """Handles the requests that create, list and revoke access tokens for the local API."""

    def __init__(self, node: NodeService, end_streams: Callable[[Grant], None]) -> None:
        super().__init__(node)
        self._end_streams = end_streams

    @handles(routes.MAKE_TOKEN)
    async def _make(self, request: Request) -> Response:
        """Create an access token for this node's API.

        The body is a `TokenOrder`. A repeat with the same `Idempotency-Key` returns the secret
        again until the node stops, and `done-already` after that.
        """
        order = parse(await request.body(), TokenOrder)
        _check_spending_limit(order)
        _check_spaces(order)
        spaces = tuple(self._node.services[SpaceLookup].identify(space) for space in order.spaces)
        if order.kept:
            _check_kept(order)
            grant = await self._node.grants.set_kept(replace(order, spaces=spaces))
            return answer(TokenMade(secret="", token=_describe(grant)))
        secret, grant = await self._node.grants.make(replace(order, spaces=spaces))
        return answer(TokenMade(secret=secret, token=_describe(grant)))

    @handles(routes.TOKENS)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the API's access tokens that are not revoked, sorted by name, with the credits that
        each has spent."""
        tokens = [_describe(grant) for grant in self._node.grants.list()]
        page, next_cursor = cut_page(tokens, lambda token: token.name, limit, cursor)
        return answer(Tokens(tokens=page, next=next_cursor))

    @handles(routes.REVOKE_TOKEN)
    async def _revoke(self, name: TokenName) -> Response:
        """Revoke an access token, and close the event streams that were opened with it. Work that
        was already started with the token continues."""
        grant = await self._node.grants.revoke(name)
        self._end_streams(grant)
        return answer(_describe(grant))


def _check_spending_limit(order: TokenOrder) -> None:
    """Raise Problem if the token's spending limit or period is meaningless, such as a limit on a
    read-only token.
    """
    if order.limit is not None and order.may == "read":
        raise Problem(
            "invalid-request",
            "a read-only API token cannot spend credits, so it cannot have a spending limit",
            where="limit",
            remedy="leave the limit out, or give it the right `models`, `trade` or `operate`",
        )
    if order.limit is None and order.period is not None:
        raise Problem(
            "invalid-request",
            "a period needs a limit: give the credits that the API token may spend in each period",
            where="period",
        )


def _check_spaces(order: TokenOrder) -> None:
    if order.spaces and order.may == "models":
        raise Problem(
            "invalid-request",
            "an API token for models cannot use the notes of a space",
            where="spaces",
            remedy="leave the spaces out, and make a second token for them that may read or trade",
        )


def _check_kept(order: TokenOrder) -> None:
    if (order.name, order.may, order.duration_ms, order.origins) != (KEPT_NAME, "trade", None, ()):
        raise Problem(
            "invalid-request",
            f"the kept token is named {KEPT_NAME!r}, may trade, and has no expiry and no origins",
            where="kept",
            remedy="order it so; for other terms make another token, and give it as ECONODE_TOKEN",
        )


def _describe(grant: Grant) -> Token:
    return Token(
        name=grant.name,
        may=grant.may,
        limit=grant.limit,
        period=grant.period,
        spent=grant.spent,
        reserved=grant.reserved,
        created_ms=grant.created_ms,
        began_ms=grant.began_ms,
        expires_ms=grant.expires_ms,
        used_ms=grant.used_ms,
        expired=grant.has_expired(read_clock_ms()),
        spaces=grant.spaces,
        origins=grant.origins,
        runs_code=grant.may in RUNS_CODE,
        kept=grant.is_kept,
    )
