"""Watches an Executor's open tasks in background threads, and wakes the thread that handles them.

Each thread runs a `TaskFollower`, which reads the task events of one committee.

A committee is a group of nodes that auctions tasks, and records their events in its log.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import aclosing, contextmanager

from econode.client.caller import ApiCaller
from econode.client.transport import finish
from econode.outcomes import OpenTask
from econode.tasks.follower import TaskFollower

_POLL_SECONDS = 2.0


class _Idle(Exception):
    """Raised inside a follower's thread to end it once it has no tasks left."""


class TaskWatcher:
    """Collects the ids of tasks that may have ended, and notifies the condition `changed`."""

    def __init__(self, caller: ApiCaller, changed: threading.Condition) -> None:
        self._caller = caller
        self._changed = changed
        self._lock = threading.RLock()
        self._followers: dict[str, TaskFollower] = {}
        self._updated: set[str] = set()
        self._polled: set[str] = set()
        self._next_poll_s = 0.0

    @property
    def has_updates(self) -> bool:
        return bool(self._updated)

    @contextmanager
    def holding_events(self) -> Iterator[None]:
        """Hold events back during the block, so that a task which is opened and added within it
        cannot end unnoticed."""
        with self._lock:
            yield

    def add(self, task: str, position: int, committee: str = "") -> None:
        """Watch a task, by reading the committee's log from `position` on."""
        with self._lock:
            if is_new := committee not in self._followers:
                caller = self._caller.at(committee) if committee else self._caller
                self._followers[committee] = TaskFollower(
                    caller, lambda _: self._stop_if_idle(committee)
                )
            self._followers[committee].add(OpenTask(task), position)
            if is_new:
                threading.Thread(target=finish, args=[self._run(committee)], daemon=True).start()

    def start_polling(self, task: str) -> None:
        """Have `pop_updated` return the task every few seconds, with or without an event."""
        with self._lock:
            self._polled.add(task)

    def drop(self, task: str) -> None:
        with self._lock:
            self._polled.discard(task)
            for follower in self._followers.values():
                follower.tasks.pop(task, None)

    def pop_updated(self) -> set[str]:
        with self._changed:
            updated = self._updated
            self._updated = set()
        if time.monotonic() >= self._next_poll_s:
            self._next_poll_s = time.monotonic() + _POLL_SECONDS
            updated |= self._polled
        return updated

    def _stop_if_idle(self, committee: str) -> None:
        with self._lock:
            if not self._followers[committee].tasks:
                del self._followers[committee]
                raise _Idle

    async def _run(self, committee: str) -> None:
        async with aclosing(self._followers[committee]) as follower:
            try:
                while True:
                    task = (await follower.next()).task
                    with self._changed:
                        self._updated.add(task)
                        self._changed.notify_all()
                    self._stop_if_idle(committee)
            except _Idle:
                return
            except Exception:  # whatever ends the stream, its tasks are polled instead
                with self._lock:
                    self._polled.update(self._followers.pop(committee).tasks)
