"""Async functions on asyncio. `on_trio.py` has the same ones."""

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path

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
                await asyncio.sleep(0.01)
        except asyncio.CancelledError:
            await asyncio.sleep(0)
            Path(path, "cancelled").touch()
            raise
    return f"{os.getpid()} {id(asyncio.get_running_loop())}"


async def count(end: int) -> AsyncIterator[int]:
    for number in range(end):
        await asyncio.sleep(0)
        yield number


async def cling(path: str) -> str:
    Path(path, "begun").touch()
    while True:  # it never lets a cancellation in
        time.sleep(0.01)
