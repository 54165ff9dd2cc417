"""Decides how many inputs of a batch (`Node.map`) to submit now, and how many of them share a task.

A task with many inputs is a pack. The node sizes packs by the run times of the batch's own earlier
tasks, so every batch begins with tasks of one input.
"""

import time
from collections import deque
from dataclasses import dataclass, replace

from econode.caller import Caller
from econode.errors import Refused
from econode.pack_format import PACK_ITEMS_MIN

AHEAD = 128
"""Default number of single tasks that `map` runs at a time. Shorter lists are not packed."""
FIRST_TASKS = 16
"""The tasks that a long batch opens first, to learn their run time."""
LIKE_MAX = 16
"""The most tasks that a request for the size of a pack may name."""
MEASURE_S_MAX, LOOK_S = 2.0, 0.05
"""How long a batch waits for a first run time before it opens a single task for each of the
sellers' slots, and how often it asks for one."""
GROWTH = 16
"""A batch has at most so many times its finished inputs in progress: whoever stops reading the
results pays for those."""
EARLY_SHARE = 3
"""While that bound holds, the inputs go into this part of the packs that the sellers could hold."""
SIZE_PATH = "/v1/packs/size"


@dataclass(frozen=True, slots=True)
class Room:
    """Says that a batch may now open up to `tasks` tasks, with up to `items` inputs each.
    `run_us` is the run time of one input, 0 if it is not known."""

    tasks: int
    items: int = 1
    run_us: int = 0


class Packer:
    """Paces one batch of tasks. `total` is the number of its inputs, if known; `ahead` is the most
    inputs that the caller wants in progress, if it named a number. `anywhere`: the node may choose
    the committees."""

    def __init__(
        self,
        caller: Caller,
        total: int | None,
        ahead: int | None,
        *,
        may_pack: bool,
        anywhere: bool = False,
    ) -> None:
        self._caller, self._total, self._ahead, self._anywhere = caller, total, ahead, anywhere
        self.committees = 1
        """The number of committees that have got tasks of the batch."""
        self._may_pack = may_pack and (total is None or total > AHEAD)
        self._like: deque[str] = deque(maxlen=LIKE_MAX)
        self._ended = self._slots = self._run_us = 0
        self._items = 1
        self._has_waited = self._is_measuring = False

    def note_opened(self, task: str) -> None:
        """Record that the batch opened a task."""
        if not self._ended and len(self._like) < LIKE_MAX:
            self._like.append(task)

    def note_ended(self, task: str, items: int) -> None:
        """Record that a task with so many inputs has ended."""
        self._ended += items
        if task not in self._like:
            self._like.append(task)

    async def find_room(self, tasks: int, items: int, read: int) -> Room | None:
        """Compute what to open, given the `tasks` in progress, their inputs (`items`), and the
        inputs that were `read` so far. Returns None while a request would not be worth it."""
        if tasks and not self._is_measuring and not self._fit(tasks, items):
            return None
        if self._may_pack and not self._like:
            first = AHEAD if self._total is None else FIRST_TASKS
            return Room(max(1, min(first, self._ahead or first)))
        if self._may_pack:
            await self._ask(None if self._total is None else max(0, self._total - read))
        room = self._fit(tasks, items) or (None if tasks else Room(1))
        return room and replace(room, run_us=self._run_us)

    def _fit(self, tasks: int, items: int) -> Room | None:
        most, packs = self._ahead, self._slots
        if most is None:
            most, packs = max(AHEAD, GROWTH * self._ended), self._slots // EARLY_SHARE
        size = min(self._items, most // max(1, packs))
        if size < PACK_ITEMS_MIN:
            ahead = AHEAD * self.committees if self._ahead is None else self._ahead
            busy = tasks if self._ahead is None else items
            if self._is_measuring:  # keep the sellers busy, and the other inputs for packs
                free = min(ahead - busy, max(FIRST_TASKS, self._slots) - tasks)
                return Room(free) if free > 0 else None
            return Room(max(1, ahead - busy)) if busy <= ahead // 2 else None
        if self._ahead is None and size < self._items and tasks > packs // 2:
            return None  # these end soon, and the packs after them may be far larger
        count = min(self._slots - tasks, (most - items) // size)
        return Room(count, size) if count >= max(1, packs // 2) else None

    async def _ask(self, left: int | None) -> None:
        until_s = time.monotonic() + (0 if self._has_waited else MEASURE_S_MAX)
        self._has_waited = True
        params = {"like": ",".join(self._like), "left": left, "anywhere": self._anywhere or None}
        while True:
            try:
                size = await self._caller.ask_json("GET", SIZE_PATH, params)
            except Refused as refused:
                if refused.status != 404:
                    raise
                self._may_pack = False  # a node of a release without packs
                return
            self._items, self._slots = size["items"], size["slots"]
            self._run_us = size.get("run_us", 0)  # older nodes name none
            self._is_measuring = size["measuring"] and self._items == 1
            if not size["measuring"] or time.monotonic() >= until_s:
                return
            await self._caller.sleep(LOOK_S)
