"""One stream of task events for all of a client's `run`s and `wait`s, whichever thread or event
loop they are in. A background thread reads it, and hands each event to those who wait for its task.

A position is an index into the committee's log.
"""

import json
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import aclosing, contextmanager
from copy import copy
from itertools import chain
from typing import Any

from econode.client.caller import ApiCaller
from econode.client.transport import finish
from econode.client.wakers import Waker, make_waker, wake_all

RECENT_MAX = 4_096
"""So many events are kept, since a task's first ones may come before the response that names it."""
_PROGRESS_S = 0.25


class Inbox:
    """The unread events of one task."""

    def __init__(self, lock: threading.Lock, after: int) -> None:
        self._lock = lock
        self.after = after
        self.on_progress: Callable[[], None] = lambda: None
        """Is told now and then that the log goes on, also if only other tasks have events."""
        self.events: deque[Any] = deque()
        self.error: Exception | None = None
        self.waker: Waker | None = None

    async def take(self, timeout_s: float, is_async: bool) -> Any:
        """The next event; None after `timeout_s`. Raises the error that has ended the stream."""
        if not self.events:
            waker = make_waker(is_async)
            with self._lock:
                must_wait = not self.events and self.error is None
                self.waker = waker if must_wait else None
            if must_wait:
                await waker.wait(timeout_s)
        if self.events:
            return self.events.popleft()
        if self.error is not None:
            raise copy(self.error)
        return None


class _Stream:
    def __init__(self, lock: threading.Lock, after: int) -> None:
        self._lock = lock
        self.inboxes = defaultdict[str, list[Inbox]](list)
        self.recent: deque[Any] = deque()
        self.complete_after = after
        """`recent` has all events that were read after this position."""
        self.takes_newcomers = True
        self._told_s = 0.0

    async def read(self, caller: ApiCaller, is_wanted: Callable[[], bool]) -> None:
        try:
            await self._read(caller, is_wanted)
        except Exception as error:  # a wait that nobody ends would hang its program
            with self._lock:
                self.takes_newcomers = False
                inboxes = list(chain(*self.inboxes.values()))
                for inbox in inboxes:
                    inbox.error = error
                wakers = _pop_wakers(inboxes)
            wake_all(wakers)

    async def _read(self, caller: ApiCaller, is_wanted: Callable[[], bool]) -> None:
        start, last_id = self.complete_after + 1, None
        while self.takes_newcomers or self.inboxes:
            params = {"topic": "tasks", "from": None if last_id else start}
            events = caller.read_stream(
                "/v1/events", params, last_id, queues=False, heartbeats=True
            )
            async with aclosing(events):
                async for id_, _, data in events:
                    last_id = id_ or last_id
                    event = json.loads(data)
                    with self._lock:
                        if not (self.inboxes or (self.takes_newcomers and is_wanted())):
                            self.takes_newcomers = False
                            return
                        wakers = self._hand_out(event) if event else []
                    wake_all(wakers)
            with self._lock:  # a node that has restarted may have gone back in its log
                self.takes_newcomers = False

    def _hand_out(self, event: Any) -> list[Waker]:
        self.recent.append(event)
        if len(self.recent) > RECENT_MAX:
            self.complete_after = self.recent.popleft()["position"]
        if (now_s := time.monotonic()) > self._told_s + _PROGRESS_S:
            self._told_s = now_s
            for inbox in chain(*self.inboxes.values()):
                inbox.on_progress()
        inboxes = [x for x in self.inboxes.get(event["id"], ()) if event["position"] > x.after]
        for inbox in inboxes:
            inbox.events.append(event)
        return _pop_wakers(inboxes)


def _pop_wakers(inboxes: list[Inbox]) -> list[Waker]:
    wakers = [inbox.waker for inbox in inboxes if inbox.waker is not None]
    for inbox in inboxes:
        inbox.waker = None
    return wakers


class SharedEvents:
    """The events of the committee of `caller`. The stream ends at the first event that finds
    neither a subscriber, nor a block of `expecting`."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller
        self._lock = threading.Lock()
        self._stream: _Stream | None = None
        self._expected: list[None] = []

    @contextmanager
    def expecting(self) -> Iterator[None]:
        """Keep the stream open during the block, which is going to subscribe."""
        self._expected.append(None)
        try:
            yield
        finally:
            self._expected.pop()

    @contextmanager
    def subscribe(self, task: str, after: int) -> Iterator[Inbox]:
        """Collect the task's events that follow the position `after`, during the block."""
        inbox = Inbox(self._lock, after)
        with self._lock:
            stream = self._stream
            if stream is None or not stream.takes_newcomers or after < stream.complete_after:
                if stream is not None:
                    stream.takes_newcomers = False
                stream = _Stream(self._lock, after)
                stream.inboxes[task].append(inbox)
                reading = stream.read(self._caller.in_background(), lambda: bool(self._expected))
                threading.Thread(target=finish, args=[reading], daemon=True).start()
                self._stream = stream
            else:
                stream.inboxes[task].append(inbox)
            for event in reversed(stream.recent):
                if event["position"] <= after:
                    break
                if event["id"] == task:
                    inbox.events.appendleft(event)
        try:
            yield inbox
        finally:
            with self._lock:
                stream.inboxes[task].remove(inbox)
                if not stream.inboxes[task]:
                    del stream.inboxes[task]
