"""A service that all agents share is away for a while: the task outlasts it, from version 2 on."""

import itertools

import pytest

from crdt.facts import BiddingOpened, Settled, TaskEnded
from protocols.ledger.state import EconomyState
from tests.ledger.rules.world import START_MS, World, check_receipt


def run_task(world, away_ms, reason="unreachable", duration_ms=60_000):
    """Open a task; agents fail with `reason` for so long. How it ended, and when its rounds
    began."""
    world.run(*world.offer(*world.members))
    world.run(world.open("alice", duration_ms=duration_ms))
    while next(world.state.tasks(), None) is not None:
        is_away = world.time_ms - START_MS < away_ms
        word = f"fail {reason}" if is_away else "right"
        world.play(dict.fromkeys(world.members, word))
        data = world.state.dump()
        world.state = EconomyState.load(data, world.genesis, world.committee, check_receipt)
        assert world.state.dump() == data
        due_ms = world.state.next_deadline_ms()
        if due_ms is not None:
            world.run(wait_ms=max(0, due_ms - world.time_ms))
    assert world.state.stake.totals()["locked"] == world.state.stake.totals()["escrow"] == 0
    (end,) = [fact for fact in world.log if isinstance(fact, TaskEnded)]
    began = [f.deadline_ms - 4_000 - START_MS for f in world.log if isinstance(f, BiddingOpened)]
    return end.outcome, began


@pytest.mark.parametrize("away_ms", [500, 6_000, 20_000])
def test_a_task_outlasts_what_is_away_for_a_while(away_ms):
    assert run_task(World(semantics=2), away_ms)[0] == "settled"
    assert run_task(World(), away_ms)[0] == "failed"


def test_each_round_waits_longer_and_none_takes_all_the_time_that_is_left():
    outcome, began = run_task(World(semantics=2), 60_000)
    waits = [after - before for before, after in itertools.pairwise(began)]
    assert outcome == "failed"
    assert [round(wait_ms, -3) for wait_ms in waits] == [1_000, 8_000, 18_000]


def test_a_failure_of_the_work_itself_is_tried_elsewhere_at_once():
    _, began = run_task(World(semantics=2), 60_000, "crashed")
    assert len(began) == 4
    assert began[-1] < 1_000


def test_the_only_agent_is_asked_again():
    world = World(n=1, semantics=2, verification="accepted")
    assert run_task(world, 6_000)[0] == "settled"
    grades = [fact.grade for fact in world.log if isinstance(fact, Settled)]
    assert grades == ["poor", "poor", "satisfactory"]
