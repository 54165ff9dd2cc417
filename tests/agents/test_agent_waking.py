"""An agent sleeps only through batches that can give it nothing to do."""

from types import SimpleNamespace

import pytest
import trio

from crdt.facts import Bonded, Paid
from node.agents.agent import Agent
from tests.crdt.samples import make_facts
from tests.ledger.rules.spot_town import SpotTown
from tests.ledger.rules.town import Town


def make_sleeper(town, name="m1"):
    """An agent that has just looked at the town's state."""
    agent = Agent.__new__(Agent)
    agent._place = SimpleNamespace(chain=town, account=[])
    agent._node = SimpleNamespace(key=SimpleNamespace(public=town.keys[name]))
    agent._own_bids = SimpleNamespace(on_executed=lambda _: None)
    agent._news, agent._seen = trio.Event(), agent._snapshot_work()
    return agent


def is_woken(agent, facts=()):
    agent.on_executed(SimpleNamespace(facts=facts))
    return agent._news.is_set()


def test_payments_alone_do_not_wake_it():
    paid, bonded = (make_facts(kind)[1] for kind in (Paid, Bonded))
    assert not is_woken(make_sleeper(Town()), [paid])
    assert is_woken(make_sleeper(Town()), [paid, bonded])


def test_a_batch_without_facts_may_have_passed_a_deadline():
    town = Town()
    town.submit()
    agent = make_sleeper(town)
    assert not is_woken(agent, town.run())
    assert town.run(wait_ms=town.state.parameters.bid_phase_ms) == ()
    assert is_woken(agent)


def test_any_batch_wakes_one_that_was_behind_or_has_lost_an_operation():
    behind, loser = make_sleeper(Town()), make_sleeper(Town())
    behind._seen = None
    loser._place.account = [object()]
    loser._seen, loser._place.account = loser._snapshot_work(), []
    assert is_woken(behind)
    assert is_woken(loser)


@pytest.mark.parametrize("is_spot", [False, True])
def test_it_sleeps_through_the_steps_of_others_and_through_none_of_its_own(is_spot):
    town, slept = SpotTown() if is_spot else Town(run_ms=0), 0
    made = None
    while made is None or town.state.books.tasks:
        before = {name: list_duties(town, name) for name in ("m1", "m2", "m3")}
        agents = {name: make_sleeper(town, name) for name in before}
        terms = {"checks": "spot", "check_fee": 32} if is_spot else {"check_fee": 11}
        made = town.run(town.open("alice", 1, 15, **terms)) if made is None else town.step()
        for name, agent in agents.items():
            assert is_woken(agent, made) or list_duties(town, name) == before[name]
            slept += bool(made) and not agent._news.is_set()
    assert town.outcomes() == ["settled"]
    assert slept


def list_duties(town, name):
    return [(duty.kind, duty.task, duty.round) for duty in town.state.duties(town.keys[name])]
