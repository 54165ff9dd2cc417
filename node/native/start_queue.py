"""Lets only a few sandboxes start at a time.

A start is bound by the processor. Many starts at once would all end when the last one does, while
in a queue the first sandboxes already run calls.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from node.machine.turn import PackTurns

WAIT_SECONDS_MAX = 30.0
"""After this wait a sandbox starts anyway, so that stalled starts cannot hold up the others."""


class StartQueue:
    """Admits `width` starts at a time, in the order of their arrival."""

    def __init__(self, width: int) -> None:
        self._places = trio.Semaphore(width)

    @asynccontextmanager
    async def admit(self, turn: PackTurns | None) -> AsyncIterator[None]:
        """Wait for a place, and hold it during the block.

        A frozen turn waits without a place: a process that is stopped at its very start could
        outlive the node.
        """
        while True:
            async with self._hold_place():
                if turn is None or not turn.is_frozen:
                    yield
                    return
            await turn.wait_until_thawed()

    @asynccontextmanager
    async def _hold_place(self) -> AsyncIterator[None]:
        with trio.move_on_after(WAIT_SECONDS_MAX) as waiting:
            await self._places.acquire()
        try:
            yield
        finally:
            if not waiting.cancelled_caught:
                self._places.release()
