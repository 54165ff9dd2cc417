"""The agent's offers."""

from types import SimpleNamespace

import pytest

from node.agents.agent import Agent
from node.agents.offers import Offers
from node.home.config import Config
from node.work.executor import Executor, Limits
from protocols.economy.operations.operation import Offer, Transfer
from tests.economy.town import Town
from tests.economy.world import digest


@pytest.mark.parametrize(("free", "sent"), [(0, []), (1, [Offer(())])])
async def test_no_offer_without_its_fee_holds_up_the_answers_behind_it(tmp_path, free, sent):
    town, submitted = Town(), []
    me = town.keys["m1"]
    spare = town.state.stake.get(me, "free") - town.state.parameters.operation_fee - free
    town.run(town.sign("m1", Transfer(town.keys["alice"], spare)))
    executor = Executor([], Limits(), 1, tmp_path)
    key = SimpleNamespace(public=me, seed=digest("m1"))
    blobs = SimpleNamespace(store=None)
    node = SimpleNamespace(key=key, config=Config(), executor=executor, blobs=blobs)
    account = SimpleNamespace(try_submit=submitted.append)
    place = SimpleNamespace(node=node, chain=town, committee=town.committee, account=account)
    offers = Offers(node.config, executor, me, lambda: [town.state])
    offers.close()
    Agent(place, offers, lambda *_: None)._submit_offer()
    assert submitted == sent
