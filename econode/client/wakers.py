"""Lets a background thread wake the thread, or the task of asyncio or trio, that waits for it."""

import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

Schedule = Callable[..., object]
"""A function that has another one called with the further arguments."""


def _call_now(function: Callable[..., object], *arguments: object) -> None:
    function(*arguments)


class Waker:
    """One wait of a thread. `wake_all` ends it, also before it has begun."""

    from_outside: Schedule = staticmethod(_call_now)
    """Makes a call for another thread, where the waiter runs."""
    when_idle: Schedule = staticmethod(_call_now)
    """Makes a call for the waiter, after the tasks that are ready beside it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    async def wait(self, timeout_s: float) -> None:
        self._lock.acquire(timeout=min(timeout_s, threading.TIMEOUT_MAX))

    def _wake(self) -> None:
        self._lock.release()


class _AsyncioWaker(Waker):
    def __init__(self, loop: Any) -> None:
        self._loop, self._future = loop, loop.create_future()
        self.from_outside, self.when_idle = loop.call_soon_threadsafe, loop.call_soon

    async def wait(self, timeout_s: float) -> None:
        timer = self._loop.call_later(timeout_s, self._wake)
        try:
            await self._future
        finally:
            timer.cancel()

    def _wake(self) -> None:
        if not self._future.done():
            self._future.set_result(None)


class _TrioWaker(Waker):
    def __init__(self, trio: Any) -> None:
        self._trio, self._event = trio, trio.Event()
        self.from_outside = self.when_idle = trio.lowlevel.current_trio_token().run_sync_soon

    async def wait(self, timeout_s: float) -> None:
        with self._trio.move_on_after(timeout_s):
            await self._event.wait()

    def _wake(self) -> None:
        self._event.set()


def make_waker(is_async: bool) -> Waker:
    """A waker for the running task if `is_async`, else for the running thread."""
    if not is_async:
        return Waker()
    trio = sys.modules.get("trio")
    if trio is not None and trio.lowlevel.in_trio_task():
        return _TrioWaker(trio)
    return _AsyncioWaker(sys.modules["asyncio"].get_running_loop())


def wake_all(wakers: Iterable[Waker]) -> None:
    """End these waits, each at most once. Those of one event loop disturb it only once."""
    by_loop = defaultdict[Schedule, list[Waker]](list)
    for waker in wakers:
        by_loop[waker.from_outside].append(waker)
    for schedule, together in by_loop.items():
        with suppress(RuntimeError):  # the loop has ended, and its tasks with it
            schedule(_wake_each, together)


def _wake_each(wakers: Iterable[Waker]) -> None:
    for waker in wakers:
        waker._wake()
