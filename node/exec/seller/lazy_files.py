"""Fetches the files of a buyer's system as its runs first read them.

A seller cannot call a buyer. So the buyer's command keeps asking which files its job's runs have
missed, and then supplies them.
"""

import math
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import NamedTuple

import trio

from econode.agents.calling import RunFailed
from econode.exec.formats.messages import PhaseKind
from econode.exec.formats.system_messages import (
    READS_AT_ONCE,
    Reads,
    SystemFileIndex,
)
from node.exec.queue.hosted import HostedRun
from node.exec.system.listing import SystemListing
from node.exec.system.store import SystemStore
from node.sandbox.containers.fuse import FuseServer
from node.sandbox.containers.spec import get_container_uid_gid

_NOTICE_SECONDS = 1.0
_ASK_AGAIN_SECONDS = 5.0
"""Blocks may be lost, as in a restart. The buyer ignores a request for what is still under way."""
_FREEZE_SECONDS = 5.0
"""A buyer that has sent no block for so long is taken to be away."""
_to_thread = trio.to_thread.run_sync


class LazyPart(NamedTuple):
    listing: SystemListing
    target: bytes


class _Want(NamedTuple):
    number: int
    is_needed: bool


class Wants:
    """The files that one job's buyer is asked for. Each has a rising number, so that a buyer whose
    response was lost can ask again."""

    def __init__(self) -> None:
        self.runs: set[LazyFiles] = set()
        self._files: dict[SystemFileIndex, _Want] = {}
        self._number = time.time_ns()  # it must also rise across a restart

    def add(self, file: SystemFileIndex, is_needed: bool) -> None:
        if is_needed or file not in self._files:
            self._number += 1
            self._files.pop(file, None)
            self._files[file] = _Want(self._number, is_needed)

    def discard(self, file: SystemFileIndex) -> None:
        self._files.pop(file, None)

    def list_after(self, number: int) -> Reads | None:
        new = ((file, want) for file, want in self._files.items() if want.number > number)
        if not (chosen := list(islice(new, READS_AT_ONCE))):
            return None
        return Reads(
            chosen[-1][1].number,
            needed=tuple(file for file, want in chosen if want.is_needed),
            likely=tuple(file for file, want in chosen if not want.is_needed),
        )


class LazyFiles:
    """One run's reads. `make_room` raises OSError, and `announce` tells of new `wants`.

    With `freeze`, the run stands still and costs nothing while it waits for an absent buyer. That
    gets the name of the file, and nothing once the run can go on.
    """

    def __init__(
        self,
        run: HostedRun,
        parts: Sequence[LazyPart],
        store: SystemStore,
        wants: Wants,
        make_room: Callable[[int], Awaitable[None]],
        announce: Callable[[], None],
        freeze: Callable[[str], None] | None = None,
    ) -> None:
        self._freeze = freeze
        self._is_frozen = False
        self._arrived_at = -math.inf
        self._run = run
        self._parts = parts
        self._store = store
        self._wants = wants
        self._make_room = make_room
        self._announce = announce
        self._misses: list[tuple[int, int]] = []
        self._awaited: dict[SystemFileIndex, LazyPart] = {}
        self._waiting_since = self._ask_again_at = math.inf
        self._seen_folders: set[tuple[bytes, bytes]] = set()
        self._failure = ""
        self._news = trio.Event()
        self._token = trio.lowlevel.current_trio_token()
        self.server = FuseServer(
            [part.listing for part in parts],
            store.contents.locate,
            lambda tree, index: self._call_soon(partial(self._note_miss, tree, index)),
            lambda: self._call_soon(lambda: self._news.set()),
            get_container_uid_gid(),
        )

    def _call_soon(self, function: Callable[[], None]) -> None:
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function)

    def _note_miss(self, tree: int, index: int) -> None:
        self._misses.append((tree, index))
        self._news.set()

    def note_supply(self) -> None:
        """The buyer has sent blocks, and so is there."""
        self._arrived_at = trio.current_time()
        self._note_arrivals()

    def _note_arrivals(self) -> None:
        for file, part in list(self._awaited.items()):
            if self._store.contents.has(part.listing.entries[file.index]):
                del self._awaited[file]
                self._wants.discard(file)
                self.server.retry()
                self._news.set()

    def fail_if_waiting(self, file: SystemFileIndex, reason: str) -> None:
        if part := self._awaited.pop(file, None):
            self._failure = f"{_name(part, file.index)} cannot be read: {reason}"
            self._news.set()

    def check(self) -> None:
        """Raise RunFailed if the run has read a file that could not be served."""
        if self.server.failure:
            raise RunFailed(
                "crashed", f"it cannot show the files from your machine: {self.server.failure}"
            )
        if self._failure:
            raise RunFailed("crashed", self._failure)

    async def watch(self) -> None:
        """Fetch what the run misses, until cancelled. Raises RunFailed."""
        while True:
            self._news = trio.Event()
            while self._misses:
                tree, index = self._misses.pop(0)
                try:
                    await self._fetch(self._parts[tree], index)
                except OSError as error:
                    name = _name(self._parts[tree], index)
                    self._failure = f"{name} cannot be read: {error.strerror}"
                    break
            self.check()
            with trio.move_on_at(min(self._show_wait(), self._ask_again(), self._follow_buyer())):
                await self._news.wait()

    def _follow_buyer(self) -> float:
        """Freeze the run, or thaw it. Returns the time at which this must be called next."""
        due_at = max(self._waiting_since, self._arrived_at) + _FREEZE_SECONDS
        is_frozen = bool(self._awaited) and (self._is_frozen or trio.current_time() >= due_at)
        if self._freeze is not None and is_frozen != self._is_frozen:
            names = (_name(part, file.index) for file, part in self._awaited.items())
            self._freeze(next(names, ""))
        self._is_frozen = is_frozen
        return math.inf if is_frozen else due_at

    def _ask_again(self) -> float:
        """Returns the time at which this must be called next."""
        now = trio.current_time()
        if now >= self._ask_again_at:
            self._ask_again_at = math.inf
            for file in self._awaited:
                self._wants.add(file, is_needed=True)
            self._announce()
        if self._awaited:
            self._ask_again_at = min(self._ask_again_at, now + _ASK_AGAIN_SECONDS)
        else:
            self._ask_again_at = math.inf
        return self._ask_again_at

    def _show_wait(self) -> float:
        """Set the run's phase. Returns the time at which that must be done again."""
        now = trio.current_time()
        self._waiting_since = min(self._waiting_since, now) if self._awaited else math.inf
        phase = ""
        if now >= self._waiting_since + _NOTICE_SECONDS:
            file, part = next(iter(self._awaited.items()))
            phase = f"it waits for a file from your machine: {_name(part, file.index)}"
        if phase != self._run.phase:
            self._run.set_phase(phase, PhaseKind.FILE)
        return math.inf if phase else self._waiting_since + _NOTICE_SECONDS

    async def _fetch(self, part: LazyPart, index: int) -> None:
        listing = part.listing
        if not await self._list_lacking(part, [index]):
            self.server.retry()
            return
        file = SystemFileIndex(listing.id, index)
        if not any(file in other._awaited for other in self._wants.runs):
            self._wants.add(file, is_needed=True)
        self._awaited[file] = part
        self._note_arrivals()  # another run may have got it meanwhile
        self._announce()
        folder = listing.id, os.path.dirname(listing.entries[index].path)
        if folder not in self._seen_folders:
            self._seen_folders.add(folder)
            with suppress(OSError):  # there may still be room for those that are read
                for neighbour in await self._list_lacking(part, listing.list_neighbours(index)):
                    self._wants.add(SystemFileIndex(listing.id, neighbour), is_needed=False)
            self._announce()

    async def _list_lacking(self, part: LazyPart, indexes: Sequence[int]) -> list[int]:
        """Those of the files that neither the store nor this machine's own system has."""
        store = self._store
        files = [(part.listing, index) for index in indexes]
        await self._make_room(await _to_thread(store.count_needed_bytes, files))
        return await _to_thread(
            lambda: [x for x in indexes if not store.obtain(part.listing, x, part.target)]
        )


def _name(part: LazyPart, index: int) -> str:
    return os.path.join(part.target, part.listing.entries[index].path).decode(errors="replace")[
        :500
    ]
