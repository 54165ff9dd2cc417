"""Runs an Executor's calls on the network: opens tasks as the sellers have room, and ends the
calls' futures. One thread does all of it."""

import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any

from econode import work
from econode.batches import Feeder, Item, Parcel
from econode.caller import Caller
from econode.errors import Error, NoAnswer, NotReproducible, Refused, TaskFailed
from econode.file_list import InvalidFileList, decode_with_files
from econode.files import has_fetched
from econode.node import Node
from econode.outcomes import OpenTask, Result
from econode.packing import LIKE_MAX, SIZE_PATH, Room
from econode.pool.cache import Placed
from econode.pool.calls import TRIAL_SECONDS, Call, Outcome, Program, Queue
from econode.pool.disputes import Disputes
from econode.pool.endings import Endings
from econode.pool.progress import warn
from econode.pool.purse import Purse
from econode.pool.setup import NATIVE, check_market
from econode.pool.watcher import Watcher
from econode.transport import finish

FIRST_TASKS = 4
"""The tasks that are opened before the node has said how many the sellers hold."""
_UNPACKED_SLOTS = 32
"""The open tasks of a kind that is never packed: the node does not count the slots for those."""
_LOOK_SECONDS = 0.25
_REFUSED_SECONDS = 30.0
"""After a refusal the own machine works alone for so long."""


class _Lane:
    """The calls of one program on their way into tasks. As an iterator it takes calls from the
    queue, and has more again when the queue has."""

    def __init__(self, queue: Queue, program: Program, make_feeder: Callable[[Any], Any]) -> None:
        self._queue, self.program = queue, program
        self.held: set[Call] = set()
        """The calls that were taken, and are in no open task."""
        self.like: deque[str] = deque(maxlen=LIKE_MAX)
        self.allowed, self.paused_s = 0, 0.0
        self.trial_ends_s, self.avoided = inf, 0
        self.feeder = make_feeder(self)

    def __iter__(self) -> Iterator[Call]:
        return self

    def __next__(self) -> Call:
        if self.allowed < 1 or (call := self._queue.take(self.program)) is None:
            raise StopIteration
        self.allowed -= 1
        self.held.add(call)
        return call


class Network:
    """Buys runs on these `terms` for the calls in `queue`."""

    def __init__(
        self,
        caller: Caller,
        terms: work.Terms,
        queue: Queue,
        endings: Endings,
        purse: Purse,
        disputes: Disputes,
        is_checked: bool = True,
    ) -> None:
        self._is_checked = is_checked
        self._caller, self._queue, self._endings, self._purse = caller, queue, endings, purse
        self._terms, self._disputes, self._wrong_known = terms, disputes, 0
        self._watcher = Watcher(caller, queue.changed)
        self._lanes: dict[Program, _Lane] = {}
        self._open: dict[str, tuple[OpenTask, _Lane | None]] = {}
        self._adopted: list[tuple[Call, Placed]] = []
        self._slots = FIRST_TASKS
        self._is_stopped = self._has_warned = False

    def _make_feeder(self, lane: Any) -> Feeder[Any]:
        terms = self._terms.copy()
        terms["avoid"] = list(dict.fromkeys([*terms.get("avoid", ()), *lane.program.avoid]))
        return work.make_feeder(self._caller, NATIVE, lane, terms, None)

    def adopt(self, call: Call, placed: Placed) -> None:
        """From another thread: wait for a task that an earlier program opened for the call."""
        with self._queue.changed:
            self._adopted.append((call, placed))
            self._queue.changed.notify_all()

    def stop(self) -> None:
        """From another thread: cancel the open tasks, or leave them to the cache."""
        with self._queue.changed:
            self._is_stopped = True
            self._queue.changed.notify_all()

    async def run(self) -> None:
        """Work until the queue is closed and all its calls have ended, or until stopped."""
        reason: BaseException = CancelledError()
        try:
            while not self._is_stopped and await self._step():
                pass
        except Exception as error:  # a future that never ends would hang its program
            reason = error
            self._queue.close()
        await self._abandon(reason)

    async def _step(self) -> bool:
        """Do what is due, or else wait a moment. Returns False when all is done."""
        queue = self._queue
        with queue.changed:
            puts = queue.puts
        if self._adopted:
            await self._take_over()
        for task in self._watcher.take_news():
            await self._collect(task)
        if len(self._disputes.wrong) > self._wrong_known:
            await self._avoid()
        has_opened = False
        for program in dict.fromkeys([*self._lanes, *queue.list_programs()]):
            if program not in self._lanes:
                self._lanes[program] = _Lane(queue, program, self._make_feeder)
            has_opened |= await self._feed(self._lanes[program])
        with queue.changed:
            is_busy = self._open or self._adopted or any(x.held for x in self._lanes.values())
            if queue.is_closed and not (is_busy or self._disputes.workers or queue.list_programs()):
                return False
            has_news = self._watcher.has_news or self._adopted or self._is_stopped
            if not (has_news or has_opened):
                queue.changed.wait(_LOOK_SECONDS if queue.puts == puts else _LOOK_SECONDS / 10)
        return True

    # --- opening ---------------------------------------------------------------------------------

    def _has_room(self) -> bool:
        """Tasks are opened several at a time, since each request costs the committee a batch."""
        return self._slots - len(self._open) >= max(1, self._slots // 4)

    async def _feed(self, lane: _Lane) -> bool:
        """Open further tasks for the lane's calls. Returns whether that got on."""
        program = lane.program
        if (program.stays_home and lane.held) or len(program.avoid) > lane.avoided:
            lane.avoided = len(program.avoid)
            self._reset(lane)
        spare = self._queue.count_spare(program)
        if not (spare or lane.held) or not self._has_room() or time.monotonic() < lane.paused_s:
            return False
        try:
            room = await self._find_room(lane, spare)
            if room is None:
                return False
            # The own machine gets its part of the last calls.
            lane.allowed = -(-spare // 2) if lane.program.runs_here else spare
            lane.feeder.read_on()
            lane.feeder.reserve_max = self._purse.left
            with self._watcher.adding():
                parcels = await lane.feeder.advance(room)
                self._note_opened(lane, parcels or [])
        except Error as error:
            self._note_refusal(lane, error)
            return False
        if parcels is None:
            lane.paused_s = time.monotonic() + work.WAIT_S
        return parcels is not None

    async def _find_room(self, lane: _Lane, spare: int) -> Room | None:
        if not lane.program.is_tried and time.monotonic() < lane.trial_ends_s:
            return None if any(each is lane for _, each in self._open.values()) else Room(1, 1)
        items = 1
        if lane.like:
            params = {"like": ",".join(lane.like), "left": spare + len(lane.held)}
            size = await self._caller.ask_json("GET", SIZE_PATH, params)
            items, self._slots = size["items"], max(FIRST_TASKS, size["slots"] or _UNPACKED_SLOTS)
        free = self._slots - len(self._open)
        paid = self._purse.count_items(free * items)
        if free < 1 or (paid < items and self._open):
            lane.paused_s = time.monotonic() + _LOOK_SECONDS
            return None
        return Room(max(1, paid // items), max(1, min(items, paid)))

    def _note_opened(self, lane: _Lane, parcels: list[Parcel[Call]]) -> None:
        opened, cache = [each for each in parcels if each.fault is None], self._endings.cache
        if opened:
            lane.trial_ends_s = min(lane.trial_ends_s, time.monotonic() + TRIAL_SECONDS)
            done, items = lane.feeder.opened, sum(len(each.inputs) for each in opened)
            self._purse.note_opened(done["tasks"], done["reserved"], done["fees"], items)
        for parcel in parcels:
            for number, item in enumerate(parcel.inputs):
                lane.held.discard(item.given)
                if parcel.fault is not None:
                    self._endings.fail(item.given, parcel.fault)
                elif cache is not None:
                    cache.note_placed(item.given, Placed(parcel.task, number, len(parcel.inputs)))
        for parcel in opened:
            self._open[parcel.task] = OpenTask(parcel.task, parcel.inputs), lane  # type: ignore[arg-type]
            self._watcher.add(parcel.task, lane.feeder.opened["position"])
            if len(lane.like) < LIKE_MAX:
                lane.like.append(parcel.task)

    def _note_refusal(self, lane: _Lane, error: Error) -> None:
        """The own machine takes over if it can. Else the program's calls fail."""
        is_spent = error.type == "limit-reached" and self._purse.budget is not None
        if isinstance(error, NoAnswer):  # tasks may be open that nobody counts
            self._purse.spent += self._purse.left or 0
        if is_spent and self._open:
            lane.paused_s = time.monotonic() + work.WAIT_S
            return
        self._reset(lane)
        if lane.program.runs_here:
            lane.paused_s = time.monotonic() + _REFUSED_SECONDS
            if not self._has_warned:
                self._has_warned = True
                warn(f"this machine works alone for now: {error}")
            return
        while call := self._queue.take(lane.program):
            self._endings.fail(call, error)

    async def _avoid(self) -> None:
        """Send no more calls to workers that were wrong. If too few others are left, have every
        result checked instead."""
        wrong = self._disputes.wrong[:]
        self._wrong_known, terms = len(wrong), self._terms.copy()
        terms["avoid"] = list(dict.fromkeys([*terms["avoid"], *wrong]))
        try:
            await check_market(self._caller, terms, warns=False)
        except Error:
            terms = self._terms.copy()
            terms["checks"] = "all"
        self._terms = terms
        for lane in self._lanes.values():
            self._reset(lane)

    def _reset(self, lane: _Lane) -> None:
        """Put back the calls that the lane has taken, and that are in no task."""
        held, lane.held, lane.feeder = lane.held, set(), self._make_feeder(lane)
        for call in held:
            self._queue.put(call, is_first=True)

    async def _take_over(self) -> None:
        position = (await self._caller.ask_json("GET", "/v1/status"))["position"]
        with self._queue.changed:
            adopted, self._adopted = self._adopted, []
        with self._watcher.adding():
            for call, (task, number, count) in adopted:
                if not call.begin():
                    continue
                if task not in self._open:
                    inputs = [Item(at, b"", b"") for at in range(count)]
                    self._open[task] = OpenTask(task, inputs), None  # type: ignore[arg-type]
                    self._watcher.add(task, position)
                places: Any = self._open[task][0].inputs
                if places[number].given:  # an equal call has that place
                    self._queue.put(call)
                else:
                    places[number] = Item(number, call, call.data)
        for task in {placed.task for _, placed in adopted}.intersection(self._open):
            await self._collect(task)

    # --- ending ----------------------------------------------------------------------------------

    async def _collect(self, task: str) -> None:
        """End the task's calls if it has ended."""
        (opened, lane), paid = self._open[task], None
        outcomes: list[tuple[Any, Result | Error]]
        try:
            found = await self._caller.ask_json("GET", f"/v1/tasks/{task}", {"paid": "true"})
            if found["state"] not in work.FINAL_STATES:
                return
            opened.update(found)
            paid, (dones, unfinished) = found["paid"], await opened.end_all(self._caller)
            outcomes = [(done.input, done.outcome) for done in dones]
        except Error as error:
            outcomes, unfinished = [(item.given, error) for item in opened.inputs], []
        self._purse.note_ended(task, paid)
        self._watcher.drop(task)
        if lane is None:  # what the earlier program's task did not give is run anew
            again = [call for call, each in outcomes if isinstance(each, Error)]
            outcomes = [pair for pair in outcomes if pair[0] and not isinstance(pair[1], Error)]
            for call in filter(None, [*again, *(item.given for item in unfinished)]):
                self._queue.put(call)
        else:
            lane.held.update(item.given for item in unfinished)  # type: ignore[misc]
            lane.feeder.put_back(unfinished)
            if task not in lane.like:
                lane.like.append(task)
        for agent in opened.outvoted:
            self._disputes.note_wrong(agent)
        self._end_calls(outcomes)
        del self._open[task]

    def _end_calls(self, outcomes: list[tuple[Any, Result | Error]]) -> None:
        doubted = []
        for call, each in outcomes:
            if (
                isinstance(each, NotReproducible)
                and not self._is_checked
                and call.program.runs_here
            ):
                self._endings.placement.pin(call.program, "returns files that differ between runs")
                self._queue.put(call)
            elif isinstance(each, NotReproducible):
                if self._is_checked:
                    each.remedy = 'for work that cannot repeat, use Executor(checks="none")'
                doubted.append((call, each))
            elif isinstance(each, Error) or self._disputes.admit(each.executor, each.checks):
                self._endings.end(call, partial(self._read, each))
            else:
                self._queue.put(call, is_first=True)
        if doubted:
            self._disputes.settle(doubted)

    def _read(self, result: Result | Error) -> Outcome:
        """Fetch the files that a result names. Raises Error."""
        if isinstance(result, Error):
            raise result
        try:
            files, body = decode_with_files(result)
        except InvalidFileList as error:
            raise TaskFailed(result.task, f"its result cannot be read: {error}") from None
        paths = [self._endings.make_path(file.name) for file in files]
        for file, path in zip(files, paths, strict=True):
            while not (self._is_stopped or finish(has_fetched(self._caller, file, result.task))):
                continue
            if self._is_stopped:  # its holder decides how long a file takes
                raise CancelledError
            Node(self._caller).files.get(file, path, task=result.task)
        return Outcome(body, paths, result.checks, result.task, result.executor)

    async def _abandon(self, reason: BaseException) -> None:
        self._disputes.stop()
        calls: list[Any] = [call for lane in self._lanes.values() for call in lane.held]
        calls += (call for call, _ in self._adopted)
        for opened, _ in self._open.values():
            calls += (item.given for item in opened.inputs if item.given)
        for call in [*calls, *self._queue.take_all()]:
            self._endings.fail(call, reason)
        with suppress(Error):  # the node has gone
            for task in self._open:
                self._purse.note_ended(task, None)
                if self._endings.cache is None:
                    with suppress(Refused):  # it has ended, or its result is being checked
                        await self._caller.ask_json("POST", f"/v1/tasks/{task}/cancel")
