"""Readers that keep up with the log get its newest batches from memory, and never with a gap."""

from types import SimpleNamespace
from unittest.mock import Mock

from node.services.log_news import RECENT_BATCHES_MAX, LogNews


def test_only_the_newest_batches_of_one_stretch_are_held():
    news = LogNews(Mock())

    def list_positions(position, limit=16):
        return [each.position for each in news.list_recent(position, limit)]

    for position in range(1, 11):
        news.on_executed(SimpleNamespace(position=position))
    oldest = 11 - RECENT_BATCHES_MAX
    assert list_positions(oldest) == list(range(oldest, 11))
    assert list_positions(oldest, 2) == [oldest, oldest + 1]
    assert list_positions(oldest - 1) == list_positions(11) == []
    news.on_transferred(None)
    news.on_executed(SimpleNamespace(position=500))
    assert (list_positions(10), list_positions(500)) == ([], [500])
