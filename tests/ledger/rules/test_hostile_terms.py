"""Version 5 of the rules against cheats that the market's simulator found."""

import pytest

from crdt import facts
from protocols.agents.findings import RunFailure
from protocols.ledger.operations.operation import Bond, Transfer
from protocols.ledger.task_rules.checks import has_refused
from tests.ledger.rules.town import Town


@pytest.mark.parametrize(
    ("terms", "burned"), [({"lease_ms": 2_000}, 0), ({"heartbeat_ms": 1_000}, 0), ({}, 125)]
)
def test_silence_burns_nothing_where_the_requester_left_little_time(terms, burned):
    town = Town(run_ms=500)
    for name in town.members:
        town.ask(name, 1_000)
    town.submit(budget=1_000, check_fee=1_100, **terms)
    town.until(facts.Awarded)
    town.gone.add(town.names[town.of(facts.Awarded)[0].winner])
    town.until()
    assert (town.outcomes(), town.burned()) == (["settled"], burned)


def test_a_check_that_everybody_refuses_costs_nobody_its_rank():
    town = Town(run_ms=1)
    town.ask("m1", 1)
    town.submit(check_fee=1)
    town.until()
    assert {town.names[fact.party] for fact in town.of(facts.WorkFailed)} == {"m2", "m3"}
    assert not any(has_refused(town.state.books, key) for key in town.state.books.agents)


@pytest.mark.parametrize(("audit_ppm", "fine"), [(999_999, 80), (1_000_000, 0)])
def test_a_sampled_result_that_stays_closed_costs_what_a_lie_could_earn(audit_ppm, fine):
    town = Town(run_ms=1)
    for name in town.members:
        town.ask(name, 80)
    town.submit(budget=80, check_fee=88, audit_ppm=audit_ppm)
    town.until(facts.VerifiersDrawn)
    executor = town.names[town.of(facts.Awarded)[0].winner]
    town.gone.add(executor)
    town.until()
    assert (town.outcomes(), town.gain(executor)) == (["settled"], -10 - fine)


def test_no_stranger_gets_the_seat_of_a_member_that_failed():
    town = Town(("m1", "m2", "m3", "m4"), run_ms=1, verification="judged")
    town.run(town.sign("alice", Transfer(town.keys["bob"], 3_000)))
    town.run(town.sign("bob", Bond(1_000)))
    town.queues["bob"], town.done["bob"], town.timed["bob"] = [], {}, ()
    town.ask("bob", 100)
    town.run(*town.offer("bob"))
    town.ask("m1", 5)
    town.finds["m1"] = RunFailure("crashed")
    town.submit()
    town.until(facts.VerifiersDrawn)
    (drawn,) = town.of(facts.VerifiersDrawn)
    assert (drawn.round, len(drawn.verifiers)) == (2, 2)
    assert town.keys["bob"] not in drawn.verifiers


@pytest.mark.parametrize(("ask", "lost"), [(5, 10), (300, 300), (4_000, 1_000)])
def test_a_bid_that_stays_closed_costs_the_winning_bid_up_to_the_least_bond(ask, lost):
    town = Town(("m1", "m2"), verification="accepted")
    for name in town.members:
        town.ask(name, ask)
    town.submit(budget=20_000)
    town.until(facts.BidsClosed)
    town.gone.add("m1")
    town.until(facts.Awarded)
    assert town.gain("m1") == -lost
