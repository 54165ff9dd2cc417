"""Tracks the runs of this node's own agents, so that their orders can end with them.

A run that orders work from others is a *hirer*. Its name is its task's id, or a call's line and
number. The client sends that name with each order that the run makes.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import trio

from node.problem import Problem
from protocols.bounded import put_newest

HIRER: ContextVar[str] = ContextVar("hirer", default="")
"""The name of the run whose order is being handled; empty for any other order."""
REFUSING_SECONDS = 10.0
"""Orders in a stopped run's name are refused for so long. A helper task that the run has started
may keep that name for ever, and serve later runs."""
_REMEMBERED_MAX = 4_096


class Hirers:
    """The runs under way, and how the latest ones have ended."""

    def __init__(self) -> None:
        self._calls: dict[str, set[trio.CancelScope]] = {}
        """For each run under way, the calls that it waits for."""
        self._stopped_at: dict[str, float | None] = {}
        """When a run was cancelled or failed; None for one that has given its result."""

    @contextmanager
    def running(self, name: str) -> Iterator[None]:
        """The block is the run. Any exception ends its orders."""
        calls = self._calls[name] = set()
        try:
            yield
        except BaseException:  # a cancellation too
            put_newest(self._stopped_at, name, trio.current_time(), _REMEMBERED_MAX)
            for scope in calls:
                scope.cancel()
            raise
        else:
            put_newest(self._stopped_at, name, None, _REMEMBERED_MAX)
        finally:
            if self._calls.get(name) is calls:
                del self._calls[name]

    def is_running(self, name: str) -> bool:
        return name in self._calls

    def has_succeeded(self, name: str) -> bool:
        """False also for a run from before this node's start, which cannot have lasted."""
        return name not in self._calls and self._stopped_at.get(name, 0.0) is None

    @contextmanager
    def ordering(self, name: str) -> Iterator[None]:
        """Handle an order that names this hirer. Raises Problem if the run has just stopped."""
        is_running, stopped_at = self.is_running(name), self._stopped_at.get(name)
        if not is_running and stopped_at and trio.current_time() < stopped_at + REFUSING_SECONDS:
            raise _explain_stop()
        token = HIRER.set(name if is_running else "")
        try:
            yield
        finally:
            HIRER.reset(token)

    @contextmanager
    def calling(self, name: str) -> Iterator[None]:
        """Like `ordering`, for a call. It is cancelled when its hirer stops, and raises Problem."""
        with self.ordering(name), trio.CancelScope() as scope:
            calls = self._calls.get(name, set())
            calls.add(scope)
            try:
                yield
            finally:
                calls.discard(scope)
        if scope.cancelled_caught:
            raise _explain_stop()


def _explain_stop() -> Problem:
    detail = "the task or call for which this was ordered has ended"
    return Problem("hirer-ended", detail, remedy="nothing more is ordered for it", status=409)
