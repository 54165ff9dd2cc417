"""A synchronous client of the local API's routes for webhooks. They need the owner's token."""

from collections.abc import Sequence

from node.client.http import HttpClient
from node.extras.hooks import routes
from node.extras.hooks.schemas import Hook, HookMade, Hooks


class HookClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def add(self, url: str, topics: Sequence[str], name: str | None = None) -> HookMade:
        order = {"url": url, "topics": topics, "name": name}
        return self._client.call(routes.ADD, order)

    def list(self) -> Hooks:
        return self._client.call_pages(routes.LIST, "hooks")

    def remove(self, name: str) -> Hook:
        return self._client.call(routes.REMOVE, name=name)
