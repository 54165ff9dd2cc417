"""Tells which of an Executor's tasks have ended or await an answer, by following the log."""

import threading
import time
from collections.abc import Iterator
from contextlib import aclosing, contextmanager

from econode.caller import Caller
from econode.transport import finish

_POLL_SECONDS = 2.0
"""How often each task is looked at while the node has no event stream to spare."""


class Watcher:
    """Watches tasks for one thread, which waits on `changed`. The event stream is open only while
    tasks are."""

    def __init__(self, caller: Caller, changed: threading.Condition) -> None:
        self._caller, self._changed = caller, changed
        self._watched: set[str] = set()
        self._ended: set[str] = set()
        self._is_following = self._is_adding = False
        self._poll_s: float | None = None

    @property
    def has_news(self) -> bool:
        return bool(self._ended)

    @contextmanager
    def adding(self) -> Iterator[None]:
        """Miss no end of a task that is opened and added within the block."""
        with self._changed:
            self._is_adding = True
        try:
            yield
        finally:
            with self._changed:
                self._is_adding = False
                self._ended &= self._watched

    def add(self, task: str, position: int) -> None:
        """Watch a task that ends after this position of the log."""
        with self._changed:
            self._watched.add(task)
            if not self._is_following and self._poll_s is None:
                self._is_following = True
                threading.Thread(target=self._run, args=(position,), daemon=True).start()

    def drop(self, task: str) -> None:
        """Stop watching a task."""
        with self._changed:
            self._watched.discard(task)
            if not self._watched:
                self._poll_s = None

    def take_news(self) -> set[str]:
        """Return the tasks that may have ended since the last call."""
        with self._changed:
            news, self._ended = self._ended, set()
            if self._poll_s is not None and time.monotonic() >= self._poll_s:
                self._poll_s = time.monotonic() + _POLL_SECONDS
                return set(self._watched)
            return news & self._watched

    def _run(self, position: int) -> None:
        try:
            finish(self._follow(position))
        except Exception:  # whatever ends the stream, the tasks are polled instead
            with self._changed:
                self._is_following, self._poll_s = False, 0.0

    async def _follow(self, position: int) -> None:
        params, seen = {"topic": "tasks", "from": position + 1}, set[str]()
        async with aclosing(self._caller.follow("/v1/events", params, queues=False)) as events:
            async for _, event in events:
                if (kind := event["fact"]["kind"]) not in ("task_ended", "output_held"):
                    continue
                with self._changed:
                    if self._is_adding or event["id"] in self._watched:
                        self._ended.add(event["id"])
                        if kind == "task_ended":
                            seen = (seen & (self._watched | self._ended)) | {event["id"]}
                        self._changed.notify_all()
                    if not self._is_adding and self._watched <= seen:
                        self._is_following = False
                        return
