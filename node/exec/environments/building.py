"""Builds buyers' environments at the seller, as mounts and variables for a container."""

import os
import platform
import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import lru_cache, partial
from math import inf
from pathlib import Path
from typing import NamedTuple

import trio
from msgspec.structs import replace

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.exec.environments.description import (
    CHANNEL_REMEDY,
    DEFAULT_CHANNEL,
    NEUTRAL_PREFIX,
    Description,
    decode_description,
    describe_left_out,
)
from econode.exec.formats.container_paths import find_mount_obstacle, is_within
from econode.exec.formats.system_messages import ListedSystem
from econode.machine.environments import Lock
from econode.machine.platforms import GLIBC_MIN, MACHINE, read_glibc
from econode.project.target import TargetPlatform
from node.agents.work.executor import CapabilityExecutor
from node.agents.work.runners.native import find_native
from node.exec.environments import conda, prefixes, pythons
from node.exec.environments.bytecode import Compiler, is_compiled, map_bytecode_names, name_bytecode
from node.exec.environments.index_survey import IndexSurvey
from node.exec.environments.processor import name_microarchitecture
from node.home.config import Config
from node.home.folder import NATIVE_NAME
from node.sandbox.containers.spec import SYSTEM_PATH, Grants, Mount, has_program
from node.sandbox.packages import python_downloads, wheels
from node.sandbox.packages.environments import BuildPlan, Fill, ReportProgress
from node.sandbox.packages.interpreters import OWN, Interpreter

MISSING_WHEELS_MAX = 4_096
_MISSING_WHEEL_RETRY_SECONDS = 600.0


class Prefix(NamedTuple):
    """The top folder of an environment, and whether its bytecode is still being added."""

    mount: Mount
    is_compiling: bool


class PreparedEnvironment(NamedTuple):
    """The mounts and the variables that give a container an environment."""

    mounts: list[Mount]
    variables: dict[str, str]
    prefixes: tuple[Prefix, ...] = ()
    """Those of `mounts` into which packages are installed."""

    def add_tools(self, tools: PreparedEnvironment) -> PreparedEnvironment:
        """Put the programs of `tools` between this environment's and the system's."""
        variables = tools.variables | self.variables
        if "PATH" in tools.variables:
            variables["PATH"] = self.variables.get("PATH", SYSTEM_PATH).replace(
                SYSTEM_PATH, tools.variables["PATH"]
            )
        mounts = [*self.mounts, *tools.mounts]
        return PreparedEnvironment(mounts, variables, self.prefixes + tools.prefixes)

    def move_into(self, system: ListedSystem) -> PreparedEnvironment:
        """Use the PATH of a buyer's system, whose folders of programs need no aliases."""
        search_path = os.fsdecode(system.search_path) or SYSTEM_PATH
        path = self.variables.get("PATH", SYSTEM_PATH).replace(SYSTEM_PATH, search_path)
        folders = search_path.split(":")
        mounts = [mount for mount in self.mounts if mount.target not in folders]
        return PreparedEnvironment(mounts, self.variables | {"PATH": path}, self.prefixes)


class _Request(NamedTuple):
    wanted: Description
    lock: Lock | None
    buyer: bytes
    report: ReportProgress
    warn: Callable[[str], None]
    stack: AsyncExitStack
    with_credentials: bool

    def leave_out(self, names: set[str]) -> _Request:
        if not (self.lock and names):
            return self
        remaining = tuple(package for package in self.lock.packages if package.name not in names)
        lock = self.lock._replace(packages=remaining)
        return self._replace(wanted=replace(self.wanted, lock=lock.encode().decode()), lock=lock)

    def name_folder(self, python: Interpreter) -> str:
        """The name in the cache of a folder for this buyer and description alone."""
        content = replace(self.wanted, variables={}, aliases=[], is_optional=False).encode()
        owner = ascii((self.buyer, python)).encode()
        return wheels.name_in_cache(owner + content, self.with_credentials)


@lru_cache(8)
def _decode(description: bytes) -> tuple[Description, Lock | None]:
    try:
        environment = decode_description(description)
    except Error as error:
        raise RunFailed("unreachable", error.detail) from None
    return environment, environment.read_lock()


def _check_fit(environment: Description, channels: Sequence[str]) -> None:
    """Raise RunFailed unless the environment is for this machine, and from allowed `channels`."""
    for package in environment.conda:
        if package.channel not in (DEFAULT_CHANNEL, *channels):
            detail = f"the conda channel {package.channel} is not allowed; {CHANNEL_REMEDY}"
            raise RunFailed("unreachable", detail)
    if environment.glibc > max(read_glibc(), GLIBC_MIN):
        detail = "the environment is for a glibc later than the seller's {}.{}".format(
            *read_glibc()
        )
        raise RunFailed("unreachable", f"{detail}; run the command again")
    if environment.machine != MACHINE:
        detail = (
            f"the environment is for {environment.machine}, and the seller's machine is {MACHINE}"
        )
        raise RunFailed("unreachable", f"{detail}; choose another seller")


def can_start(description: bytes, program: str) -> bool:
    """Whether this machine, or an environment without an obstacle, has a program.

    `program` is empty if it comes with the buyer's folder.
    """
    if description and _provides(_decode(description)[0], program):
        return True
    return not program or has_program(program)


def _provides(environment: Description, program: str) -> bool:
    folder, name = os.path.split(program)
    if folder.startswith("/") and folder not in (f"{environment.prefix}/bin", *environment.aliases):
        return is_within(program, environment.prefix)
    return name in environment.programs


def _can_mount(target: str, taken: list[str]) -> bool:
    """Whether a mount at `target` is permitted, and would cover none of the paths `taken`."""
    return not find_mount_obstacle(target) and not any(is_within(path, target) for path in taken)


def _add_aliases(mounts: list[Mount], scripts: Path, environment: Description, path: str) -> None:
    for alias in environment.aliases:
        taken = [path, *(mount.target for mount in mounts)]
        if _can_mount(alias, taken) and not is_within(alias, *taken):
            mounts.append(Mount(scripts, alias))


class Builder:
    """Builds environments in the cache that functions use too, so that both share one quota."""

    def __init__(self, executor: CapabilityExecutor, home: Path, config: Config) -> None:
        self._executor = executor
        self._cache = find_native(executor.list_runners()).environments
        self._compiler = Compiler(self._cache)
        self._survey = IndexSurvey(self._cache)
        self._channels = config.sharing.conda_channels
        self._missing_wheels: dict[str, tuple[float, str]] = {}
        """The wheels that the index lacks, each with the time to ask again and the reason."""
        downloads = home.absolute() / NATIVE_NAME / python_downloads.FOLDER
        self._pythons = pythons.Pythons(downloads, config.storage.environment_bytes_max)

    async def run(self) -> None:
        """Build, compile and evict environments until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._cache.run)
            nursery.start_soon(self._compiler.run)

    async def find_obstacle(self, description: bytes) -> str:
        """Why an environment cannot be built here, with a remedy; empty if no reason is known."""
        try:
            if description:
                environment, lock = _decode(description)
                if not environment.is_optional:
                    await self._check_support(environment, lock)
        except RunFailed as failure:
            return str(failure)
        return ""

    async def describe_target(self, description: bytes, grants: Grants) -> TargetPlatform:
        """This machine as a buyer with `grants` sees it. `description` has no obstacle."""
        lacking: set[str] = set()
        if description:
            environment, lock = _decode(description)
            if lock and lock.machine == MACHINE:
                self._cache.priority = self._executor.guests.priority
                lacking = await self._survey.list_lacking(lock, environment.glibc, grants.has_index)
                lacking.update(self._list_missing(lock, grants.has_index))
        major, minor, *_ = map(int, re.findall(r"\d+", platform.release()))
        return TargetPlatform(
            MACHINE,
            read_glibc(),
            bool(grants.gpus),
            self._channels,
            tuple(sorted(lacking)),
            linux=(major, minor),
            microarchitecture=name_microarchitecture(),
        )

    async def _check_support(self, environment: Description, lock: Lock | None) -> None:
        _check_fit(environment, self._channels)
        if environment.conda:
            conda.find_installer()
        elif lock:
            await self._pythons.find(lock.python, environment.patch)

    @asynccontextmanager
    async def hold(
        self,
        description: bytes,
        buyer: bytes,
        path: str,
        report: ReportProgress,
        warn: Callable[[str], None],
        with_credentials: bool,
    ) -> AsyncIterator[PreparedEnvironment]:
        """Build an environment if necessary, and keep it during the block. Raises RunFailed.

        `path` is the buyer's folder. `report` receives progress for the buyer, and `warn` warnings.
        `with_credentials` says whether the buyer may use the credentials of the indexes.
        """
        async with AsyncExitStack() as stack:
            prepared = PreparedEnvironment([], {})
            if description:
                environment, lock = _decode(description)
                if not _can_mount(environment.prefix, [path]):
                    environment = replace(environment, prefix=NEUTRAL_PREFIX)
                request = _Request(environment, lock, buyer, report, warn, stack, with_credentials)
                try:
                    prepared = await self._prepare(request, path)
                except RunFailed as failure:
                    if not environment.is_optional:
                        raise
                    warn(f"running without your Python: {failure}")
            yield prepared

    async def _prepare(self, request: _Request, path: str) -> PreparedEnvironment:
        _check_fit(request.wanted, self._channels)
        self._cache.priority = self._executor.guests.priority
        prepare = self._prepare_conda if request.wanted.conda else self._prepare_virtualenv
        list_missing = partial(self._list_missing, request.lock, request.with_credentials)
        missing = list_missing()
        while True:
            try:
                prepared = await prepare(request.leave_out(set(missing)), path)
                break
            except RunFailed:
                if list_missing().keys() <= missing.keys():
                    raise
                missing |= list_missing()
        if missing:
            request.warn(describe_left_out(missing))
        return prepared

    def _list_missing(self, lock: Lock | None, with_credentials: bool) -> dict[str, str]:
        """The names of the packages that are known to be missing, each with the reason."""
        if not (lock and self._missing_wheels):
            return {}
        missing = {}
        for package in lock.packages:
            wheel = wheels.compute_cache_key(package, lock.python, with_credentials)
            retry_at_s, reason = self._missing_wheels.get(wheel, (-inf, ""))
            if retry_at_s > trio.current_time():
                missing[package.name] = reason
        return missing

    async def _unpack_or_record_missing(self, name: str, unpack: Fill, target: Path) -> None:
        try:
            await unpack(target)
        except wheels.MissingWheel as failure:
            retry_at_s = trio.current_time() + _MISSING_WHEEL_RETRY_SECONDS
            self._missing_wheels[name] = (retry_at_s, failure.summary)
            if len(self._missing_wheels) > MISSING_WHEELS_MAX:
                del self._missing_wheels[next(iter(self._missing_wheels))]
            raise

    async def _hold_cached_folder(self, request: _Request, python: Interpreter, fill: Fill) -> Path:
        environment = request.wanted
        lock = request.lock
        with_credentials = request.with_credentials
        folder_name = request.name_folder(python)

        def plan() -> BuildPlan:
            parts = conda.plan_downloads(self._cache, environment, with_credentials)
            if lock:
                unpackers = self._cache.plan_wheels(
                    lock, python.executable, with_credentials, environment.glibc
                )
                for name, unpack in unpackers.items():
                    parts[name] = partial(self._unpack_or_record_missing, name, unpack)
            if environment.conda:
                return BuildPlan(parts, fill, [name_bytecode(folder_name)])
            bytecode = map_bytecode_names(lock, with_credentials) if lock else {}
            return BuildPlan(parts, fill, list(bytecode.values()))

        holding = self._cache.hold_folder(folder_name, plan, request.report)
        return await request.stack.enter_async_context(holding)

    def _write_site(self, request: _Request, site: Path, scripts: Path) -> None:
        prefixes.write_editable(site, request.wanted)  # first, so that it writes no shared file
        if request.lock:
            self._cache.link_wheels(request.lock, request.with_credentials, site)
        prefixes.write_scripts(scripts, site, request.wanted)

    async def _prepare_virtualenv(self, request: _Request, path: str) -> PreparedEnvironment:
        environment = request.wanted
        lock = request.lock
        assert lock is not None
        python = await self._pythons.find(lock.python, environment.patch)
        site = f"prefix/lib/python{lock.python}/site-packages"

        def write(root: Path) -> None:
            (root / "empty").mkdir()
            self._write_site(request, root / site, root / "prefix/bin")
            prefixes.write_virtualenv(root / "prefix", environment, python)
            prefixes.make_readable(root)

        root = await self._hold_cached_folder(
            request, python, lambda root: trio.to_thread.run_sync(write, root)
        )
        names = map_bytecode_names(lock, request.with_credentials)
        await self._compiler.request(root, root / site, names, python.executable)
        mounts = [Mount(root / "prefix", environment.prefix)]
        if not environment.interpreter:
            mounts += pythons.list_mounts(python, root / "empty")
        _add_aliases(mounts, root / "prefix/bin", environment, path)
        variables = {
            "PATH": f"{environment.prefix}/bin:{SYSTEM_PATH}",
            "VIRTUAL_ENV": environment.prefix,
        }
        if environment.aliases:
            # A Python that starts from an alias folder finds the packages in its user site.
            variables["PYTHONUSERBASE"] = environment.prefix
        prefix = Prefix(mounts[0], not is_compiled(root))
        return PreparedEnvironment(mounts, environment.variables | variables, (prefix,))

    async def _prepare_conda(self, request: _Request, path: str) -> PreparedEnvironment:
        environment = request.wanted
        conda.find_installer()
        python = await self._pythons.find(OWN.python, OWN.patch)

        def write(root: Path) -> None:
            (root / "empty").mkdir()
            self._write_site(request, root / "inputs/site", root / "inputs/bin")
            for package in environment.conda:
                name = conda.name_archive(package, request.with_credentials)
                wheels.link_tree(self._cache.locate_part(name), root / "inputs/archives")
            prefixes.make_readable(root)

        async def fill(root: Path) -> None:
            await trio.to_thread.run_sync(write, root)
            await conda.install(self._cache, root, environment.prefix, python)

        root = await self._hold_cached_folder(request, python, fill)
        await self._compiler.request_conda(root, environment.prefix)
        mounts = [Mount(root / "prefix", environment.prefix)]
        _add_aliases(mounts, root / "inputs/bin", environment, path)
        variables = conda.read_variables(root) | environment.variables
        return PreparedEnvironment(mounts, variables, (Prefix(mounts[0], not is_compiled(root)),))
