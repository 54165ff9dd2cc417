"""Async functions on trio. `on_asyncio.py` has the same ones."""

import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import trio

import econode


async def act(order: str) -> str:
    """Names its loop, after doing what `order` says."""
    verb, _, path = order.partition(" ")
    if verb == "leave":
        sys.exit(3)
    if verb == "wait":
        try:
            Path(path, "begun").touch()
            econode.progress(40)
            while not Path(path, "go").exists():
                await trio.sleep(0.01)
        except trio.Cancelled:
            Path(path, "cancelled").touch()
            raise
    return f"{os.getpid()} {id(trio.lowlevel.current_trio_token())}"


async def count(end: int) -> AsyncIterator[int]:
    with trio.move_on_after(1_000):  # a scope around `yield` needs one task for all pieces
        for number in range(end):
            yield number
