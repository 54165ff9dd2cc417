"""An HTTP response that is produced while the client waits, and is cancelled if it disconnects."""

from collections.abc import Awaitable, Callable, Mapping

import trio
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from node.problem import Problem

HANG_UP = "econode.hang_up"
"""The key of a cancel scope in a request's scope, if its server cancels that when the client hangs
up. That spares each response a task that watches the connection."""


class ResponseWriter:
    """Sends one response, whole or in pieces."""

    def __init__(self, send: Send, headers: Mapping[str, str]) -> None:
        self._send = send
        self._headers = headers
        self.has_begun = False

    async def write(self, data: bytes) -> None:
        """Send a piece now. After that a failure cannot change the status."""
        if not self.has_begun:
            await self._begin({"x-accel-buffering": "no"})  # or nginx holds the pieces back
        await self._send({"type": "http.response.body", "body": data, "more_body": True})

    async def end(
        self, data: bytes, headers: Mapping[str, str] | None = None, status: int = 200
    ) -> None:
        """Send the last piece. `headers` and `status` apply only if nothing was sent before."""
        if not self.has_begun:
            await self._begin({**(headers or {}), "content-length": str(len(data))}, status)
        await self._send({"type": "http.response.body", "body": data})

    async def _begin(self, headers: Mapping[str, str], status: int = 200) -> None:
        self.has_begun = True
        raw = [(k.encode(), v.encode()) for k, v in {**self._headers, **headers}.items()]
        await self._send({"type": "http.response.start", "status": status, "headers": raw})


class CancellableResponse(Response):
    """A response that `produce` writes to a `ResponseWriter`. The request's body must have been
    read.

    If `produce` raises Problem, that becomes the response. If sending has already begun, the
    connection ends without the last chunk instead, which HTTP clients report as an error.
    """

    def __init__(
        self,
        produce: Callable[[ResponseWriter], Awaitable[None]],
        media: str,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__()
        self._produce = produce
        self._response_headers = {"content-type": media, **(headers or {})}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        outlet = ResponseWriter(send, self._response_headers)
        if HANG_UP in scope:
            with scope[HANG_UP]:
                await self._produce(outlet)
            return
        problem = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_watch, receive, nursery.cancel_scope)
            try:
                await self._produce(outlet)
            except Problem as raised:  # the nursery would wrap it in an exception group
                problem = raised
            nursery.cancel_scope.cancel()
        if problem is not None and not outlet.has_begun:
            raise problem


async def _watch(receive: Receive, scope: trio.CancelScope) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
    scope.cancel()
