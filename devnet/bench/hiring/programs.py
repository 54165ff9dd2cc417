"""The users' programs of the benchmark `hiring`, which also run with an earlier release.

`python programs.py sell HOME NAME...` offers the agents of those names. `python programs.py
call|run HOME ROW SECONDS` hires one of them, and prints the figures.
"""

import asyncio
import json
import runpy
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import econode

_load = runpy.run_path(str(Path(__file__).with_name("load.py")))


@dataclass
class Note:
    text: str


def echo(data: bytes) -> bytes:
    return data


async def typed(note: Note) -> Note:
    return note


def _sell(home: str, *names: str) -> None:
    with ExitStack() as offers:
        for agent in (echo, typed):
            if agent.__name__ in names:
                sold = econode.capability(agent, price=1, jobs=_load["IN_FLIGHT"])
                offers.enter_context(sold.offered(home))
        threading.Event().wait()


async def _hire(way: str, home: str, row: str, seconds: float) -> Any:
    async with econode.connect(home) as node:
        hire = getattr(node, way)
        hire_blocking = getattr(econode.connect(home), way)
        threads = ThreadPoolExecutor(_load["IN_FLIGHT"])

        async def hire_plain(data: bytes) -> Any:
            return await hire("echo", data)

        async def hire_typed(data: bytes) -> Any:
            note = Note(data.decode())
            result = await hire("typed", note, accept=lambda got: got.value_as(Note) == note)
            return result.value["text"].encode()

        async def hire_in_thread(data: bytes) -> Any:
            return await asyncio.wrap_future(threads.submit(hire_blocking, "echo", data))

        chosen = {"typed": hire_typed, "threads": hire_in_thread}.get(row, hire_plain)
        size = _load["LARGE_BYTES" if row == "large" else "SMALL_BYTES"]
        return await _load["measure"](chosen, size, seconds)


if __name__ == "__main__":
    if sys.argv[1] == "sell":
        _sell(*sys.argv[2:])
    else:
        _, verb, folder, row_name, duration = sys.argv
        print(json.dumps(asyncio.run(_hire(verb, folder, row_name, float(duration)))))
