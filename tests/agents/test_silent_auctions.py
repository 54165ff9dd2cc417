"""A delay that all bidders share pauses none of them."""

from types import SimpleNamespace

import pytest
import trio

from node.agents.agent import Agent
from node.agents.capabilities import SoldCapabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.home.config import Config
from protocols.ledger.operations.operation import Inventory
from tests.ledger.rules.town import Town


def start_member(town, nursery, tmp_path, name="m4"):
    """Start the agent of a member that sells nothing; returns the operations that it submits."""
    key, sent, began_s = town.keys[name], [], trio.current_time()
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
        chain=SimpleNamespace(state=town.state, get_position=lambda: town.state.position),
        seat=SimpleNamespace(core=core, catch_up=SimpleNamespace(is_behind=lambda: False)),
        account=Account(sent),
        estimate_agreed_ms=lambda: town.state.time_ms + 1_000 * (trio.current_time() - began_s),
    )
    nursery.start_soon(
        Agent(place, SoldCapabilities(node.config, node.executor, key, list), print).run
    )
    return sent


class Account:
    def __init__(self, sent):
        self._sent = sent

    def __len__(self):
        return len(self._sent)

    def get_pending(self):
        return [SimpleNamespace(body=body) for body in self._sent]

    def try_submit(self, body):
        self._sent.append(body)
        return True


@pytest.mark.parametrize(("bidders", "is_held_back"), [((), True), (("m1",), False)])
async def test_only_an_auction_without_any_answer_gets_a_second_phase(
    tmp_path, nursery, autojump_clock, bidders, is_held_back
):
    town = Town()
    phase_ms = town.state.parameters.bid_phase_ms
    town.submit()
    town.run(*town.sign_all([(name, body) for name in bidders for body in town.act(name)]))
    town.run(wait_ms=phase_ms + 1)
    sent = start_member(town, nursery, tmp_path)
    await trio.sleep(0.9 * phase_ms / 1_000)
    assert (not sent) is is_held_back
    await trio.sleep(0.2 * phase_ms / 1_000)
    assert [type(body) for body in sent] == [Inventory]
