"""Builds and caches the Python environments of buyers' functions, within a disk quota.

A buyer sends a lock: a list of packages with their versions and hashes. The packages come from this
machine's package index, and go into a folder named by the lock's digest. Next to it is a folder of
bytecode for each buyer that used it, which only that buyer's sandboxes write and read.

Environments consist of hard links to parts, such as unpacked wheels. A part is downloaded and
counted once, and stays at least as long as an environment has it.

Buyers who may use the credentials of this machine's index share no folder with the other buyers.
"""

import os
import re
import shutil
import stat
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from secrets import token_hex

import trio

from econode.agents.calling import RunFailed, append_limit
from econode.errors import Error
from econode.machine.environments import Lock
from econode.machine.folder_layout import remove_entries
from econode.machine.platforms import GLIBC_MIN, Glibc
from node.machine.priority import NORMAL
from node.sandbox import folders
from node.sandbox.packages import python_downloads, wheels
from node.sandbox.packages.anonymous_index import has_credentials, list_sources
from node.sandbox.packages.uv_process import BUILD_SECONDS_MAX, run_uv

BUILDS_MAX = 2
WAITING_MAX = 16
ENTRIES_MAX = 500_000
BYTECODE_BYTES_MAX = 256 << 20
_BYTECODE_ENTRIES_MAX = ENTRIES_MAX // 25
DOWNLOADS_MAX = 6
ReportProgress = Callable[[str, bool], None]
"""Gets the state of a build in words, and whether that state matters only while it lasts."""
_PROGRESS_SECONDS = 10.0
_SMALL_CACHE_BYTES = 10 << 30
_HEADROOM_BYTES = 5 << 30
"""The free space that a cache above `_SMALL_CACHE_BYTES` leaves, for the next build's downloads."""
Fill = Callable[[Path], Awaitable[None]]
"""Fills the given empty folder. The folder two levels above it is for temporary files."""
_ENTRY_NAME = re.compile(r"[0-9a-f]{64}(-[0-9a-f]*)?")  # DIGEST, or DIGEST-BUYER for bytecode
_URL_OR_PATH = re.compile(r"[a-z+]+://[^\s`)]+|(?<![\w.])/[^\s`)]+")
"""Matches URLs and paths in uv's messages, to hide them from buyers: they may hold passwords."""


@dataclass(slots=True)
class _Entry:
    """A cached folder. Its `size` is in bytes: 0 until it is built, and at least 1 afterwards."""

    size: int = 0
    last_used_s: float = 0.0
    users: int = 0
    parts: Sequence[Path] = ()
    build_lock: trio.Lock = field(default_factory=trio.Lock)


@dataclass(frozen=True, slots=True)
class BuildPlan:
    """How to build an environment: first its missing `parts`, by name, and then `fill`."""

    parts: Mapping[str, Fill]
    fill: Fill
    later_parts: Sequence[str] = ()
    """The names of parts that are made and linked after the build."""


@dataclass(slots=True)
class _Build:
    plan: BuildPlan
    ended: trio.Event = field(default_factory=trio.Event)
    failure: str = "the node is stopping"


@dataclass(frozen=True, slots=True)
class HeldEnvironment:
    """An environment in use: its packages, and one buyer's folder for their bytecode."""

    packages: Path
    bytecode: Path


class Environments:
    """The cache of environments below `folder`. It builds them only while `run` is running.

    Downloaded Pythons count towards the quota `bytes_max` too. `free_idle` ends the idle sandboxes
    that still hold an environment.
    """

    def __init__(self, folder: Path, bytes_max: int, free_idle: Callable[[], Awaitable[None]]):
        self._folder = folder / "environments"
        self._pythons = folder / python_downloads.FOLDER
        self.bytes_max = bytes_max
        self._free_idle = free_idle
        self._entries: dict[Path, _Entry] = {}
        self._parts = folder / "parts"
        self._unfinished_bytes: dict[Path, int] = {}
        self._builds: dict[Path, _Build] = {}
        self._build_sender, self._build_receiver = trio.open_memory_channel[Path](WAITING_MAX)
        self._loaded = trio.Event()
        self._running = trio.Lock()
        self.priority = NORMAL
        """The scheduling priority of the builds that begin from now on."""
        self.has_private_mirror = False
        """Whether the default index is known to need credentials."""

    async def run(self) -> None:
        """Build requested environments until cancelled.

        A build continues after the task that asked for it has timed out, so that the task's next
        attempt finds it done. Of several callers, one does the work at a time.
        """
        async with self._running, trio.open_nursery() as nursery:
            if not self._loaded.is_set():
                self._entries = await trio.to_thread.run_sync(self._load)
                self.has_private_mirror = await trio.to_thread.run_sync(_has_private_mirror)
                await self._evict(0)
                self._loaded.set()
            for _ in range(BUILDS_MAX):
                nursery.start_soon(self._run_builder)

    def _load(self) -> dict[Path, _Entry]:
        """List the parts and environments on disk. Removes unfinished and damaged ones."""
        entries = {}
        removed: set[Path] = set()
        for path in (*self._parts.glob("*"), *self._folder.glob("*")):
            entry = self._load_entry(path)
            if entry is not None and removed.isdisjoint(entry.parts):
                entries[path] = entry
            else:
                folders.remove(path)
                removed.add(path)
        return entries

    def _load_entry(self, path: Path) -> _Entry | None:
        """None for a folder that is smaller than recorded, as after a power cut."""
        if not (match := _ENTRY_NAME.fullmatch(path.name)):
            return None
        with suppress(OSError, ValueError, folders.Unmeasurable):
            if match[1]:  # a buyer's bytecode
                return _Entry(folders.measure([path], ENTRIES_MAX), path.stat().st_mtime)
            recorded, *names = (path / "size").read_text().split()
            size = _measure_own(path / "packages", bool(names))
            if size >= int(recorded):
                return _Entry(
                    size, path.stat().st_mtime, parts=[self._parts / name for name in names]
                )
        return None

    async def hold(
        self, lock: Lock, executable: str, buyer: bytes, with_credentials: bool
    ) -> HeldEnvironment:
        """Return the environment of `lock`, built if necessary, and protect it until `release`.

        The environment's scripts start the Python `executable`. Raises RunFailed.
        """

        async def fill(target: Path) -> None:
            await trio.to_thread.run_sync(self.link_wheels, lock, with_credentials, target)

        def plan() -> BuildPlan:
            return BuildPlan(self.plan_wheels(lock, executable, with_credentials), fill)

        name = wheels.name_in_cache(lock.encode(), with_credentials)
        async with self.hold_folder(name, plan) as packages:
            held = HeldEnvironment(packages, self._folder / f"{name}-{buyer.hex()}")
            for path in (held.bytecode, packages.parent):
                self._entries.setdefault(path, _Entry()).users += 1
        return held

    @asynccontextmanager
    async def hold_folder(
        self, name: str, plan: Callable[[], BuildPlan], report: ReportProgress = lambda *_: None
    ) -> AsyncIterator[Path]:
        """Protect the environment with this hex digest, built if necessary. Raises RunFailed.

        `report` receives the progress of a build.
        """
        await self._loaded.wait()
        path = self._folder / name
        with self.protect(path):
            if not self._recheck_built(path):
                await self._await_build(path, _Build(plan()), report)
            yield path / "packages"

    def _recheck_built(self, path: Path) -> bool:
        if not (path / "size").exists():
            self._entries[path].size = 0  # the owner may have deleted the folder
        return bool(self._entries[path].size)

    @contextmanager
    def protect(self, path: Path) -> Iterator[None]:
        """Keep a folder of the cache, with its parts, from being evicted."""
        self._entries.setdefault(path, _Entry()).users += 1
        try:
            yield
        finally:
            self._drop_user(path)

    def plan_wheels(
        self, lock: Lock, executable: str, with_credentials: bool, glibc: Glibc = GLIBC_MIN
    ) -> dict[str, Fill]:
        """The parts for a lock's wheels, which were chosen for `glibc`."""
        unpack = partial(wheels.unpack, self.run_tool, lock.python, executable)
        parts: dict[str, Fill] = {}
        for package in lock.packages:
            name = wheels.compute_cache_key(package, lock.python, with_credentials)
            parts[name] = partial(unpack, package, with_credentials, glibc)
        return parts

    def link_wheels(self, lock: Lock, with_credentials: bool, target: Path) -> None:
        """Link the parts of `plan_wheels` into the site folder `target`. Blocks."""
        for package in lock.packages:
            name = wheels.compute_cache_key(package, lock.python, with_credentials)
            wheels.link_tree(self.locate_part(name), target)

    def locate_part(self, name: str) -> Path:
        return self._parts / name / "packages"

    async def release(self, held: HeldEnvironment) -> None:
        """Release an environment once its sandbox has ended. This cannot be cancelled."""
        with trio.CancelScope(shield=True):
            size = await trio.to_thread.run_sync(_trim_bytecode, held.bytecode)
            self._entries[held.bytecode].size = size or 1
            if size is None and self._entries[held.bytecode].users == 1:
                await _discard(held.bytecode)
            for path in (held.bytecode, held.packages.parent):
                self._drop_user(path)
            await self._evict(0)

    def _drop_user(self, path: Path) -> None:
        entry = self._entries[path]
        entry.users = entry.users - 1
        entry.last_used_s = time.time()
        with suppress(OSError):  # the mtime only orders evictions after a restart
            os.utime(path)
        if not entry.users and not entry.size:
            del self._entries[path]

    async def _await_build(self, path: Path, new_build: _Build, report: ReportProgress) -> None:
        if path not in self._builds:
            try:
                self._build_sender.send_nowait(path)
            except trio.WouldBlock:
                detail = f"{WAITING_MAX} other environments wait to be built on this worker"
                raise RunFailed("unreachable", detail, is_passing=True) from None
            self._builds[path] = new_build
        build = self._builds[path]
        await self._follow(build, report)
        if build.failure:
            detail = f"this worker cannot build the environment: {build.failure}"
            raise RunFailed("unreachable", detail)

    async def _follow(self, build: _Build, report: ReportProgress) -> None:
        """Wait for the end of a build, and report its progress meanwhile."""
        missing = [name for name in build.plan.parts if not self.locate_part(name).exists()]
        total = f"{len(missing)} {'package' if len(missing) == 1 else 'packages'}"
        if missing:
            report(f"installing {total}", False)
        while True:
            with trio.move_on_after(_PROGRESS_SECONDS):
                await build.ended.wait()
                return
            done = sum(self.locate_part(name).exists() for name in missing)
            if done < len(missing):
                report(f"installing {total}: {done} downloaded", True)
            else:
                report("it puts the environment together", True)

    async def _run_builder(self) -> None:
        while True:
            path = await self._build_receiver.receive()
            build = self._builds[path]
            try:
                with trio.fail_after(BUILD_SECONDS_MAX):
                    await self._build(path, build.plan)
                build.failure = ""
            except trio.TooSlowError:
                build.failure = f"it took more than {BUILD_SECONDS_MAX:.0f} s; try again to go on"
            except (RunFailed, Error, folders.Unmeasurable) as error:
                build.failure = _URL_OR_PATH.sub("…", str(error))
                self.has_private_mirror |= isinstance(error, wheels.PrivateMirror)
            except OSError as error:
                build.failure = error.strerror or type(error).__name__
            finally:
                del self._builds[path]
                build.ended.set()

    async def _build(self, path: Path, plan: BuildPlan) -> None:
        names = [*plan.parts, *plan.later_parts]
        with ExitStack() as stack:
            for folder in (path, *(self._parts / name for name in names)):
                stack.enter_context(self.protect(folder))
            await self._fill_and_commit(path, partial(self._install, plan), names)

    async def _install(self, plan: BuildPlan, target: Path) -> None:
        waiting = list(plan.parts.items())
        failures: list[Exception] = []

        async def make_parts() -> None:
            try:
                while waiting and not failures:
                    await self.make_part(*waiting.pop())
            except (RunFailed, Error, OSError, folders.Unmeasurable) as error:
                failures.append(error)

        async with trio.open_nursery() as nursery:
            for _ in range(DOWNLOADS_MAX):
                nursery.start_soon(make_parts)
        if failures:
            raise failures[0]
        await plan.fill(target)

    async def make_part(self, name: str, fill: Fill) -> Path:
        """Return the folder of a part of a protected environment, after filling it if it is new."""
        path = self._parts / name
        with self.protect(path):
            async with self._entries[path].build_lock:
                if not self._recheck_built(path):
                    await self._fill_and_commit(path, fill, [])
        return self.locate_part(name)

    async def _fill_and_commit(self, path: Path, fill: Fill, parts: list[str]) -> None:
        staging = path.with_name(f"building-{token_hex(8)}")
        target = staging / "whole" / "packages"
        try:
            target.mkdir(parents=True)
            await fill(target)
            size = await trio.to_thread.run_sync(_measure_own, target, bool(parts))
            self._check_size(size)
            (target.parent / "size").write_text(" ".join([str(size), *parts]))
            await self._commit(path, staging, size)
            self._entries[path].parts = [self._parts / name for name in parts]
        finally:
            self._unfinished_bytes.pop(target, None)
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(folders.remove, staging)

    async def run_tool(self, command: list[str], variables: dict[str, str], target: Path) -> None:
        """Run a command of a `Fill` for `target`, within the quota and at the builds' priority."""
        staging = target.parent.parent

        async def check() -> None:
            size = await trio.to_thread.run_sync(_measure_own, staging, True)
            self._unfinished_bytes[target] = size
            self._check_size(sum(self._unfinished_bytes.values()))

        await run_uv(command, variables, staging, check, self.priority)

    def _check_size(self, size: int) -> None:
        if size > self.bytes_max:
            raise self._make_quota_error(f"it takes {size} bytes or more")

    def _make_quota_error(self, cause: str) -> RunFailed:
        return RunFailed(
            "unreachable", append_limit(cause, "environment_bytes_max", self.bytes_max)
        )

    async def _commit(self, path: Path, staging: Path, size: int) -> None:
        await trio.to_thread.run_sync(folders.remove, path)
        if not await self._evict(size):
            await self._free_idle()
            if not await self._evict(size):
                cause = f"its other packages and running tasks leave no room for {size} bytes"
                raise self._make_quota_error(cause)
        (staging / "whole").rename(path)
        entry = self._entries[path]
        entry.size = size
        entry.last_used_s = time.time()

    async def _evict(self, more_bytes: int) -> bool:
        """Remove the least recently used folders until `more_bytes` fit in the quota.

        Returns False if the folders in use leave too little space; nothing is then removed to fit
        `more_bytes`.
        """
        entries = self._entries
        bytes_max = self.bytes_max - python_downloads.count_bytes(self._pythons)
        while True:
            size = sum(entry.size for entry in entries.values()) + more_bytes
            if size <= bytes_max and not self._crowds_disk(size):
                return True
            linked = {part for entry in entries.values() for part in entry.parts}
            used = {
                folder
                for path, entry in entries.items()
                if entry.users
                for folder in (path, *entry.parts)
            }
            unused = entries.keys() - used - linked
            used_bytes = sum(entries[path].size for path in used & entries.keys())
            can_never_fit = more_bytes and used_bytes + more_bytes > bytes_max
            if not unused or can_never_fit:
                return size <= bytes_max
            path = min(unused, key=lambda path: entries[path].last_used_s)
            del entries[path]
            await _discard(path)

    def _crowds_disk(self, size: int) -> bool:
        """Whether a cache of this size should give up unused folders, although the quota holds."""
        if size <= _SMALL_CACHE_BYTES or not self._folder.exists():
            return False
        return shutil.disk_usage(self._folder).free < _HEADROOM_BYTES


def _has_private_mirror() -> bool:
    with suppress(Error):  # a build reports it
        return any(source.is_default and has_credentials(source.url) for source in list_sources())
    return False


async def _discard(path: Path) -> None:
    with suppress(OSError):
        renamed = path.rename(path.with_name(f"removed-{token_hex(8)}"))
        renamed.chmod(0o700)
        await trio.to_thread.run_sync(folders.remove, renamed)


def _is_linked(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and status.st_nlink > 1


def _measure_own(folder: Path, has_parts: bool) -> int:
    """The size of a folder, without the files that also have a link outside it if `has_parts`."""
    links: Counter[int] = Counter()

    def is_shared(status: os.stat_result) -> bool:
        if not (has_parts and _is_linked(status)):
            return False
        links[status.st_ino] += 1
        return links[status.st_ino] < status.st_nlink

    return max(1, folders.measure([folder], ENTRIES_MAX, is_shared))


def _trim_bytecode(folder: Path) -> int | None:
    """Return the size of a bytecode folder, after emptying it if a function has overfilled it.

    Returns None if it cannot be emptied safely while another sandbox may write to it.
    """
    with suppress(folders.Unmeasurable):
        if (size := folders.measure([folder], _BYTECODE_ENTRIES_MAX)) <= BYTECODE_BYTES_MAX:
            return size + 1
    with suppress(OSError):
        remove_entries(folder)
        return 1
    return None
