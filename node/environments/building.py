"""Builds buyers' environments at the seller, as mounts and variables for a container."""

import hashlib
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

import trio
from msgspec.structs import replace

from econode.errors import Error
from econode.machine.environments import Lock
from econode.machine.package_index import MACHINE
from econode.selling.calling import RunFailed
from node.containers.spec import SYSTEM_PATH, Mount, check_path, has_program, is_within
from node.environments import prefixes, pythons
from node.environments.description import NEUTRAL_PREFIX, Description, decode_description
from node.home.config import Config
from node.home.folder import NATIVE_NAME
from node.native import python_downloads
from node.work.executor import Executor
from node.work.runners.native import Native

_Report = Callable[[str], None]


class Prepared(NamedTuple):
    """The mounts and the variables that give a container an environment."""

    mounts: list[Mount]
    variables: dict[str, str]


class _Request(NamedTuple):
    wanted: Description
    lock: Lock | None
    buyer: bytes
    report: _Report
    stack: AsyncExitStack

    def name_folder(self, *more: object) -> str:
        """The name in the cache of a folder for this buyer and description alone."""
        return hashlib.sha256(ascii((self.buyer, more)).encode() + self.wanted.encode()).hexdigest()


@lru_cache(8)
def _decode(description: bytes) -> tuple[Description, Lock | None]:
    try:
        wanted = decode_description(description)
    except Error as error:
        raise RunFailed("unreachable", error.detail) from None
    return wanted, wanted.read_lock()


def _check_machine(wanted: Description) -> None:
    if wanted.machine != MACHINE:
        detail = f"the environment is for {wanted.machine}, and the seller's machine is {MACHINE}"
        raise RunFailed("unreachable", f"{detail}; choose another seller with --on")


def _provides(wanted: Description, program: str) -> bool:
    place, name = os.path.split(program)
    if place.startswith("/") and place not in (f"{wanted.prefix}/bin", *wanted.aliases):
        return is_within(program, wanted.prefix)
    return name in wanted.programs


def _is_free(target: str, taken: list[str]) -> bool:
    """Whether a mount at `target` is permitted, and would cover none of the paths `taken`."""
    return not check_path(target) and not any(is_within(each, target) for each in taken)


class Builder:
    """Builds environments in the cache that functions use too, so that both share one quota."""

    def __init__(self, executor: Executor, home: Path, config: Config) -> None:
        self._executor = executor
        native = next(each for each in executor.list_runners() if isinstance(each, Native))
        self._cache = native.environments
        downloads = home.absolute() / NATIVE_NAME / python_downloads.FOLDER
        self._pythons = pythons.Pythons(downloads, config.storage.environment_bytes_max)

    async def run(self) -> None:
        """Build and evict environments until cancelled."""
        await self._cache.run()

    async def find_obstacle(self, description: bytes, program: str) -> str:
        """Why the command cannot run here, with a remedy; empty if no reason is known.

        `program` is empty if it comes with the buyer's folder.
        """
        if description:
            try:
                wanted, lock = _decode(description)
                if not wanted.is_optional:
                    _check_machine(wanted)
                if lock and not wanted.is_optional and not wanted.conda:
                    await self._pythons.find(lock.python, wanted.patch)
            except RunFailed as failure:
                return str(failure)
            if _provides(wanted, program):
                return ""
        if not program or has_program(program):
            return ""
        return (
            f"the seller has no program {program[:200]!r}; ask its owner to install it, or bring it"
            " in your folder or in a virtual or conda environment"
        )

    @asynccontextmanager
    async def hold(
        self, description: bytes, buyer: bytes, path: str, report: _Report
    ) -> AsyncIterator[Prepared]:
        """Build an environment if necessary, and keep it during the block. Raises RunFailed.

        `path` is the buyer's folder. `report` receives lines for the buyer.
        """
        async with AsyncExitStack() as stack:
            prepared = Prepared([], {})
            if description:
                wanted, lock = _decode(description)
                if not wanted.conda and not _is_free(wanted.prefix, [path]):
                    wanted = replace(wanted, prefix=NEUTRAL_PREFIX)
                request = _Request(wanted, lock, buyer, report, stack)
                try:
                    prepared = await self._prepare(request, path)
                except RunFailed as failure:
                    if not wanted.is_optional:
                        raise
                    report(f"running without your Python: {failure}")
            yield prepared

    async def _prepare(self, request: _Request, path: str) -> Prepared:
        _check_machine(request.wanted)
        self._cache.priority = self._executor.guests.priority
        return await self._prepare_virtual(request, path)

    async def _prepare_virtual(self, request: _Request, path: str) -> Prepared:
        wanted, lock = request.wanted, request.lock
        assert lock is not None
        python = await self._pythons.find(lock.python, wanted.patch)
        held = await self._cache.hold(lock, python.executable, request.buyer)
        request.stack.push_async_callback(self._cache.release, held)
        packages = held.packages
        top = packages.parent / request.name_folder(python)
        if not top.exists():
            (top / "empty").mkdir(parents=True)
            prefixes.write_virtual(top / "prefix", packages, wanted, python)
        mounts = [
            Mount(top / "prefix", wanted.prefix),
            Mount(packages, f"{wanted.prefix}/lib/python{lock.python}/site-packages"),
            *pythons.list_mounts(python, top / "empty"),
        ]
        taken = [path, *(each.target for each in mounts)]
        aliases = [x for x in wanted.aliases if _is_free(x, taken) and not is_within(x, *taken)]
        mounts += [Mount(top / "prefix/bin", each) for each in aliases]
        variables = {"PATH": f"{wanted.prefix}/bin:{SYSTEM_PATH}", "VIRTUAL_ENV": wanted.prefix}
        if wanted.aliases:  # a Python that starts by such a path finds the packages as the user's
            variables["PYTHONUSERBASE"] = wanted.prefix
        return Prepared(mounts, wanted.variables | variables)
