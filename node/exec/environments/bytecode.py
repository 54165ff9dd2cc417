"""Compiles wheels and conda environments in the background, and links in their bytecode."""

import hashlib
import logging
import os
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import trio

from econode.agents.calling import RunFailed
from econode.machine.environments import Lock
from node.exec.environments import compile_tool, conda
from node.logger.lines import about
from node.sandbox.folders import Unmeasurable
from node.sandbox.packages import wheels
from node.sandbox.packages.environments import Environments, Fill

logger = logging.getLogger("econode.agent")

WAITING_MAX = 16
_WAIT_SECONDS = 5.0
"""Commands wait this long for a new environment's bytecode. The rest appears while they run."""


class _Job(NamedTuple):
    compile: Callable[[], Awaitable[None]]
    wait_deadline_s: float
    done: trio.Event


def map_bytecode_names(lock: Lock, with_credentials: bool) -> dict[str, str]:
    """The names in the cache of a lock's wheels, each with that of its bytecode."""
    names = (
        wheels.compute_cache_key(package, lock.python, with_credentials)
        for package in lock.packages
    )
    return {name: name_bytecode(name) for name in names}


def name_bytecode(name: str) -> str:
    """The name in the cache of the bytecode of the wheel or conda environment `name`."""
    return hashlib.sha256(f"bytecode {name}".encode()).hexdigest()


def is_compiled(root: Path) -> bool:
    """Whether the environment in the cache's folder `root` has all the bytecode that it gets."""
    return (root / "compiled").exists()


class Compiler:
    """Compiles one environment at a time."""

    def __init__(self, cache: Environments) -> None:
        self._cache = cache
        self._jobs: dict[Path, _Job] = {}
        self._job_sender, self._job_receiver = trio.open_memory_channel[Path](WAITING_MAX)

    async def request(self, root: Path, site: Path, names: dict[str, str], executable: str) -> None:
        """Have `site` compiled, which is below the cache's folder `root`; wait briefly for it.

        `names` comes from `map_bytecode_names`.
        """
        await self._request(root, partial(self._compile_wheels, site, names, executable))

    async def request_conda(self, root: Path, prefix: str) -> None:
        """Have the conda environment in the cache's folder `root` compiled; wait briefly for it."""
        if os.path.lexists(root / "prefix/bin/python"):
            await self._request(root, partial(self._compile_conda, root, prefix))

    async def _request(self, root: Path, compile_all: Callable[[], Awaitable[None]]) -> None:
        if is_compiled(root):
            return
        if root not in self._jobs:
            if len(self._jobs) == WAITING_MAX:
                return  # the next command asks again
            wait_deadline_s = trio.current_time() + _WAIT_SECONDS
            self._jobs[root] = _Job(compile_all, wait_deadline_s, trio.Event())
            self._job_sender.send_nowait(root)
        with trio.move_on_at(self._jobs[root].wait_deadline_s):
            await self._jobs[root].done.wait()

    async def run(self) -> None:
        while True:
            root = await self._job_receiver.receive()
            with self._cache.protect(root.parent):
                try:
                    if root.exists():  # it may have been evicted meanwhile
                        await self._jobs[root].compile()
                        (root / "compiled").touch()
                except OSError as error:
                    _log_failure(error)
                finally:
                    self._jobs.pop(root).done.set()

    async def _compile_wheels(self, site: Path, names: dict[str, str], executable: str) -> None:
        for wheel, name in names.items():
            fill = partial(self._compile_wheel, executable, wheel)
            await self._add_part(name, fill, partial(wheels.link_tree, target=site))

    async def _compile_conda(self, root: Path, prefix: str) -> None:
        fill = partial(conda.compile_modules, self._cache, root, prefix)
        link = partial(conda.link_bytecode, root)
        await self._add_part(name_bytecode(root.parent.name), fill, link)

    async def _add_part(self, name: str, fill: Fill, link: Callable[[Path], None]) -> None:
        try:
            compiled = await self._cache.make_part(name, fill)
        except (RunFailed, Unmeasurable) as error:
            _log_failure(error)
        else:
            await trio.to_thread.run_sync(link, compiled)

    async def _compile_wheel(self, executable: str, wheel: str, target: Path) -> None:
        source = self._cache.locate_part(wheel)
        command = [executable, "-IS", "-Wignore", compile_tool.__file__, str(source), str(target)]
        await self._cache.run_tool(command, {}, target)


def _log_failure(error: Exception) -> None:
    message = "a buyer's package stays without bytecode: %s"
    logger.warning(message, error, extra=about("bytecode_failed"))
