"""A committee that is slow does not drown in what it repeats, and still mends what was lost."""

from collections import Counter

import pytest

from protocols.messages import CarryNewView, Propose, Status
from protocols.pbft.catch_up import STATUS_STUCK_MS
from protocols.pbft.repeats import stretch
from protocols.router import decode_frame
from protocols.step import Step
from tests.pbft.world import World

SIZES = (4, 7, 10, 31)


def take_messages(world, target):
    """What is under way to `target`; it does not arrive."""
    found = []
    for (_, to), queue in world.queues.items():
        while queue and to == target.key.public:
            found.append(decode_frame(queue.popleft()))
    return found


def count_answers(world, asker, kind):
    """How many messages of `kind` each of f requests of `asker` brings it, by sender."""
    answers = []
    for _ in range(world.committee.f):
        world.now_ms += stretch(STATUS_STUCK_MS, world.committee)
        status = asker.seat.catch_up._make_status(True, world.now_ms)
        answers.append(Counter())
        for node in world.nodes:
            if node is not asker:
                step = node.seat.handle(asker.key.public, status, world.now_ms)
                sends = [send for send in step.sends if type(send.message) is kind]
                assert all(send.is_repeat for send in sends)
                answers[-1][node] += len(sends)
    return answers


def deafen(world, node):
    world.cut |= {(other.key.public, node.key.public) for other in world.nodes}


def leave_view(world):
    for node in world.nodes:
        step = Step()
        node.core.views._leave(1, world.now_ms, step)
        node.drive(step)
    world.settle()


def assert_in_turns(world, answers):
    assert all(2 <= each.total() <= 4 for each in answers)
    assert sum(answers, Counter()) == Counter(world.nodes[:-1])


@pytest.mark.parametrize("n", SIZES)
def test_about_three_members_repeat_a_proposal_and_each_has_its_turn(n):
    world = World(n)
    world.submit()
    world.settle()
    deafen(world, world.nodes[-1])
    world.submit()
    world.settle()
    assert_in_turns(world, count_answers(world, world.nodes[-1], Propose))


@pytest.mark.parametrize("n", SIZES)
def test_about_three_members_repeat_the_beginning_of_a_view(n):
    world = World(n)
    world.settle()
    deafen(world, world.nodes[-1])
    leave_view(world)
    assert_in_turns(world, count_answers(world, world.nodes[-1], CarryNewView))


@pytest.mark.parametrize(("n", "requests"), [(4, 20), (7, 20), (10, 12), (31, 4)])
def test_members_of_large_committees_ask_less_often(n, requests):
    world = World(n)
    world.settle()
    asker, hearer = world.nodes[1:3]
    world.submit(to=[1])
    for _ in range(61):
        asker.drive(asker.seat.on_timer(world.now_ms))
        world.now_ms += 100
    told = [each for each in take_messages(world, hearer) if type(each) is Status]
    assert sum(status.waiting for status in told) == requests


def test_a_vote_that_many_view_changes_hold_is_verified_once():
    world = World(10)
    world.submit()
    world.settle()
    for node in world.nodes:
        node.is_durable_at_once = False
    world.submit()
    world.settle()
    core, checked = world.nodes[-1].core, Counter()
    verify = core.check
    core.check = lambda statement: (checked.update([statement]), verify(statement))
    leave_view(world)
    assert core.views.is_active
    assert {statement.kind for statement in checked} >= {"head", "prepare"}
    assert set(checked.values()) == {1}
