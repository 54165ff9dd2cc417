"""Isolates failures of the node's non-essential parts, and reports them as logs and alarms.

Every node reads the same committee log, so a bug that an entry triggers would stop them all.
Therefore a "reader" of the log or a background service that consensus does not need may fail alone:
the node continues and raises an alarm.
"""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio

from node.ledger.rows import LedgerError, LedgerFull
from node.logger.lines import about
from node.text.causes import name_cause

logger = logging.getLogger("econode.readers")

TOLD_MAX = 64
"""Once there are this many alarms, further failures of readers are not reported."""
RESTART_PAUSE_S = 1.0
RESTART_PAUSE_S_MAX = 600.0


def is_fatal(error: Exception) -> bool:
    """Whether the ledger has failed, which ends the node."""
    return isinstance(error, LedgerError) and not isinstance(error, LedgerFull)


class Troubles:
    """The failures of one node since its start."""

    def __init__(self) -> None:
        self._alarms: dict[tuple[str, bytes], str] = {}

    def note(self, reader: str, committee: bytes, position: int, error: object) -> None:
        """Report that `reader` failed on the entry at `position`. Repeats are ignored."""
        key = (reader, committee)
        if key in self._alarms or len(self._alarms) >= TOLD_MAX:
            return
        is_exception = isinstance(error, Exception)
        reason = f"{type(error).__name__}: {error}" if is_exception else str(error)
        logger.error(
            "a part of this node (%s) failed on position %d of the log of committee %s: %s; the"
            " node goes on without it",
            reader,
            position,
            committee.hex()[:8],
            reason,
            exc_info=error if isinstance(error, Exception) else None,
            extra=about("reader_failed", reader=reader, position=position),
        )
        self._alarms[key] = (
            f"a part of this node ({reader}) failed on position {position} of the log of committee"
            f" {committee.hex()[:8]} ({reason}); the node goes on without it: upgrade Econode, or"
            " report this"
        )

    @asynccontextmanager
    async def open_supervised_nursery(self) -> AsyncIterator[SupervisedNursery]:
        """A nursery for the parts of a node."""
        async with trio.open_nursery() as nursery:
            yield SupervisedNursery(nursery, self)

    async def supervise(self, part: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Run a part of the node that consensus does not need. Where it fails, that is an alarm,
        and it is started again after a pause. A ledger that has failed still ends the node."""
        function = getattr(part, "func", part)  # of a `partial`
        name = getattr(function, "__qualname__", "a part").removesuffix(".run")
        pause_s = RESTART_PAUSE_S
        while True:
            try:
                await part(*arguments)
                return
            # No error of a feature may stop the node. During shutdown the error may arrive in an
            # exception group together with the cancellation.
            except* Exception as error:
                if error.subgroup(is_fatal):
                    raise
                logger.exception(
                    "%s failed: %s; it is started again in %g s",
                    name,
                    name_cause(error),
                    pause_s,
                    extra=about("part_failed", part=name),
                )
                self._alarms[name, b""] = (
                    f"the node's background service {name} failed ({name_cause(error)}) and was"
                    " started again; what it was doing may wait until the node is restarted:"
                    " report this"
                )
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, RESTART_PAUSE_S_MAX)

    def forget(self, reader: str, committee: bytes) -> None:
        """Clear the alarm of a reader that works again."""
        self._alarms.pop((reader, committee), None)

    def list_alarms(self) -> list[str]:
        return list(self._alarms.values())


class SupervisedNursery:
    """Starts tasks as a nursery does, but the failure of one does not end the others."""

    def __init__(self, nursery: trio.Nursery, troubles: Troubles) -> None:
        self._nursery = nursery
        self._troubles = troubles

    def start_soon(self, part: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """See `Troubles.supervise`."""
        self._nursery.start_soon(self._troubles.supervise, part, *arguments)

    def start_vital(self, part: Callable[[], Awaitable[object]]) -> None:
        """Start an essential part, whose failure ends the node."""
        self._nursery.start_soon(part)
