"""One cell, as locks, counters and barriers use it: read it, wait for a change, swap its value."""

import os
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from econode.caller import Caller
from econode.errors import Error, Refused

PATH = "/v1/cells/value"
WATCH_S_MAX = 20
SHOWN_CHARS_MAX = 40
TURN_S, TURN_S_MAX = 0.01, 1.0
"""A waiter in a queue looks again after TURN_S for each one ahead of it."""


class _Queues:
    """The callers in this process that wait for each cell."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.changing = threading.Lock()
        self.by_cell: dict[tuple[int, str | None, str], list[object]] = {}


_queues = _Queues()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_queues.clear)


def split_owner(text: str) -> dict[str, Any]:
    """`name` and `owner` of NAME or PEERID/NAME."""
    first, slash, rest = text.partition("/")
    is_foreign = slash and first.startswith("12D3Koo")
    return {"name": rest, "owner": first} if is_foreign else {"name": text}


class Patience:
    """Ends `seconds` from now; with None never."""

    def __init__(self, seconds: float | None) -> None:
        self._until = float("inf") if seconds is None else time.monotonic() + seconds

    @property
    def left_s(self) -> float:
        return max(0.0, self._until - time.monotonic())


class Cell:
    """A node may be behind, so what is read may be old. A write that expects the revision that was
    read finds that out."""

    def __init__(self, caller: Caller, name: str, owner: str | None) -> None:
        self.name, self._caller = name, caller
        self._given = {"name": name, "owner": owner}

    async def read(self) -> Any:
        return await self._caller.ask_json("GET", PATH, self._given)

    async def watch(self, revision: int, patience: Patience) -> Any:
        """What it holds once it has another revision, or after some seconds."""
        seconds = max(1, round(min(WATCH_S_MAX, patience.left_s)))
        news = {"changed_from": revision, "seconds": seconds}
        try:
            return await self._caller.ask_json("GET", PATH, self._given | news)
        except Refused as refused:
            if refused.status != 429:
                raise
        return await self.read()  # all of the node's places for waiting requests are taken

    @asynccontextmanager
    async def queue(self, patience: Patience) -> AsyncIterator[None]:
        """Enter after those of this client who came first, or when `patience` ends. So only one of
        them at a time asks the node, however many wait for the cell."""
        key, ticket = (id(self._caller), self._given["owner"], self.name), object()
        with _queues.changing:
            waiting = _queues.by_cell.setdefault(key, [])
            waiting.append(ticket)
        try:
            while (ahead := waiting.index(ticket)) and patience.left_s:
                await self._caller.sleep(min(ahead * TURN_S, TURN_S_MAX, patience.left_s))
            yield
        finally:
            with _queues.changing:
                waiting.remove(ticket)
                if not waiting:
                    _queues.by_cell.pop(key, None)

    async def swap(self, expected: int, value: str, seconds: float = 0) -> int:
        """Write a value that lasts `seconds`, with 0 for ever: its revision. 0 if the cell has not
        the `expected` one."""
        wanted = self._given | {"expected": expected, "lasts_ms": round(seconds * 1000)}
        content = value.encode(errors="surrogateescape")
        try:
            done = await self._caller.ask_json("PUT", PATH, wanted, content=content)
        except Refused as refused:
            if refused.type != "wrong-revision":
                raise
            return 0
        revision: int = done["revision"]
        return revision

    async def delete(self, expected: int) -> None:
        await self._caller.send("DELETE", PATH, self._given | {"expected": expected})

    def explain_other_use(self, found: Any, kind: str) -> Error:
        """That what was `found` here is no `kind`."""
        shown = "bytes" if found["text"] is None else repr(found["text"][:SHOWN_CHARS_MAX])
        detail, remedy = f"it is no {kind}: it holds {shown}", "take another name, or delete it"
        return Error("cell-in-use", detail, f"cell {self.name}", remedy)
