"""Compiles each wheel once, in the background, and links its bytecode into environments."""

import hashlib
import logging
from functools import partial
from pathlib import Path
from typing import NamedTuple

import trio

from econode.machine.environments import Lock
from econode.selling.calling import RunFailed
from node.environments import compile_tool
from node.logger.lines import about
from node.native import wheels
from node.native.environments import Environments
from node.native.folders import Unmeasurable

logger = logging.getLogger("econode.agent")

WAITING_MAX = 16
_WAIT_SECONDS = 5.0
"""Commands wait this long for a new environment's bytecode. The rest appears while they run."""


class _Job(NamedTuple):
    names: dict[str, str]
    executable: str
    site: Path
    wait_deadline_s: float
    done: trio.Event


def map_bytecode_names(lock: Lock, with_credentials: bool) -> dict[str, str]:
    """The names in the cache of a lock's wheels, each with that of its bytecode."""
    names = (
        wheels.compute_cache_key(package, lock.python, with_credentials)
        for package in lock.packages
    )
    return {name: hashlib.sha256(f"bytecode {name}".encode()).hexdigest() for name in names}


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
        if (root / "compiled").exists():
            return
        if root not in self._jobs:
            if len(self._jobs) == WAITING_MAX:
                return  # the next command asks again
            wait_deadline_s = trio.current_time() + _WAIT_SECONDS
            self._jobs[root] = _Job(names, executable, site, wait_deadline_s, trio.Event())
            self._job_sender.send_nowait(root)
        with trio.move_on_at(self._jobs[root].wait_deadline_s):
            await self._jobs[root].done.wait()

    async def run(self) -> None:
        while True:
            root = await self._job_receiver.receive()
            with self._cache.protect(root.parent):
                try:
                    if root.exists():  # it may have been evicted meanwhile
                        await self._compile(self._jobs[root])
                        (root / "compiled").touch()
                except OSError as error:
                    _log_failure(error)
                finally:
                    self._jobs.pop(root).done.set()

    async def _compile(self, job: _Job) -> None:
        for wheel, name in job.names.items():
            fill = partial(self._compile_wheel, job.executable, wheel)
            try:
                compiled = await self._cache.make_part(name, fill)
            except (RunFailed, Unmeasurable) as error:
                _log_failure(error)
            else:
                await trio.to_thread.run_sync(wheels.link_tree, compiled, job.site)

    async def _compile_wheel(self, executable: str, wheel: str, target: Path) -> None:
        source = self._cache.locate_part(wheel)
        command = [executable, "-IS", "-Wignore", compile_tool.__file__, str(source), str(target)]
        await self._cache.run_tool(command, {}, target)


def _log_failure(error: Exception) -> None:
    message = "a buyer's package stays without bytecode: %s"
    logger.warning(message, error, extra=about("bytecode_failed"))
