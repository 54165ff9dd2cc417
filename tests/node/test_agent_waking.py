"""An agent sleeps only through batches that can give it nothing to do."""

from types import SimpleNamespace

import pytest
import trio

from crdt.facts import Bonded, Paid
from node.agents.agent import Agent
from tests.crdt.samples import make_facts


def is_woken(*kinds, tasks=(), auctions=(), was_behind=False):
    state = SimpleNamespace(books=SimpleNamespace(tasks=tasks, auctions=auctions))
    place = SimpleNamespace(chain=SimpleNamespace(state=state))
    agent = SimpleNamespace(_place=place, _was_behind=was_behind, _news=trio.Event())
    Agent.on_executed(agent, SimpleNamespace(facts=[make_facts(kind)[1] for kind in kinds]))
    return agent._news.is_set()


def test_payments_alone_do_not_wake_it():
    assert not is_woken(Paid)
    assert is_woken(Paid, Bonded)


@pytest.mark.parametrize("reason", ["tasks", "auctions", "was_behind"])
def test_a_batch_without_facts_may_have_passed_a_deadline(reason):
    assert not is_woken()
    assert is_woken(**{reason: True})
