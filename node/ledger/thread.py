"""Work in the thread of an aiosqlite connection, awaited from trio.

Through asyncio a call takes some eight turns of two event loops, which cost more than most queries.
So the work is put into the thread's queue directly, and wakes its caller itself.
"""

import sqlite3
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Concatenate, ParamSpec, TypeVar

import aiosqlite
import trio

P = ParamSpec("P")
T = TypeVar("T")


async def run_in_thread(
    connection: aiosqlite.Connection,
    work: Callable[Concatenate[sqlite3.Connection, P], T],
    *arguments: P.args,
    **keywords: P.kwargs,
) -> T:
    """What `work` returns or raises. If the caller is cancelled, the work still goes on to its
    end. Raises ValueError for a connection that is closed."""
    if not connection._running:
        raise ValueError("the connection is closed")
    database, token, has_ended = connection._conn, trio.lowlevel.current_trio_token(), trio.Event()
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
