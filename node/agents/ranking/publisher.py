"""Publishes this buyer's ratings in its own log, at once where other buyers would act on them."""

from heapq import nlargest
from math import inf

import trio

from identity import schema
from identity.errors import InvalidBytes
from node.agents.ranking.book import RatingBook
from node.place import NodeContext
from node.services.raters import publish_ratings
from protocols.agents.ranking.records import AnswerCounts
from protocols.agents.ranking.reports import (
    REPORTS_ADDRESS,
    REPORTS_MAX,
    Report,
    Reports,
    decode_reports,
)

PAUSE_SECONDS, ROUTINE_PAUSE_SECONDS = 5.0, 3_600.0
"""The least time between two publications, and the least before one that brings no news."""
_NEWS_PPM = 80_000
"""A change of a seller's share of right answers by this much is news."""
_SHUTDOWN_TIMEOUT_SECONDS = 0.5


class RatingPublisher:
    """Keeps the published reports current. Every node stores each version, so few are written."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[RatingBook]
        self._published_at = -inf
        self._warning = ""

    async def run(self) -> None:
        if self._book.records:  # ratings from before a restart may be unpublished
            self._book.rated.set()
        due_at = inf
        while True:
            with trio.move_on_at(due_at):
                await self._book.rated.wait()
            self._book.rated = trio.Event()
            due_at = await self._publish_if_due()
            await trio.sleep(PAUSE_SECONDS)

    async def leave(self) -> None:
        with trio.move_on_after(_SHUTDOWN_TIMEOUT_SECONDS):
            await self._publish_if_due()

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    async def _publish_if_due(self) -> float:
        """Returns the time at which to try again without any new rating."""
        reports, published = self._make_reports(), self._read_published()
        if reports == published or self._book.list_alarms():
            return inf
        routine_at = self._published_at + ROUTINE_PAUSE_SECONDS
        if trio.current_time() < routine_at and not _has_news(reports, published):
            return routine_at
        value = schema.encode(Reports(reports))
        self._warning = await publish_ratings(self._node, REPORTS_ADDRESS, value)
        if self._warning:
            return trio.current_time()
        self._published_at = trio.current_time()
        return inf

    def _make_reports(self) -> tuple[Report, ...]:
        rated = (
            (record.rated_ms, capability, seller, record)
            for capability, records in self._book.records.items()
            for seller, record in records.items()
            if any(rating.is_public for rating in record.ratings)
        )
        return tuple(
            Report(capability, seller, rated_ms, *record.count_public())
            for rated_ms, capability, seller, record in nlargest(REPORTS_MAX, rated)
        )

    def _read_published(self) -> tuple[Report, ...]:
        published = self._node.logs.directory.get_data(self._node.key.public, *REPORTS_ADDRESS)
        try:
            return decode_reports(published.value).reports if published else ()
        except InvalidBytes:  # a program has overwritten them
            return ()


def _has_news(reports: tuple[Report, ...], published: tuple[Report, ...]) -> bool:
    now, before = (
        {(x.capability, x.seller): AnswerCounts(x.right, x.wrong).generous_ppm for x in each}
        for each in (reports, published)
    )
    return now.keys() != before.keys() or any(abs(now[x] - before[x]) >= _NEWS_PPM for x in now)
