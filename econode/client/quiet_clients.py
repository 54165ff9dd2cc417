"""The httpx clients of the transports, which do not log their requests."""

from typing import Any

import httpx

from econode.client.quiet import unlogged


class QuietClient(httpx.Client):
    def send(self, request: httpx.Request, **options: Any) -> httpx.Response:
        with unlogged():
            return super().send(request, **options)


class QuietAsyncClient(httpx.AsyncClient):
    async def send(self, request: httpx.Request, **options: Any) -> httpx.Response:
        with unlogged():
            return await super().send(request, **options)
