"""Writes a streamed answer to its client, and keeps the stream alive while the model is silent."""

from typing import Protocol

import trio

from node.models.answers import ResponseFormat

KEEP_ALIVE_SECONDS = 5.0
BEGIN_SECONDS = 30.0
"""The longest wait before the response's headers are sent. They are normally held back until the
model's server has accepted the request, so that an earlier failure can still be reported by an HTTP
status.
"""


class Outlet(Protocol):
    """The response that a stream is written to."""

    has_begun: bool

    async def write(self, data: bytes) -> None: ...


class ResponseStream:
    """One streamed response. The call passes its output to `write_lines`, while `keep_alive` runs
    concurrently and fills long silences."""

    def __init__(self, outlet: Outlet, response_format: ResponseFormat) -> None:
        self._outlet = outlet
        self._format = response_format
        self._write_lock = trio.Lock()
        self._keep_alive_at = trio.current_time() + BEGIN_SECONDS

    async def write_lines(self, lines: list[bytes]) -> None:
        async with self._write_lock:
            if (data := self._format.convert_lines(lines)) or not self._outlet.has_begun:
                await self._write(data)

    async def keep_alive(self) -> None:
        """Run until `stop` cancels it."""
        while True:
            await trio.sleep_until(
                min(self._keep_alive_at, trio.current_time() + KEEP_ALIVE_SECONDS)
            )
            async with self._write_lock:
                if trio.current_time() >= self._keep_alive_at:
                    await self._write(self._format.keep_alive())

    async def stop(self, scope: trio.CancelScope) -> None:
        """Cancel `keep_alive`, but not in the middle of an event."""
        async with self._write_lock:
            scope.cancel()

    async def _write(self, data: bytes) -> None:
        await self._outlet.write(data)
        self._keep_alive_at = trio.current_time() + KEEP_ALIVE_SECONDS
