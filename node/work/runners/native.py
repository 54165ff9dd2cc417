"""Runs buyers' Python functions (the capability `native`) in sandboxes that are kept for reuse.

An input (`econode.runtime.function_call`) names a lock file of packages, the function, and further
files. A turn is one call of the sandbox with several inputs.

No outcome here counts against the capability's health: a buyer can cause each of them at will.
"""

from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import lru_cache
from itertools import takewhile
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

import trio

from crdt.facts.resources import Needs
from econode.errors import Error
from econode.formats.file_list import (
    InvalidFileList,
    NamedFile,
    decode_with_files,
    encode_with_files,
)
from econode.formats.folder_listing import (
    FOLDER,
    LISTING_BYTES_MAX,
    LISTING_NAME,
    Listing,
    decode_listing,
    name_content,
)
from econode.machine.environments import LOCK_BYTES_MAX, Lock, decode_lock
from econode.machine.package_index import MACHINE
from econode.runtime.function_call import NO_GPUS, locate
from econode.selling.calling import RunFailed, fail_in_output
from node.home.capability import CapabilitySpec
from node.home.folder import NATIVE_NAME
from node.machine.beat import await_beat
from node.machine.priority import Priority
from node.native import child, folders
from node.native.environments import Environments, Held
from node.native.interpreters import Interpreter
from node.native.layout import Wanted
from node.native.process import Bounds, Reply, Sandbox
from node.native.promise import TARGET
from node.work.context import RunContext
from node.work.items import Ran
from node.work.runners.base import Run, Runner, Shop

IDLE_SECONDS_MAX = 120.0
SPARE_IDLE_MAX = 4
"""The most idle sandboxes that are kept, in addition to one for each worker."""
_SHARED_MAX = 256
"""A turn takes no further inputs once they name more than this many files."""


class _Key(NamedTuple):
    """All that must be equal for two calls to share a process."""

    buyer: bytes
    lock: NamedFile
    function: NamedFile
    bounds: Bounds
    interpreter: Interpreter


@dataclass(slots=True)
class _Warm:
    key: _Key
    sandbox: Sandbox
    held: Held
    idle_since_s: float = 0.0


def _choose_bounds(run: Run, priority: Priority) -> Bounds:
    """The seller's limits, with the memory and the cores that the task needs, if it says so."""
    limits, needs = run.limits, run.context.terms.needs or Needs()
    return Bounds(
        wall_s=limits.wall_s,
        cpu_s=limits.cpu_s,
        memory_bytes=min(limits.memory_bytes, needs.memory_bytes or limits.memory_bytes),
        output_bytes_max=limits.output_bytes_max,
        processes_max=limits.processes_max,
        files_max=limits.files_max,
        file_bytes_max=limits.file_bytes_max,
        cores=needs.cores or 1,
        programs=run.spec.programs,
        priority=priority,
    )


def _reject(code: str, detail: str) -> RunFailed:
    return RunFailed("refused", detail, rejection=code)


def _decode(item: bytes) -> tuple[list[NamedFile], bytes]:
    try:
        files, arguments = decode_with_files(item)
    except InvalidFileList as error:
        raise _reject("InvalidFileList", f"the input is not a function's call: {error}") from None
    if len(files) < 2:
        detail = f"expected a lock and a function as the input's first files, got {len(files)}"
        raise _reject("InvalidFileList", detail)
    return files, arguments


async def _fetch_lock(file: NamedFile, python: str, context: RunContext) -> Lock:
    if file.size > LOCK_BYTES_MAX:
        detail = f"expected a lock of at most {LOCK_BYTES_MAX} bytes, got {file.size}"
        raise _reject("InvalidLock", detail)
    try:
        with (await context.fetch(file)).open("rb") as source:
            lock = decode_lock(source.read(LOCK_BYTES_MAX + 1))
    except Error as error:
        raise _reject("InvalidLock", str(error)) from None
    if (lock.python, lock.machine) != (python, MACHINE):
        detail = (
            f"expected a lock for Python {python} on {MACHINE}, got one for {lock.python} on"
            f" {lock.machine}; order the version of native that fits the lock"
        )
        raise _reject("OtherPlatform", detail)
    return lock


async def _gather(
    items: Sequence[bytes], context: RunContext
) -> tuple[list[NamedFile], list[bytes], dict[NamedFile, Path]]:
    """Collect the leading items that can share one turn, and fetch their files.

    Returns the lock file and function that they share, each item's arguments, and the local paths
    of their files. An item with a listing (a folder of the buyer's files) gets a turn of its own.
    Raises RunFailed if the first item is invalid or its files cannot be fetched.
    """
    code, calls, sources, size = list[NamedFile](), list[bytes](), dict[NamedFile, Path](), 0
    for item in items:
        size += len(item)
        if calls and (size > child.TURN_BYTES or len(sources) > _SHARED_MAX):
            break
        try:
            files, arguments = _decode(item)
            if calls and (files[:2] != code or _find_listing([*files[2:], *sources])):
                break
            for file in files[2:]:
                sources[file] = sources.get(file) or await context.fetch(file)
        except RunFailed:
            if calls:
                break
            raise
        code = files[:2]
        calls.append(arguments)
    return code, calls, sources


def _find_listing(files: Iterable[NamedFile]) -> NamedFile | None:
    return next((each for each in files if each.name == LISTING_NAME), None)


@lru_cache(4)
def _read_listing(file: NamedFile, path: Path) -> tuple[Listing, dict[str, str]]:
    """Read a listing, the index of a buyer's folder. Also returns a map from the name under which
    each file's content travels to that file's path in the folder. Blocks.
    """
    with path.open("rb") as source:
        listing = decode_listing(source.read(min(file.size, LISTING_BYTES_MAX + 1)))
    return listing, {name_content(x): x for x, entry in listing.items() if entry != FOLDER}


async def _want_layout(sources: dict[NamedFile, Path]) -> Wanted | None:
    """The buyer's files that a call is to find in its folder, if any. Raises RunFailed."""
    if (listed := _find_listing(sources)) is None:
        return None
    try:
        listing, paths = await trio.to_thread.run_sync(_read_listing, listed, sources[listed])
    except InvalidFileList as error:
        raise _reject("InvalidFileList", f"the input's listing is invalid: {error}") from None
    return Wanted(listing, {paths[x.name]: path for x, path in sources.items() if x.name in paths})


class Native(Runner):
    """The runner of buyers' functions. It caches package environments and idle sandboxes."""

    def __init__(self, shop: Shop) -> None:
        super().__init__(shop)
        folder = shop.folder / NATIVE_NAME
        self._runs, self._idle_max = folder / "runs", shop.workers + SPARE_IDLE_MAX
        self.environments = Environments(folder, shop.environment_bytes_max, self.end_idle)
        self._idle: list[_Warm] = []
        """The idle sandboxes, the oldest first."""

    def takes(self, spec: CapabilitySpec) -> bool:
        return spec.target == TARGET

    def get_wall_s(self, run: Run) -> float:
        return float("inf")  # the sandbox times each call, without the build of its environment

    def shows_health(self, ran: Ran) -> bool:
        return False

    async def start(self, specs: Sequence[CapabilitySpec], nursery: trio.Nursery) -> None:
        if specs:
            await trio.to_thread.run_sync(folders.remove, self._runs)
            nursery.start_soon(self.environments.run)
            nursery.start_soon(self._end_old)

    async def _end_old(self) -> None:
        while True:
            await await_beat(IDLE_SECONDS_MAX / 4)
            oldest_s = trio.current_time() - IDLE_SECONDS_MAX
            while self._idle and self._idle[0].idle_since_s < oldest_s:
                await self._end(self._idle.pop(0))

    async def end_idle(self) -> None:
        """End all idle sandboxes."""
        while self._idle:
            await self._end(self._idle.pop(0))

    async def call(self, run: Run, data: bytes) -> Ran:
        return (await self.call_several(run, [data]))[0]

    async def call_several(self, run: Run, items: Sequence[bytes]) -> list[Ran]:
        limits, context = run.limits, run.context
        if not (items := list(takewhile(lambda data: len(data) <= limits.input_bytes_max, items))):
            return []
        if context.terms.needs and context.terms.needs.gpus:
            return [_reject("NoGpus", f"{NO_GPUS}; submit the task without that need")]
        bounds = _choose_bounds(run, self.shop.guests.priority)
        warm, is_done = None, False
        try:
            (lock, function), calls, sources = await _gather(items, context)
            wanted = await _want_layout(sources)
            key = _Key(context.buyer, lock, function, bounds, run.spec.interpreter)
            warm = self._take(key) or await self._start(key, context)
            await warm.sandbox.files.share({locate(file): path for file, path in sources.items()})
            await warm.sandbox.files.lay_out(wanted)
            sandbox = warm.sandbox
            with (
                context.turn.measure() if context.turn else nullcontext(),
                self.shop.guests.watch(run.visit, sandbox.pid, lambda: sandbox.memory_bytes),
            ):
                replies = await sandbox.call(calls, run.log.errors.write, context.turn)
            ran = [await _wrap(each, warm, context) for each in replies]
            if warm.sandbox.is_sound:
                await warm.sandbox.files.tidy()
                is_done = True
            return ran
        except RunFailed as failed:
            return [failed]
        except OSError as error:
            detail = f"this worker cannot use its sandbox: {error.strerror}"
            return [RunFailed("unreachable", detail, is_passing=True)]
        finally:
            if warm is not None and is_done:
                await self._put(warm, limits.memory_bytes // 2)
            elif warm is not None:
                await self._end(warm)

    def _take(self, key: _Key) -> _Warm | None:
        for at in reversed(range(len(self._idle))):
            if self._idle[at].key == key and self._idle[at].sandbox.is_alive():
                return self._idle.pop(at)
        return None

    async def _start(self, key: _Key, context: RunContext) -> _Warm:
        lock = await _fetch_lock(key.lock, key.interpreter.python, context)
        function = await context.fetch(key.function)
        executable, self.environments.priority = key.interpreter.executable, key.bounds.priority
        held, sandbox = await self.environments.hold(lock, executable, key.buyer), None
        try:
            if context.turn is not None:  # stopped at its very start, it could outlive the node
                await context.turn.wait_until_thawed()
            sandbox = Sandbox(
                self._runs / token_hex(8), held.packages, held.bytecode, key.bounds, executable
            )
            await trio.to_thread.run_sync(folders.link, function, sandbox.function_path)
        except BaseException:  # whatever ends the start, nothing of it stays behind
            if sandbox is not None:
                await sandbox.close()
            await self.environments.release(held)
            raise
        return _Warm(key, sandbox, held)

    async def _put(self, warm: _Warm, bytes_max: int) -> None:
        """Keep a sandbox for reuse; end older ones while idle sandboxes use over `bytes_max`."""
        warm.idle_since_s = trio.current_time()
        self._idle.append(warm)
        while len(self._idle) > self._idle_max or (
            len(self._idle) > 1 and sum(x.sandbox.memory_bytes for x in self._idle) > bytes_max
        ):
            await self._end(self._idle.pop(0))

    async def _end(self, warm: _Warm) -> None:
        await warm.sandbox.close()
        await self.environments.release(warm.held)


async def _wrap(reply: Reply | RunFailed, warm: _Warm, context: RunContext) -> Ran:
    """Store the files that a call returned, and encode its result with references to them."""
    if isinstance(reply, RunFailed):
        return reply
    files = []
    if reply.names:
        try:
            copies = await trio.to_thread.run_sync(warm.sandbox.files.copy_out, reply.names)
            files = [await context.keep(path) for path in copies]
        except RunFailed as failed:
            return failed
    result, bytes_max = encode_with_files(files, reply.body), warm.key.bounds.output_bytes_max
    return result if len(result) <= bytes_max else fail_in_output(len(result), bytes_max)
