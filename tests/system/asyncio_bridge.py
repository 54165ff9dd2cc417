"""Stands in for trio-asyncio, which the first two releases import and Python 3.14 cannot run."""

import asyncio
import threading
from contextlib import asynccontextmanager
from contextvars import ContextVar

import trio

current_loop = ContextVar("loop", default=None)


@asynccontextmanager
async def open_loop():
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    with current_loop.set(loop):
        yield loop


def aio_as_trio(function, loop):
    async def call(*arguments):
        return await function(*arguments)

    async def wait(*arguments):
        future = asyncio.run_coroutine_threadsafe(call(*arguments), loop)
        return await trio.to_thread.run_sync(future.result)

    return wait
