"""An agent that is a little behind reveals what it has committed to, and commits to nothing new."""

from types import SimpleNamespace

import pytest
import trio
import trio.testing

from crdt import facts
from node.agents.agent import Agent
from node.agents.capabilities import SoldCapabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.home.config import Config
from protocols.ledger.operations.operation import RevealBids
from tests.ledger.rules.town import Town


@pytest.mark.parametrize(("lag_ms", "kinds"), [(1_500, [RevealBids]), (60_000, [])])
async def test_a_bid_is_revealed_unless_the_state_is_old(tmp_path, nursery, lag_ms, kinds):
    town, sent = Town(), []
    town.submit()
    town.until(facts.BidsClosed)
    town.run(town.open("alice", 1, 15))  # an invitation to bid, too
    key = town.keys["m1"]
    node = SimpleNamespace(
        key=SimpleNamespace(public=key, seed=b""),
        config=Config(),
        executor=CapabilityExecutor([], CallLimits(), 1, tmp_path),
        blobs=SimpleNamespace(store=None),
    )
    core = SimpleNamespace(pool=SimpleNamespace(requests=list))
    place = SimpleNamespace(
        node=node,
        committee=town.committee,
        chain=SimpleNamespace(state=town.state, get_time_ms=lambda: 0),
        estimate_agreed_ms=lambda: lag_ms,
        seat=SimpleNamespace(core=core, catch_up=SimpleNamespace(is_behind=lambda: True)),
        account=SimpleNamespace(get_pending=list, try_submit=lambda x: sent.append(x) or True),
    )
    agent = Agent(place, SoldCapabilities(node.config, node.executor, key, list), lambda *_: None)
    agent._planner = town.planners["m1"]
    assert len(agent._planner.plan_operations(town.state, {})) == 2
    nursery.start_soon(agent.run)
    await trio.testing.wait_all_tasks_blocked()
    assert [type(each) for each in sent] == kinds
