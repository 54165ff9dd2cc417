"""A buyer publishes its outcomes rarely, and continues them after a restart."""

from types import SimpleNamespace

from crdt import log
from crdt.directory import Directory
from crdt.items import encode_item
from node.features.calls.calls.market import QuoteCollector
from node.features.calls.ratings.service import PAUSE_SECONDS, URGENT_PAUSE_SECONDS, Ratings
from node.home.config import Config
from node.service_set import ServiceSet
from node.services.direct_scores import DirectScores
from tests.features.calls.world import pass_time

ME, SELLER = b"m" * 32, b"s" * 32


class Logs:
    def __init__(self):
        self.directory = Directory()
        self.count = 0

    async def write(self, item):
        self.directory.apply(log.append(ME, self.count, bytes(32), 0, [encode_item(item)]))
        self.count += 1


async def test_summaries_are_rare_and_outlast_a_restart(nursery, autojump_clock):
    node = SimpleNamespace(key=SimpleNamespace(public=ME), logs=Logs(), config=Config())
    node.services = ServiceSet()
    scout = QuoteCollector(node, None, None)
    node.services.share(DirectScores(node))
    ratings = node.services.share(Ratings(node))
    nursery.start_soon(ratings.run)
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
