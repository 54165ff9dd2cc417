"""The agent's offers."""

from types import SimpleNamespace

import pytest
import trio

from node.agents.agent import Agent
from node.agents.capabilities import SoldCapabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.home.config import Config
from protocols.ledger.operations.operation import Offer, Transfer
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import digest


def make_agent(town, submitted, tmp_path):
    me = town.keys["m1"]
    executor = CapabilityExecutor([], CallLimits(), 1, tmp_path)
    key = SimpleNamespace(public=me, seed=digest("m1"))
    blobs = SimpleNamespace(store=None)
    node = SimpleNamespace(key=key, config=Config(), executor=executor, blobs=blobs)
    account = SimpleNamespace(
        try_submit=submitted.append,
        get_pending=lambda: [SimpleNamespace(body=body) for body in submitted],
    )
    place = SimpleNamespace(node=node, chain=town, committee=town.committee, account=account)
    offers = SoldCapabilities(node.config, executor, me, lambda: [town.state])
    offers.close()
    return Agent(place, offers, lambda *_: None)


@pytest.mark.parametrize(("free", "sent"), [(0, []), (1, [Offer(())])])
async def test_no_offer_without_its_fee_holds_up_the_answers_behind_it(tmp_path, free, sent):
    town, submitted = Town(), []
    me = town.keys["m1"]
    spare = town.state.stake.get(me, "free") - town.state.parameters.operation_fee - free
    town.run(town.sign("m1", Transfer(town.keys["alice"], spare)))
    make_agent(town, submitted, tmp_path)._submit_offer()
    assert submitted == sent


async def test_one_offer_waits_for_a_committee_that_is_off(tmp_path, autojump_clock):
    pending = []
    agent = make_agent(Town(), pending, tmp_path)
    for _ in range(3):
        agent._submit_offer()
        await trio.sleep(60)
    assert pending == [Offer(())]
    pending.clear()
    agent._submit_offer()
    assert pending == [Offer(())]
