"""Changes when Hypercorn ends requests and connections.

- A client's hang-up ends its request, since that must stop a paid model and its bill at once.
- An aborted response closes its connection, which is the client's only sign of it.
- A stop waits for the requests under way. Hypercorn itself waits only for the lifespan.
"""

from contextlib import suppress

import h11
import trio
from hypercorn.events import Closed
from hypercorn.protocol.h11 import H11Protocol
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.utils import ClientDisconnectedError
from starlette.types import ASGIApp, Message, Receive, Scope, Send

_read_data = TCPServer._read_data
_maybe_recycle = H11Protocol._maybe_recycle
_POLL_SECONDS = 0.01


def patch_server(app: ASGIApp) -> ASGIApp:
    """Patch Hypercorn, and wrap `app`, which then learns of a hang-up only by `receive`."""
    TCPServer._read_data = _read_to_end  # type: ignore[method-assign]
    H11Protocol._maybe_recycle = _recycle_or_close  # type: ignore[method-assign]
    under_way = 0

    async def serve_lifespan(receive: Receive, send: Send) -> None:
        await receive()
        await send({"type": "lifespan.startup.complete"})
        await receive()
        while under_way:  # the server's `graceful_timeout` ends them
            await trio.sleep(_POLL_SECONDS)
        await send({"type": "lifespan.shutdown.complete"})

    async def wrapped(scope: Scope, receive: Receive, send: Send) -> None:
        nonlocal under_way
        if scope["type"] == "lifespan":
            await serve_lifespan(receive, send)
            return

        async def send_if_connected(message: Message) -> None:
            with suppress(ClientDisconnectedError):  # a handler must still record its change
                await send(message)

        # From version 2.4 on, Starlette would count on that error.
        asgi = {**scope["asgi"], "spec_version": "2.3"}
        under_way += 1
        try:
            await app({**scope, "asgi": asgi}, receive, send_if_connected)
        finally:
            under_way -= 1

    return wrapped


async def _read_to_end(self: TCPServer) -> None:
    await _read_data(self)
    await self.protocol.handle(Closed())


async def _recycle_or_close(self: H11Protocol) -> None:
    if self.stream is not None:  # the request has ended, but its response may not be written yet
        return
    if self.connection.our_state is h11.DONE and self.connection.their_state is h11.DONE:
        await _maybe_recycle(self)
    else:
        await self.can_read.set()
        await self.send(Closed())
