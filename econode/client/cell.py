"""Reads, watches and atomically updates one cell: a small named value that all nodes of a committee
agree on. Locks, counters and barriers are built on cells."""

import os
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from econode.client.caller import ApiCaller
from econode.errors import Error, Refused

PATH = "/v1/cells/value"
_PEER_ID_PREFIX = "12D3Koo"
WATCH_S_MAX = 20
SHOWN_CHARS_MAX = 40
QUEUE_POLL_S, QUEUE_POLL_S_MAX = 0.01, 1.0
"""A queued waiter sleeps QUEUE_POLL_S seconds per waiter ahead of it, and at most
QUEUE_POLL_S_MAX."""


class _Queues:
    """The queues in which this process's callers take turns to wait for a shared value (a cell),
    such as a lock. Each cell has one queue."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.lock = threading.Lock()
        self.by_cell: dict[tuple[int, str | None, str], list[object]] = {}


_queues = _Queues()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_queues.clear)


def split_owner(text: str) -> dict[str, Any]:
    """Split the address of a shared value (a cell), `NAME` or `PEERID/NAME`, into the query
    parameters `name` and `owner`."""
    first, slash, rest = text.partition("/")
    has_owner = slash and first.startswith(_PEER_ID_PREFIX)
    return {"name": rest, "owner": first} if has_owner else {"name": text}


class Patience:
    """A timeout that expires `seconds` from now, or never if `seconds` is None."""

    def __init__(self, seconds: float | None) -> None:
        self._expires_at = float("inf") if seconds is None else time.monotonic() + seconds

    @property
    def left_s(self) -> float:
        return max(0.0, self._expires_at - time.monotonic())


class CellHandle:
    """Access to one cell, a small named value that all nodes of a committee agree on.

    A read may be stale if the node lags. A `swap` that expects the stale revision then fails.
    """

    def __init__(self, caller: ApiCaller, name: str, owner: str | None) -> None:
        self.name = name
        self._caller = caller
        self._params = {"name": name, "owner": owner}

    async def read(self) -> Any:
        """Fetch the current content and the revision number of this shared value from the node."""
        return await self._caller.ask_json("GET", PATH, self._params)

    async def watch(self, revision: int, patience: Patience) -> Any:
        """Wait until this shared value's revision differs from `revision`, or until a timeout, and
        return the value."""
        seconds = max(1, round(min(WATCH_S_MAX, patience.left_s)))
        long_poll = {"changed_from": revision, "seconds": seconds}
        try:
            return await self._caller.ask_json("GET", PATH, self._params | long_poll)
        except Refused as refused:
            if refused.status != 429:
                raise
        return await self.read()  # the node has no free slot for another waiting request

    @asynccontextmanager
    async def queue(self, patience: Patience) -> AsyncIterator[None]:
        """Queue behind this client's other threads or coroutines that wait for the same shared
        value, until it is this caller's turn or the timeout `patience` expires.

        This way only one waiter at a time polls the node.
        """
        key = (id(self._caller), self._params["owner"], self.name)
        ticket = object()
        with _queues.lock:
            waiting = _queues.by_cell.setdefault(key, [])
            waiting.append(ticket)
        try:
            while (ahead := waiting.index(ticket)) and patience.left_s:
                await self._caller.sleep(
                    min(ahead * QUEUE_POLL_S, QUEUE_POLL_S_MAX, patience.left_s)
                )
            yield
        finally:
            with _queues.lock:
                waiting.remove(ticket)
                if not waiting:
                    _queues.by_cell.pop(key, None)

    async def swap(self, expected: int, value: str, seconds: float = 0) -> int:
        """Replace this shared value with `value` if its revision is still `expected`
        (compare-and-swap).

        The value expires after `seconds`, or never for 0. Returns the new revision, or 0 if the
        revision did not match.
        """
        params = self._params | {"expected": expected, "lasts_ms": round(seconds * 1000)}
        content = value.encode(errors="surrogateescape")
        try:
            response = await self._caller.ask_json("PUT", PATH, params, content=content)
        except Refused as refused:
            if refused.type != "wrong-revision":
                raise
            return 0
        revision: int = response["revision"]
        return revision

    async def delete(self, expected: int) -> None:
        """Delete this shared value if its revision is still `expected`; otherwise raise
        `Refused`."""
        await self._caller.send("DELETE", PATH, self._params | {"expected": expected})

    def explain_other_use(self, found: Any, kind: str) -> Error:
        """Make the error for a name that is used for two purposes, such as a counter and a lock:
        the shared value's content (`found`) is not of the expected `kind`."""
        shown = "bytes" if found["text"] is None else repr(found["text"][:SHOWN_CHARS_MAX])
        article = "an" if kind[0] in "aeiou" else "a"
        detail = f"expected the cell to hold {article} {kind}, got {shown}"
        remedy = "use another name, or delete the cell"
        return Error("cell-in-use", detail, f"cell {self.name}", remedy)
