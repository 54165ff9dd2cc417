"""Delivers events to one webhook in order, retrying each until it is accepted.

There is no separate queue: after a failure, the events are read again from the committee's log,
or from the record of jobs.
"""

import logging
import random
import sqlite3
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

import trio

from econode.schemas.jobs import JobShown
from identity.errors import EconodeError
from node.extras.hooks.post import JobEvent, NotTaken, Post
from node.extras.hooks.records import HookTarget
from node.logger.lines import about
from node.machine.clock import read_clock_ms
from node.schemas.events import LogEvent, StreamStart, list_events
from node.schemas.log import LogPage

logger = logging.getLogger("econode.hooks")

ENTRIES_PER_READ = 16
PAUSE_S_MIN, PAUSE_S_MAX = 1.0, 300.0
"""The bounds of the pause between two attempts, which doubles after each failure."""
FAILURES_MAX = 3
"""The number of consecutive failures that raises an alarm."""
_JOBS_POLL_S = 1.0
GONE = 410
"""The status by which a receiver says that it wants no more events."""
NOTED_S = 60.0
"""How often the log position is saved while there are no events to send."""
END_S_MAX = 2.0
"""How long a webhook that is being stopped waits for the response to its current request. If none
comes, the event is sent again at the next start.
"""


class EventSource(Protocol):
    """The interface through which events are read from a committee's log, to be delivered to a
    webhook."""

    def get_id(self) -> bytes: ...

    async def wait_facts(self, position: int, limit: int) -> LogPage: ...


FindLog = Callable[[str], EventSource]
"""Returns the log of the committee with the given name. Raises Problem."""
ListEnds = Callable[[int], Awaitable[list[tuple[int, JobShown]]]]
"""Returns the numbered ends of jobs after the given number. Raises Problem."""


class Courier:
    """Delivers events to one webhook in order, and retries those that fail.

    `note` saves the webhook's progress. Call `run` only once.
    """

    def __init__(self, target: HookTarget, note: Callable[[HookTarget], Awaitable[None]]) -> None:
        self.target = target
        self._note = note
        self._noted_at = float("-inf")
        self._failures = 0
        """The number of consecutive failures."""
        self._scope = trio.CancelScope()
        self._sending = trio.CancelScope(shield=True)
        self._send_lock = trio.Lock()

    @property
    def is_failing(self) -> bool:
        return self._failures >= FAILURES_MAX

    def stop(self) -> None:
        self._scope.cancel()
        self._sending.deadline = trio.current_time() + END_S_MAX

    async def run(self, find_log: FindLog, list_ends: ListEnds | None = None) -> None:
        """Send until stopped, or until the receiver says that it is gone."""
        with self._scope:
            async with Post(self.target.url, self.target.secret) as post:
                while True:
                    failure = await self._send_all(find_log, list_ends, post)
                    self._tell_failure(failure)
                    await self._write()
                    if failure.status == GONE:
                        return
                    pause_s = min(PAUSE_S_MIN * 2 ** min(self._failures - 1, 16), PAUSE_S_MAX)
                    await trio.sleep(max(failure.wait_s, pause_s * random.uniform(0.5, 1.0)))

    async def _send_all(
        self, find_log: FindLog, list_ends: ListEnds | None, post: Post
    ) -> NotTaken:
        """Send events until a delivery or a read fails, and return that failure."""
        failures = []

        async def follow(source: str, send: Callable[[], Awaitable[None]]) -> None:
            try:
                await send()
            except NotTaken as error:
                failures.append(error)
            except (EconodeError, sqlite3.Error) as error:
                failures.append(NotTaken(f"{source} cannot be read: {error}"))
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow, "the log", partial(self._send_log, find_log, post))
            if list_ends and "jobs" in self.target.topics:
                nursery.start_soon(follow, "the jobs", partial(self._send_ends, list_ends, post))
        return failures[0]

    async def _send_ends(self, list_ends: ListEnds, post: Post) -> None:
        while True:
            for number, job in await list_ends(self.target.job_end):
                await self._send(post, JobEvent(number, job), "job")
            await trio.sleep(_JOBS_POLL_S)

    async def _send_log(self, find_log: FindLog, post: Post) -> None:
        if self.target.topics == ("jobs",):
            await trio.sleep_forever()
        log = find_log(self.target.committee)
        while True:
            await self._send_page(log, post)

    async def _send_page(self, log: EventSource, post: Post) -> None:
        target = self.target
        page = await log.wait_facts(target.position, ENTRIES_PER_READ)
        for entry in page.entries:
            # A jump in positions is a loss only if it spans entries that are no longer held: a
            # light node also skips the entries that do not concern it.
            skipped = (x.start < entry.position and x.end >= target.position for x in page.not_held)
            if entry.position > target.position and any(skipped):
                self._tell_gap(entry.position)
                await self._write()
            start = StreamStart(target.position, target.item)
            for event in list_events(entry, target.topics, start):
                # Every node of the committee gives an event the same id.
                await self._send(post, event, log.get_id().hex()[:16])
            target.position = entry.position + 1
            target.item = 0
        if trio.current_time() - self._noted_at > NOTED_S:
            await self._write()

    async def _send(self, post: Post, event: LogEvent | JobEvent, id_prefix: str) -> None:
        async with self._send_lock:
            await trio.lowlevel.checkpoint_if_cancelled()
            with trio.CancelScope(shield=True) as self._sending:
                # Dots separate the fields of the text that the signature covers.
                await post.send(event, f"{id_prefix}-{event.id.replace('.', '-')}")
                self._tell_taken(event)
                await self._write()
        await trio.lowlevel.checkpoint_if_cancelled()

    async def _write(self) -> None:
        self._noted_at = trio.current_time()
        await self._note(self.target)

    def _tell_taken(self, event: LogEvent | JobEvent) -> None:
        target = self.target
        if isinstance(event, JobEvent):
            target.job_end = event.number
        else:
            target.position = event.next.position
            target.item = event.next.item
        target.taken_ms = read_clock_ms()
        if self.is_failing:
            logger.info(
                "webhook %s takes events again",
                target.name,
                extra=about("hook_back", hook=target.name),
            )
        self._failures = 0

    def _tell_failure(self, failure: NotTaken) -> None:
        target = self.target
        reason = str(failure)
        was_failing = self.is_failing
        self._failures += 1
        if failure.status == GONE:
            reason += " (gone), so nothing is sent until the node restarts"
            self._failures = max(self._failures, FAILURES_MAX)
        target.failed_ms = read_clock_ms()
        target.failure = reason
        if self.is_failing and not was_failing:
            logger.warning(
                "webhook %s takes no events: %s",
                target.name,
                reason,
                extra=about("hook_away", hook=target.name, position=target.position),
            )

    def _tell_gap(self, position: int) -> None:
        """Report that the entries before `position` are no longer held, and skip to it."""
        target = self.target
        target.failed_ms = read_clock_ms()
        target.failure = (
            f"entries {target.position} to {position - 1} are not held any more, and were not sent"
        )
        logger.warning(
            "webhook %s missed some events: %s",
            target.name,
            target.failure,
            extra=about("hook_gap", hook=target.name, first=target.position, last=position - 1),
        )
        target.position = position
        target.item = 0
