"""Readers that keep up with the log get its newest batches from memory, and never with a gap.
Proofs wait only for a certificate that is missing."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from node.services.log_news import RECENT_BATCHES_MAX, SETTLE_SECONDS_MAX, LogNews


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


@pytest.mark.parametrize(("stored", "waited_s"), [((7, b"signed"), 0), (None, SETTLE_SECONDS_MAX)])
async def test_a_restarted_node_without_peers_proves_at_once(autojump_clock, stored, waited_s):
    place = Mock()
    place.seat.core.heads.certified, place.chain.get_position.return_value = 0, 7
    place.node.ledger = AsyncMock(**{"find_certificate.return_value": stored})
    began_s = trio.current_time()
    await LogNews(place).settle()
    assert trio.current_time() - began_s == waited_s
