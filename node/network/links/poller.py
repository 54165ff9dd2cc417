"""Reads all readable sockets in one pass, without waking a task for each.

Messages from several members are then handled together: the resulting votes share one disk sync,
and the replies share one frame.
"""

import selectors
import time
from collections.abc import Callable

import trio

BUSY_SECONDS, STALL_SECONDS = 0.0005, 0.005
"""If a pass over the sockets took between these two times, more data has usually arrived meanwhile,
so the sockets are polled again at once (at most ROUNDS_MAX passes).
"""
ROUNDS_MAX = 4


class Polled:
    """One polled socket, with two callbacks that must not block.

    `read` gets the time whenever the socket is readable. `after` is called once all readable
    sockets have been read.
    """

    def __init__(self, fd: int, read: Callable[[float], None], after: Callable[[], None]) -> None:
        self.read = read
        self.after = after
        self._fd = fd
        self._selector = _get_or_start_selector()
        self._has_ended = trio.Event()
        self._error: Exception | None = None
        if (former := self._selector.get_map().get(fd)) is not None:
            former.data.end()  # a closed socket had this file descriptor before
        self._selector.register(fd, selectors.EVENT_READ, self)

    async def wait(self) -> None:
        """Wait until `end` is called. Raises any error of `read` or `after`."""
        try:
            await self._has_ended.wait()
        finally:
            self.end()
        if self._error is not None:
            raise self._error

    def end(self, error: Exception | None = None) -> None:
        """Stop polling the socket. Call this before the socket is closed."""
        if not self._has_ended.is_set():
            self._error = error
            self._has_ended.set()
            self._selector.unregister(self._fd)


_SELECTOR = trio.lowlevel.RunVar[selectors.DefaultSelector | None]("selector", None)


def _get_or_start_selector() -> selectors.DefaultSelector:
    selector = _SELECTOR.get()
    if selector is None:
        selector = selectors.DefaultSelector()
        _SELECTOR.set(selector)
        trio.lowlevel.spawn_system_task(_poll, selector)
    return selector


async def _poll(selector: selectors.DefaultSelector) -> None:
    fd = selector.fileno()  # type: ignore[attr-defined]
    with selector:
        while True:
            await trio.lowlevel.wait_readable(fd)
            for _ in range(ROUNDS_MAX):
                began = time.perf_counter()
                _read_all([key.data for key, _ in selector.select(0)])
                if not BUSY_SECONDS < time.perf_counter() - began < STALL_SECONDS:
                    break


def _read_all(ready: list[Polled]) -> None:
    now = trio.current_time()
    for polled in ready:
        try:
            polled.read(now)
        except Exception as error:  # it ends that socket, and no other
            polled.end(error)
    for polled in ready:
        try:
            polled.after()
        except Exception as error:  # likewise
            polled.end(error)
