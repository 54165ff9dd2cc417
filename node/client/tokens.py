"""A synchronous client of the local API's routes for access tokens. They need the owner's token."""

from node.client.http import HttpClient
from node.routes import core as routes
from node.schemas import tokens as service


class TokenClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def make(
        self,
        name: str,
        may: str,
        limit: int | None = None,
        period: str | None = None,
        duration_ms: int | None = None,
        spaces: tuple[str, ...] = (),
        origins: tuple[str, ...] = (),
    ) -> service.TokenMade:
        order = {"name": name, "may": may, "limit": limit, "period": period}
        order |= {"duration_ms": duration_ms}
        return self._client.call(routes.MAKE_TOKEN, order | {"spaces": spaces, "origins": origins})

    def set_kept(
        self, limit: int | None, period: str | None, spaces: tuple[str, ...], allow: bool
    ) -> service.TokenMade:
        order = {"name": service.KEPT_NAME, "may": "trade", "limit": limit, "period": period}
        kept = "allow" if allow else "change"
        return self._client.call(routes.MAKE_TOKEN, order | {"spaces": spaces, "kept": kept})

    def list(self) -> service.Tokens:
        return self._client.call_pages(routes.TOKENS, "tokens")

    def revoke(self, name: str) -> service.Token:
        return self._client.call(routes.REVOKE_TOKEN, name=name)
