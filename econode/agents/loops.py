"""Runs the coroutines of async functions on a lasting event loop, for threads that wait for them.

All runs of a process share a loop, so that an agent's clients and pools live on between tasks.
Each run is a task of its own there, and its cancellation reaches no other.
"""

import asyncio
import contextvars
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import aclosing, suppress
from functools import cache, partial
from queue import SimpleQueue
from typing import Any, NamedTuple, Protocol

from econode.agents.runs import get_control

_Step = Callable[[], Awaitable[None]]
_starting = threading.Lock()


class RunInterrupted(Exception):
    """An async function has ended by a cancellation, for which its input is not to blame."""


class Loop(Protocol):
    """An event loop in another thread."""

    def start(self, step: _Step, end: Callable[[], None]) -> Callable[[], None]:
        """Run `step` with this thread's context variables, and call `end` however it ends. Returns
        the function that cancels it, from any thread."""

    async def pause(self) -> None:
        """Let the other tasks run."""


class _AsyncioLoop:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._tasks: set[asyncio.Future[None]] = set()
        """The loop itself holds its tasks only weakly."""

    def start(self, step: _Step, end: Callable[[], None]) -> Callable[[], None]:
        started: list[asyncio.Future[None]] = []

        def begin() -> None:
            started.append(task := asyncio.ensure_future(step()))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(lambda _: end())

        def cancel() -> None:
            with suppress(RuntimeError):  # the loop has closed
                self._loop.call_soon_threadsafe(lambda: started[0].cancel())

        self._loop.call_soon_threadsafe(begin)
        return cancel

    async def pause(self) -> None:
        await asyncio.sleep(0)


class _TrioLoop:
    def __init__(self) -> None:
        import trio

        self._trio = trio
        self._token = trio.lowlevel.current_trio_token()

    def start(self, step: _Step, end: Callable[[], None]) -> Callable[[], None]:
        trio = self._trio
        scope = trio.CancelScope()

        async def run() -> None:
            try:
                with scope:
                    await step()
            finally:
                end()

        def cancel() -> None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(scope.cancel)

        spawn = trio.lowlevel.spawn_system_task
        self._token.run_sync_soon(partial(spawn, run, context=contextvars.copy_context()))
        return cancel

    async def pause(self) -> None:
        await self._trio.lowlevel.checkpoint()


def get_running_loop() -> Loop:
    """The loop that runs the caller."""
    trio = sys.modules.get("trio")
    if trio is not None and trio.lowlevel.in_trio_task():
        return _TrioLoop()
    return _AsyncioLoop(asyncio.get_running_loop())


def find_shared_loop(function: Any) -> Loop:
    """This process's loop for a plain function: trio's if its module imports trio, unless the
    function itself names asyncio."""
    libraries = {name: _name_library(x) for name, x in getattr(function, "__globals__", {}).items()}
    names = getattr(getattr(function, "__code__", None), "co_names", ())
    used = {libraries.get(name, name) for name in names}
    is_trio = "trio" in used or ("asyncio" not in used and "trio" in libraries.values())
    with _starting:
        return _start_shared_loop(is_trio)


def _name_library(value: object) -> str:
    if isinstance(value, type(sys)):
        return value.__name__.partition(".")[0]
    owner = value if isinstance(value, type | type(_name_library)) else type(value)
    return str(owner.__module__).partition(".")[0]


@cache
def _start_shared_loop(is_trio: bool) -> Loop:
    started: SimpleQueue[Loop] = SimpleQueue()
    run = partial(_run_trio if is_trio else _run_asyncio, started.put)
    threading.Thread(target=contextvars.Context().run, args=(run,), daemon=True).start()
    return started.get()


def _run_trio(tell: Callable[[Loop], None]) -> None:
    import trio

    async def wait() -> None:
        tell(_TrioLoop())
        await trio.sleep_forever()

    trio.run(wait)


def _run_asyncio(tell: Callable[[Loop], None]) -> None:
    loop = asyncio.new_event_loop()
    tell(_AsyncioLoop(loop))
    while True:  # these two stop the loop when any task raises them
        with suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()


class _Raised(NamedTuple):
    error: BaseException


_END = object()


def await_on(loop: Loop, awaitable: Awaitable[Any]) -> Any:
    """Wait for an async function's result. Raises its exception, or RunInterrupted."""

    async def produce() -> AsyncGenerator[Any, None]:
        yield await awaitable

    (result,) = iterate_on(loop, produce())
    return result


def iterate_on(loop: Loop, pieces: AsyncGenerator[Any, None]) -> Generator[Any, None, None]:
    """Yield an async generator's pieces. One task runs all of it, as cancel scopes require.

    The waiting thread sends the pieces on, so that a slow buyer does not hold up the loop. It goes
    on only once the task has ended, so that no more than `jobs` of them are ever under way.
    """
    queue: SimpleQueue[Any] = SimpleQueue()
    is_complete = False

    async def pump() -> None:
        nonlocal is_complete
        try:
            async with aclosing(pieces):
                async for piece in pieces:
                    queue.put(piece)
                    await loop.pause()
            is_complete = True
        except BaseException as error:  # even SystemExit must end this run alone
            queue.put(_Raised(error))

    control, failure, item = get_control(), None, None
    with control.stopped_by(lambda: None):  # a thread that is interrupted could not cancel its task
        cancel = loop.start(pump, partial(queue.put, _END))
        try:
            with control.stopped_by(cancel):
                while (item := queue.get()) is not _END:
                    if isinstance(item, _Raised):
                        failure = item.error
                    else:
                        yield item
        finally:
            if item is not _END:
                cancel()
            while item is not _END:
                item = queue.get()
    if failure is not None and type(failure).__name__ not in ("CancelledError", "Cancelled"):
        raise failure
    if not is_complete:
        raise RunInterrupted("the function was cancelled") from failure
