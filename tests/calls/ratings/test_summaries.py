"""A buyer publishes its outcomes rarely, and continues them after a restart."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from trio.testing import wait_all_tasks_blocked

from crdt import log
from crdt.directory import Directory
from crdt.items import encode_item
from node.calls.market import CallMarket, QuoteCollector
from node.calls.ratings.service import (
    PAUSE_SECONDS,
    PROMPT_SUMMARIES,
    URGENT_PAUSE_SECONDS,
    Ratings,
)
from node.home.config import Config
from node.service_set import ServiceSet
from node.services.direct_scores import DirectScores
from protocols.calls.routing import CallExperience
from tests.calls.world import pass_time

ME, SELLER = b"m" * 32, b"s" * 32


class Logs:
    def __init__(self):
        self.directory = Directory()
        self.count = 0
        self.listeners = []
        self.add_listener = self.listeners.append

    async def write(self, item):
        entry = log.append(ME, self.count, bytes(32), 0, [encode_item(item)])
        touched = self.directory.apply(entry)
        self.count += 1
        for listener in self.listeners:
            listener(touched)


async def start_buyer(key, logs, nursery):
    node = SimpleNamespace(key=SimpleNamespace(public=key), logs=logs, config=Config(), main=Mock())
    node.main.chain.state.stake.get.return_value = 1_000
    node.main.chain.state.is_banned.return_value = False
    node.services = ServiceSet()
    scout = QuoteCollector(node, None, None)
    await node.services.share(DirectScores(node)).load()
    ratings = node.services.share(Ratings(node))
    nursery.start_soon(ratings.run)
    return node, scout, ratings


async def test_summaries_are_rare_and_outlast_a_restart(nursery, autojump_clock):
    node, scout, ratings = await start_buyer(ME, Logs(), nursery)
    for _ in range(101):
        scout.note_outcome(SELLER, True, 2)
        await pass_time(PAUSE_SECONDS / 100)
    assert node.logs.count == 2
    ratings.note_wrong(SELLER)
    await pass_time(URGENT_PAUSE_SECONDS)
    assert node.logs.count == 3
    scout.note_outcome(SELLER, False, 0)
    await ratings.leave()
    assert DirectScores(node).own_tallies[SELLER].counts == (101, 1, 1, 202)


@pytest.mark.parametrize("reader", [ME, b"r" * 32], ids=["here", "elsewhere"])
async def test_a_first_wrong_result_counts_in_the_next_auction(reader, nursery, mock_clock):
    logs = Logs()
    _, scout, ratings = await start_buyer(ME, logs, nursery)
    scout.note_outcome(SELLER, True, 2)
    await wait_all_tasks_blocked()
    if reader != ME:
        _, scout, _ = await start_buyer(reader, logs, nursery)
    record = CallExperience(SELLER)
    market = CallMarket(b"", "commands", list, records={SELLER: record}, invited=[SELLER])
    scout.update_scores(market)
    assert (logs.count, record.loss_ppm) == (1, 0)
    ratings.note_wrong(SELLER)
    await wait_all_tasks_blocked()
    scout.update_scores(market)
    assert logs.count == 2
    assert record.loss_ppm > 0


async def test_prompt_summaries_are_bounded(nursery, autojump_clock):
    node, _, ratings = await start_buyer(ME, Logs(), nursery)
    for _ in range(5):
        ratings.note_wrong(SELLER)
        await pass_time(1)
    assert node.logs.count == 1
    for number in range(3 * PROMPT_SUMMARIES):
        ratings.note_wrong(bytes([number]) * 32)
        await pass_time(1)
    assert node.logs.count == 1 + PROMPT_SUMMARIES
    await pass_time(URGENT_PAUSE_SECONDS)
    assert len(DirectScores(node).own_tallies) == 1 + 3 * PROMPT_SUMMARIES
