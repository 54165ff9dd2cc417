"""Readers that keep up with the log get its newest batches from memory, and never with a gap.
Proofs wait only for a certificate that is missing."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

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


@pytest.mark.parametrize("last", ["its fact", "a gap", "a burst"])
async def test_a_wait_for_a_task_ends_only_if_the_log_may_speak_of_it(nursery, last):
    place, ended = Mock(), trio.Event()
    place.chain.get_position.return_value = 0
    news = LogNews(place)

    def execute(*facts):
        place.chain.get_position.return_value += 1
        news.on_executed(SimpleNamespace(position=place.chain.get_position(), facts=facts))

    async def wait():
        await news.wait_task_fact(b"mine", 0)
        ended.set()

    nursery.start_soon(wait)
    for _ in range(2 * RECENT_BATCHES_MAX):
        execute(object(), SimpleNamespace(task=b"other"))
        await wait_all_tasks_blocked()
    assert not ended.is_set()
    if last == "its fact":
        execute(SimpleNamespace(task=b"mine"))
    elif last == "a gap":
        place.chain.get_position.return_value = 500
        news.on_transferred(None)
    else:
        for _ in range(RECENT_BATCHES_MAX + 1):
            execute()
    await wait_all_tasks_blocked()
    assert ended.is_set()


@pytest.mark.parametrize(("stored", "waited_s"), [((7, b"signed"), 0), (None, SETTLE_SECONDS_MAX)])
async def test_a_restarted_node_without_peers_proves_at_once(autojump_clock, stored, waited_s):
    place = Mock()
    place.seat.core.heads.certified, place.chain.get_position.return_value = 0, 7
    place.node.ledger = AsyncMock(**{"find_certificate.return_value": stored})
    began_s = trio.current_time()
    await LogNews(place).settle()
    assert trio.current_time() - began_s == waited_s
