"""Builds and caches the Python environments of buyers' functions, within a disk quota.

A buyer sends a lock: a list of packages with their versions and hashes. The packages come from this
machine's package index, and go into a folder named by the lock's digest. Next to it is a folder of
bytecode for each buyer that used it, which only that buyer's sandboxes write and read.
"""

import hashlib
import os
import re
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from secrets import token_hex

import trio

from econode.errors import Error
from econode.machine import package_index
from econode.machine.environments import Lock
from econode.selling.calling import RunFailed, name_limit
from node.machine.priority import NORMAL
from node.native import folders, python_downloads
from node.native.uv_process import run_uv

BUILDS_MAX, WAITING_MAX = 2, 16
ENTRIES_MAX = 500_000
BYTECODE_BYTES_MAX = 256 << 20
_ANY_PATCH = 99
"""The patch version of Python that uv is told to assume.

A lock was resolved for the buyer's patch version, which may be later than this machine's. Wheels
fit all patch versions, so this one is chosen to meet every lower bound.
"""
_KEPT_NAME = re.compile(r"[0-9a-f]{64}(-[0-9a-f]*)?")
_PLACE = re.compile(r"[a-z+]+://[^\s`)]+|(?<![\w.])/[^\s`)]+")
"""Matches URLs and paths in uv's messages, to hide them from buyers: they may hold passwords."""


@dataclass(slots=True)
class _Entry:
    size: int = 0
    used_s: float = 0.0
    users: int = 0


@dataclass(slots=True)
class _Build:
    lock: Lock
    executable: str
    ended: trio.Event = field(default_factory=trio.Event)
    failure: str = "the node is stopping"


@dataclass(frozen=True, slots=True)
class Held:
    """An environment in use: its packages, and one buyer's folder for their bytecode."""

    packages: Path
    bytecode: Path


class Environments:
    """The cache of environments below `folder`. It builds them only while `run` is running.

    Downloaded Pythons count towards the quota `bytes_max` too. `free_idle` ends the idle sandboxes
    that still hold an environment.
    """

    def __init__(self, folder: Path, bytes_max: int, free_idle: Callable[[], Awaitable[None]]):
        self._folder, self._pythons = folder / "environments", folder / python_downloads.FOLDER
        self._bytes_max, self._free_idle = bytes_max, free_idle
        self._entries: dict[str, _Entry] = {}
        self._builds: dict[str, _Build] = {}
        self._queue, self._waiting = trio.open_memory_channel[str](WAITING_MAX)
        self._loaded = trio.Event()
        self._running = trio.Lock()
        self.priority = NORMAL
        """The scheduling priority of the builds that begin from now on."""

    async def run(self) -> None:
        """Build requested environments until cancelled.

        A build continues after the task that asked for it has timed out, so that the task's next
        attempt finds it done.
        """
        async with self._running, trio.open_nursery() as nursery:
            if not self._loaded.is_set():
                self._entries = await trio.to_thread.run_sync(self._load)
                await self._evict(0)
                self._loaded.set()
            for _ in range(BUILDS_MAX):
                nursery.start_soon(self._keep_building)

    def _load(self) -> dict[str, _Entry]:
        """List the environments on disk.

        Removes unfinished ones, and those whose size differs from the recorded one, as after a
        power cut.
        """
        entries = {}
        for path in self._folder.glob("*"):
            with suppress(OSError, ValueError, folders.Unmeasurable):
                if named := _KEPT_NAME.fullmatch(path.name):
                    size = folders.measure([path if named[1] else path / "packages"], ENTRIES_MAX)
                    if named[1] or size == int((path / "size").read_text()):
                        entries[path.name] = _Entry(size, path.stat().st_mtime)
                        continue
            folders.remove(path)
        return entries

    async def hold(self, lock: Lock, executable: str, buyer: bytes) -> Held:
        """Return the environment of `lock`, built if necessary, and protect it until `release`.

        The environment's scripts start the Python `executable`. Raises RunFailed.
        """
        await self._loaded.wait()
        name = hashlib.sha256(lock.encode()).hexdigest()
        if name in self._entries and not (self._folder / name / "size").exists():
            self._entries[name].size = 0  # the owner deleted its folder: build it again
        entry = self._entries.setdefault(name, _Entry())
        entry.users += 1
        try:
            if not entry.size:
                await self._await_build(name, _Build(lock, executable))
        except BaseException:  # a failure or a cancellation: nobody will release it
            self._let_go(name)
            raise
        held = Held(self._folder / name / "packages", self._folder / f"{name}-{buyer.hex()}")
        self._entries.setdefault(held.bytecode.name, _Entry()).users += 1
        return held

    async def release(self, held: Held) -> None:
        """Release an environment once its sandbox has ended. This cannot be cancelled."""
        with trio.CancelScope(shield=True):
            size = await trio.to_thread.run_sync(_trim_bytecode, held.bytecode)
            self._entries[held.bytecode.name].size = size
            for name in (held.bytecode.name, held.packages.parent.name):
                self._let_go(name)
            await self._evict(0)

    def _let_go(self, name: str) -> None:
        entry = self._entries[name]
        entry.users, entry.used_s = entry.users - 1, time.time()
        with suppress(OSError):  # the mtime only orders evictions after a restart
            os.utime(self._folder / name)
        if not entry.users and not entry.size:
            del self._entries[name]

    async def _await_build(self, name: str, wanted: _Build) -> None:
        if name not in self._builds:
            try:
                self._queue.send_nowait(name)
            except trio.WouldBlock:
                detail = f"{WAITING_MAX} other environments wait to be built on this worker"
                raise RunFailed("unreachable", detail, is_passing=True) from None
            self._builds[name] = wanted
        build = self._builds[name]
        await build.ended.wait()
        if build.failure:
            detail = f"this worker cannot build the environment: {build.failure}"
            raise RunFailed("unreachable", detail)

    async def _keep_building(self) -> None:
        while True:
            name = await self._waiting.receive()
            build, place = self._builds[name], self._folder / f"building-{token_hex(8)}"
            try:
                await self._commit(name, place, await self._install(build, place))
                build.failure = ""
            except (RunFailed, Error, folders.Unmeasurable) as error:
                build.failure = _PLACE.sub("…", str(error))
            except OSError as error:
                build.failure = error.strerror or type(error).__name__
            finally:
                del self._builds[name]
                build.ended.set()
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(folders.remove, place)

    async def _install(self, build: _Build, place: Path) -> int:
        """Unpack the lock's wheels, which runs none of their code, and return their size.

        Each build has its own download cache, since a lasting cache would grow outside the quota.
        """
        (place / "whole" / "packages").mkdir(parents=True)
        lines = (
            f"{name}=={version}" + "".join(f" --hash=sha256:{each}" for each in hashes)
            for name, version, hashes in build.lock.packages
        )
        (place / "lock.txt").write_text("\n".join(lines))
        command, environment = package_index.make_command(
            "install", f"{build.lock.python}.{_ANY_PATCH}", executable=build.executable
        )
        command += ["--require-hashes", "--no-deps", "--no-compile-bytecode"]
        command += ["--link-mode=hardlink", f"--cache-dir={place}/cache"]
        command += [f"--target={place}/whole/packages", "-r", f"{place}/lock.txt"]
        measure = partial(self._measure, place / "cache")
        await run_uv(command, environment, place, measure, self.priority)
        return await self._measure(place / "whole" / "packages")

    async def _measure(self, path: Path) -> int:
        size = await trio.to_thread.run_sync(folders.measure, [path], ENTRIES_MAX)
        if size > self._bytes_max:
            raise self._fail_in_quota(f"it takes {size} bytes or more")
        return size

    def _fail_in_quota(self, what: str) -> RunFailed:
        return RunFailed("unreachable", name_limit(what, "environment_bytes_max", self._bytes_max))

    async def _commit(self, name: str, place: Path, size: int) -> None:
        (place / "whole" / "size").write_text(str(size))
        await trio.to_thread.run_sync(folders.remove, self._folder / name)
        if not await self._evict(size):
            await self._free_idle()
            if not await self._evict(size):
                raise self._fail_in_quota(f"running tasks leave no room for its {size} bytes")
        (place / "whole").rename(self._folder / name)
        entry = self._entries.setdefault(name, _Entry())
        entry.size, entry.used_s = max(size, 1), time.time()

    async def _evict(self, more_bytes: int) -> bool:
        """Remove the least recently used folders until `more_bytes` fit in the quota.

        Returns False if the folders in use leave too little space; nothing is then removed to fit
        `more_bytes`.
        """
        entries = self._entries
        bytes_max = self._bytes_max - python_downloads.count_bytes(self._pythons)
        while sum(each.size for each in entries.values()) + more_bytes > bytes_max:
            unused = [name for name, each in entries.items() if not each.users]
            held = sum(each.size for each in entries.values() if each.users)
            if not unused or (more_bytes and held + more_bytes > bytes_max):
                return False
            name = min(unused, key=lambda name: entries[name].used_s)
            del entries[name]
            with suppress(OSError):
                gone = (self._folder / name).rename(self._folder / f"removed-{token_hex(8)}")
                await trio.to_thread.run_sync(folders.remove, gone)
        return True


def _trim_bytecode(folder: Path) -> int:
    """Return the size of a bytecode folder, after emptying it if a function has overfilled it.

    It has no subfolders, so emptying is safe even while another sandbox writes to it.
    """
    with suppress(folders.Unmeasurable):
        if (size := folders.measure([folder], ENTRIES_MAX // 25)) <= BYTECODE_BYTES_MAX:
            return size + 1
    with suppress(OSError):
        folders.empty(folder)
    return 1
