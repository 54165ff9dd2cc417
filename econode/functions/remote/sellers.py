"""Follows the sellers that come and go during an Executor's job.

`TaskMarket` asks the node which sellers are present, and derives a `PurchaseMethod` to buy tasks:
the capability (kind of task) and the terms. This module caches the answer, and decides how long
calls wait for sellers or a committee that have gone offline.
"""

import time
from collections.abc import Sequence

from econode.errors import Error
from econode.functions.remote.downloads import AWAY_SECONDS_MAX
from econode.functions.remote.market import (
    COMMITTEE_AWAY,
    NO_SELLER,
    NeedsSecondSeller,
    PurchaseMethod,
    TaskMarket,
    is_for_lone_seller,
)
from econode.tasks.feeder import is_unanswered
from econode.tasks.scheduler import NO_SELLER_REFUSALS

REFRESH_SECONDS = 1.0
"""The least time between two queries for sellers."""
_BACKOFF_FACTOR = 4
"""To limit the node's load, the next query is further delayed by this multiple of the time that the
last query took. At most one second of that time counts."""


def is_absence(error: Error) -> bool:
    """Whether the error only means that a seller or the committee is offline for now."""
    kinds = (NO_SELLER, COMMITTEE_AWAY, "unknown-capability", *NO_SELLER_REFUSALS)
    return error.type in kinds or isinstance(error, NeedsSecondSeller)


class PurchaseMethodCache:
    """Caches the current way to buy tasks (capability and terms), or the error that prevents it."""

    def __init__(self, market: TaskMarket) -> None:
        self._market = market
        self._next_refresh_s = 0.0
        self._banned_count = 0
        self._cached: PurchaseMethod | Error | None = None
        self._lone_since_s: float | None = None
        self._absent_since_s: float | None = None

    @property
    def lone_seconds(self) -> float:
        """The seconds since only one seller is left; 0 unless there is exactly one."""
        return 0.0 if self._lone_since_s is None else time.monotonic() - self._lone_since_s

    @property
    def should_wait_for_sellers(self) -> bool:
        """Whether the sellers are absent, and calls should still wait for them."""
        timeout_s = min(AWAY_SECONDS_MAX, self._market.task_seconds)
        return (
            self._absent_since_s is not None and time.monotonic() < self._absent_since_s + timeout_s
        )

    def invalidate(self) -> None:
        self._cached = None

    async def refresh(self, banned: Sequence[str]) -> PurchaseMethod | Error:
        """Return the way to buy, querying the node if the cached one is stale.

        Raises Error while the node is unreachable.
        """
        if len(banned) > self._banned_count:
            self._cached = None
            self._banned_count = len(banned)
        began_s = time.monotonic()
        if self._cached is None or began_s >= self._next_refresh_s:
            try:
                self._cached = await self._market.choose(banned)
            except Error as error:
                if is_unanswered(error):
                    raise
                # On other errors, such as a lack of credits, keep the last way. The credits may
                # only be reserved for open tasks, and the code that opens tasks waits for them.
                if is_absence(error) or not isinstance(self._cached, PurchaseMethod):
                    self._cached = error
            now_s = time.monotonic()
            self._next_refresh_s = (
                now_s + REFRESH_SECONDS + _BACKOFF_FACTOR * min(1.0, now_s - began_s)
            )
            has_lone_seller = isinstance(self._cached, PurchaseMethod) and is_for_lone_seller(
                self._cached.capability
            )
            self._lone_since_s = (self._lone_since_s or now_s) if has_lone_seller else None
            is_absent = isinstance(self._cached, Error) and is_absence(self._cached)
            self._absent_since_s = (self._absent_since_s or now_s) if is_absent else None
        return self._cached
