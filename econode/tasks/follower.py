"""Follows tasks until they end, in any committee: by the events of its log, or else by polling.

A committee is a group of nodes that auctions tasks, and records what happens to them in its log.
The buyer's node streams those records (facts) to this client. A position is an index into the log.
"""

import threading
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Any

from econode.client.caller import TOO_MANY_STREAMS, ApiCaller
from econode.errors import Refused
from econode.outcomes import FINAL_STATES, OpenTask
from econode.tasks.shared_events import SharedEvents

STREAMS_MAX = 8
"""The most followers in one process that have an event stream of their own; further ones poll."""
POLL_S = 0.5
POLL_S_MAX = 5.0
GAP_CHECK_S = 60.0
"""How often a follower looks for tasks whose events were lost in a gap of the node's log."""
_HEARTBEAT = object()
_HEARTBEAT_S = 15.0
_LONG_POLL_S = 20
"""How long one request waits for events from several committees."""
_TASKS_PER_PAGE = 500
_stream_slots = threading.Semaphore(STREAMS_MAX)


def _may_have_successor(ended: OpenTask, outcome: str) -> bool:
    """Whether only the task's status can tell if its inputs are done with."""
    if len(ended.inputs) > 1:
        return outcome == "cancelled"
    return outcome != "settled" or bool(ended.refused)


class TaskFollower:
    """Follows `tasks` until it is closed.

    The callback `on_fact` gets each fact (a record in a committee's log) before it is handled, and
    None before each round of polling. With `is_whole` the callback also gets facts that concern no
    task. A follower of a single task may take its events from a `shared` stream.
    """

    def __init__(
        self,
        caller: ApiCaller,
        on_fact: Callable[[Any], None] = lambda _: None,
        *,
        is_whole: bool = False,
        shared: SharedEvents | None = None,
    ) -> None:
        self._shared = shared
        self._caller = caller
        self._on_fact = on_fact
        self._wants_all_facts = is_whole
        self.tasks: dict[str, OpenTask] = {}
        self._start_positions: dict[str, int] = {}
        """By committee, the log position after which to read events. The key "" stands for the
        committee that the client is connected to."""
        self._to_poll: deque[OpenTask] = deque()
        self._events = self._read_events()
        self._began_s = time.monotonic()
        self._gap_checked_s = self._began_s

    async def aclose(self) -> None:
        await self._events.aclose()

    def add(self, open_task: OpenTask, position: int | None, committee: str = "") -> None:
        """Follow a task, reading its committee's log from `position` on.

        If `position` is None, the task may have ended already, so its state is polled first.
        """
        self.tasks[open_task.task] = open_task
        if position is None:
            self._to_poll.append(open_task)
        else:
            self._start_positions.setdefault(committee, position)

    async def next(self) -> OpenTask:
        """Wait for a task that has ended, or whose result waits for the buyer to accept it."""
        while True:
            while self._to_poll:
                open_task = self._to_poll.popleft()
                is_followed = self.tasks.get(open_task.task) is open_task
                if is_followed and await self._poll_task(open_task):
                    return open_task
            if (event := await anext(self._events, None)) is None:
                age_s = time.monotonic() - self._began_s
                backoff_s = age_s / 20  # a long job is polled less often
                await self._caller.sleep(min(POLL_S + backoff_s, POLL_S_MAX))
                self._on_fact(None)
                self._to_poll += list(self.tasks.values())
                continue
            if time.monotonic() - self._gap_checked_s > GAP_CHECK_S:
                await self._poll_skipped_soon()
            if event is _HEARTBEAT:
                continue
            fact = event["fact"]
            self._on_fact(fact)
            if (affected := self.tasks.get(event["id"])) is None:
                continue
            affected.apply_fact(fact)
            if fact["kind"] == "output_held" and fact["deadline_ms"] is not None:
                if not affected.handled_position or event["position"] > affected.handled_position:
                    affected.state = "delivered"
                    return affected
            elif fact["kind"] == "task_ended":
                if not _may_have_successor(affected, fact["outcome"]):
                    affected.state = fact["outcome"]
                    return self.tasks.pop(affected.task, affected)
                self._to_poll.append(affected)

    async def _poll_skipped_soon(self) -> None:
        """Queue a poll of each task whose end or delivery may have caused no event.

        A node that was far behind, as after a long sleep, skips a part of the log, and forgets the
        tasks that ended there. Other tasks are left to their events, which say more than a status.
        """
        for open_task in list(self.tasks.values()):
            status = await open_task.find_status(self._caller)
            if status is None or (status["state"] == "delivered" and not open_task.is_answered):
                self._to_poll.append(open_task)
        self._gap_checked_s = time.monotonic()

    async def find_delivered(self, first: OpenTask) -> AsyncGenerator[OpenTask, None]:
        """Yield `first`, whose result `next` has announced, and then the other tasks whose results
        wait for the buyer. The caller must answer each, because `next` will not announce it.
        """
        yield first
        others = {
            task: open_task
            for task, open_task in self.tasks.items()
            if open_task is not first and not open_task.is_answered
        }
        for committee in list(self._start_positions):
            statuses = await self._list_delivered(committee) if others else []
            if own := [status for status in statuses if status["id"] in others]:
                position = await self._read_position(committee)
                for status in own:
                    open_task = others.pop(status["id"])
                    open_task.update(status)
                    open_task.handled_position = position
                    yield open_task

    async def _list_delivered(self, committee: str) -> list[Any]:
        """One page is enough, since `next` announces the tasks that it lacks."""
        params = {"state": "delivered", "limit": _TASKS_PER_PAGE}
        page = await self._get_caller(committee).ask_json("GET", "/v1/tasks", params)
        return list(page["tasks"])

    async def _poll_task(self, open_task: OpenTask) -> bool:
        """Poll a task. Returns whether it has ended, or has a result for the buyer to accept.

        The node may run a second copy of a slow task, or order a task again at another seller. If
        such a task has taken this one's place, `open_task` refers to it from now on.
        """
        status = await open_task.find_status(self._caller)
        if status is None:
            open_task.state = "failed"
            open_task.is_missing = True
            self.tasks.pop(open_task.task, None)
            return True
        if open_task.task != status["id"]:
            self.tasks[status["id"]] = self.tasks.pop(open_task.task, open_task)
            open_task.replace_task(status["id"])
        open_task.update(status)
        if open_task.state in FINAL_STATES:
            self.tasks.pop(open_task.task, None)
            return True
        if (committee := status.get("committee") or "") not in self._start_positions:
            self._start_positions[committee] = await self._read_position(committee)
            return await self._poll_task(open_task)  # the task may have ended before that position
        awaits_acceptance = open_task.state == "delivered" and not open_task.is_answered
        if awaits_acceptance:
            open_task.handled_position = await self._read_position(committee)
        return awaits_acceptance

    async def _read_position(self, committee: str) -> int:
        status = await self._get_caller(committee).ask_json("GET", "/v1/status")
        return int(status["position"])

    def _get_caller(self, committee: str) -> ApiCaller:
        return self._caller.at(committee) if committee else self._caller

    async def _read_events(self) -> AsyncGenerator[Any, None]:
        """Yield events. Ends only if no event stream is available, so that the caller polls."""
        try:
            if self._shared is not None:
                async with aclosing(self._read_shared(self._shared)) as events:
                    async for event in events:
                        yield event
            if _stream_slots.acquire(blocking=False):
                try:
                    async with aclosing(self._read_logs()) as events:
                        async for event in events:
                            yield event
                finally:
                    _stream_slots.release()
        except Refused as refused:
            if refused.type != TOO_MANY_STREAMS:
                raise

    async def _read_shared(self, shared: SharedEvents) -> AsyncGenerator[Any, None]:
        """Yield the events of the only task, or of the one that has taken its place, for as long as
        that is in the connected committee."""
        caller, starts = self._caller, self._start_positions
        while starts.keys() == {""}:
            (task,) = self.tasks
            with shared.subscribe(task, starts[""]) as inbox:
                while task in self.tasks and len(starts) == 1:
                    with caller.awaiting() as wait:
                        inbox.on_progress = wait.note_progress
                        event = await inbox.take(_HEARTBEAT_S, caller.is_async)
                    if event is not None:  # its successor may have events in the same entry
                        starts[""] = event["position"] - 1
                    yield event or _HEARTBEAT

    async def _read_logs(self) -> AsyncGenerator[Any, None]:
        """Yield the events of all committees with tasks, including any added later, and _HEARTBEAT
        while there are none.
        """
        caller = self._caller
        starts = self._start_positions
        cursors = dict[str, str]()
        if starts.keys() == {""}:  # only the connected committee: one stream is enough
            params: dict[str, Any] = {
                "topic": "entries" if self._wants_all_facts else "tasks",
                "from": starts[""] + 1,
            }
            events = caller.follow("/v1/events", params, queues=False, heartbeats=True)
            async with aclosing(events):
                async for _, event in events:
                    if event is None:
                        yield _HEARTBEAT
                        continue
                    for fact in event["facts"] if self._wants_all_facts else [event["fact"]]:
                        yield {"id": fact.get("task"), **event, "fact": fact}
                    if len(starts) > 1:
                        item = "" if self._wants_all_facts else f".{event['item']}"
                        cursors[caller.committee] = f"{event['position']}{item}"
                        break
        while True:  # the blocking client cannot read several streams at once
            for name, start in starts.items():
                cursors.setdefault(name or caller.committee, str(start))
            params = {
                "after": [f"{committee}@{id_}" for committee, id_ in cursors.items()],
                "seconds": _LONG_POLL_S,
            }
            page = await caller.ask_json("GET", "/v1/task-events", params)
            cursors = dict(cursor.rsplit("@", 1) for cursor in page["after"])
            for event in page["events"] or [_HEARTBEAT]:
                yield event
