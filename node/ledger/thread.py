"""Work in the thread of an aiosqlite connection, awaited from trio.

aiosqlite is written for asyncio. Connections are opened and closed on a private asyncio loop. A
detour through that loop costs more than most queries, so all other work is put into the thread's
queue directly, and wakes its caller itself.
"""

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any, Concatenate

import aiosqlite
import trio


@contextmanager
def _open_asyncio() -> Iterator[Callable[..., Awaitable[Any]]]:
    """A function that calls an asyncio function from trio, on a loop that runs in a worker thread
    for the length of each call. A call that has begun is not cancelled.

    The loop lasts for the whole block. A new loop would need file descriptors, and a connection
    must also close when the process has none left.
    """
    one_at_a_time = trio.CapacityLimiter(1)
    with closing(asyncio.new_event_loop()) as loop:

        async def run[T](function: Callable[..., Awaitable[T]], *arguments: Any) -> T:
            return await trio.to_thread.run_sync(
                lambda: loop.run_until_complete(function(*arguments)), limiter=one_at_a_time
            )

        yield run


async def run_in_thread[**P, T](
    connection: aiosqlite.Connection,
    work: Callable[Concatenate[sqlite3.Connection, P], T],
    *arguments: P.args,
    **keywords: P.kwargs,
) -> T:
    """Call `work` in the connection's thread. Raises ValueError if the connection is closed.

    If the caller is cancelled, the work still runs to its end.
    """
    if not connection._running:
        raise ValueError("the connection to the ledger's database is closed")
    database = connection._conn
    token = trio.lowlevel.current_trio_token()
    has_ended = trio.Event()
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(work(database, *arguments, **keywords))
        except BaseException as error:  # raised again in the caller
            errors.append(error)
        with suppress(trio.RunFinishedError):  # nobody waits any more
            token.run_sync_soon(has_ended.set)

    connection._tx.put_nowait((None, run))
    await has_ended.wait()
    if errors:
        raise errors.pop()
    return results[0]


def fetch_all(connection: sqlite3.Connection, sql: str, parameters: tuple[Any, ...]) -> list[Any]:
    return connection.execute(sql, parameters).fetchall()
